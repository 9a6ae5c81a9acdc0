package nodeinfo

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"
)

// ReadLinks returns the links of the caller's network namespace, with their global addresses.
func ReadLinks() (Links, error) {
	found, err := netlink.LinkList()
	if isFatal(err) {
		return nil, fmt.Errorf("list the node's interfaces: %w", err)
	}
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if isFatal(err) {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	links, byIndex := make(Links, len(found)), map[int]*Link{}
	for i, link := range found {
		a := link.Attrs()
		links[i] = Link{Name: a.Name, AltNames: a.AltNames, Type: link.Type(), MAC: a.HardwareAddr.String(), MTU: a.MTU, State: a.OperState.String()}
		byIndex[a.Index] = &links[i]
	}
	for i, link := range found {
		if owner := byIndex[link.Attrs().MasterIndex]; owner != nil {
			links[i].Owner = owner.Name
		}
	}
	for _, a := range addresses {
		if p, ok := netipx.FromStdIPNet(a.IPNet); ok && p.Addr().IsGlobalUnicast() && byIndex[a.LinkIndex] != nil {
			byIndex[a.LinkIndex].Addresses = append(byIndex[a.LinkIndex].Addresses, p)
		}
	}
	return links, nil
}

// HasLink reports whether the caller's network namespace has a link with a name or an alternative name. An error
// other than a missing link counts as having it.
func HasLink(name string) bool {
	_, err := netlink.LinkByName(name)
	_, isMissing := errors.AsType[netlink.LinkNotFoundError](err)
	return !isMissing
}

// isFatal reports whether a dump has failed. One that met a change is good enough for people.
func isFatal(err error) bool { return err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) }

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
