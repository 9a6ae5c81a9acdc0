package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// hasFreeAddressesLabel marks an IPBlock that has addresses left for a node to lease. The value names the block's
// region, the larger prefix around it ([lease.RegionOf]), in the format of [lease.Name]. A block without the
// label may have free addresses too, but a list by label does not find it.
const hasFreeAddressesLabel = "room.holdfast.dev/region"

// hasFreeAddressesLabelValue returns the value of hasFreeAddressesLabel for a block. It returns nil, which
// removes the label, if the block has no address left to lease.
func hasFreeAddressesLabelValue(b *lease.Block) *string {
	if b.Claimable() == 0 {
		return nil
	}
	region := lease.Name(lease.RegionOf(b.Prefix()))
	return &region
}

// Roomy implements [lease.Cluster]. It lists the blocks that are labelled as having free addresses, within
// the given regions (prefixes that span many blocks). The API server answers the single request from its
// cache.
func (c *Client) Roomy(ctx context.Context, regions []netip.Prefix) ([]lease.Block, error) {
	var names []string
	for _, r := range regions {
		names = append(names, lease.Name(r))
	}
	list, err := c.crdClients.IPBlocks().List(ctx, metav1.ListOptions{
		LabelSelector: fmt.Sprintf("%s in (%s)", hasFreeAddressesLabel, strings.Join(names, ",")), ResourceVersion: "0",
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks that have addresses left: %w", err)
	}
	var roomy []lease.Block
	for i := range list.Items {
		// Invalid blocks are skipped. The listed labels may be stale, so they are not cached. The caller
		// reads a block again before it leases addresses from it.
		b, err := ipblock.Decode(&list.Items[i])
		if err == nil && list.Items[i].DeletionTimestamp == nil {
			roomy = append(roomy, b)
		}
	}
	return roomy, nil
}
