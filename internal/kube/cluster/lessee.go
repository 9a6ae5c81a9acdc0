package cluster

import (
	"context"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// LesseeName returns the name of the node that leases an address, for advice. It is empty if the block cannot be read,
// so it never shows that the address is free.
func LesseeName(ctx context.Context, c *Client, addr netip.Addr) string {
	b, err := c.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if err != nil {
		return ""
	}
	node, _ := b.LesseeOf(addr)
	return node.Name
}
