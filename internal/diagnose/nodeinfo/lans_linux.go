package nodeinfo

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"
)

// ReadLANAddresses returns the addresses that the caller's network namespace has in subnets with other hosts. It leaves
// out those of tunnels, which may lead to pods.
func ReadLANAddresses() (addresses []netip.Prefix, err error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if isFatal(err) {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	for _, a := range all {
		p, ok := netipx.FromStdIPNet(a.IPNet)
		if !ok || p.IsSingleIP() || !p.Addr().IsGlobalUnicast() {
			continue
		}
		link, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			continue // The link has just gone.
		}
		l := Link{Name: link.Attrs().Name, Type: link.Type()}
		if l.isNIC() || l.Type == "macvlan" || l.Type == "ipvlan" {
			addresses = append(addresses, p)
		}
	}
	return addresses, nil
}
