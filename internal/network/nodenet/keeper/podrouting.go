package keeper

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/gaissmai/bart"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
)

// podRouting holds the node's routes of one IP family, sorted by what they mean for pods.
type podRouting struct {
	// local maps the addresses of this node's pods to their routes. These pods are in the routed network, or
	// the coordinator plugin has connected them.
	local map[netip.Addr]*netlink.Route
	// hasRoutedPods is set if a pod of this node is in the routed network.
	hasRoutedPods bool
	// uplinks are the indexes of the interfaces that lead to other nodes' pods, or have a default route.
	uplinks []int
	// expected holds the routes that packets take unless another program's rule interferes.
	expected bart.Table[*netlink.Route]
	// podAddrs has the first address of each route to pods, in order.
	podAddrs []netip.Addr
	// foreignDestinations are the destinations of other programs' routes outside the main table.
	foreignDestinations []netip.Prefix
}

// readPodRouting reads all routing tables of an IP family. isRouted reports whether an address belongs to the
// routed network.
func readPodRouting(kernel *netlink.Handle, family int, isRouted func(netip.Addr) bool) (*podRouting, error) {
	all, err := kernel.RouteListFiltered(family, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	if err != nil {
		return nil, fmt.Errorf("list the routes of the node: %w", err)
	}
	p := &podRouting{local: map[netip.Addr]*netlink.Route{}}
	for i := range all {
		r := &all[i]
		switch destination, ok := destinationOf(r); {
		case !ok || r.Table == unix.RT_TABLE_LOCAL || r.Table == returnRouteTable:
		case r.Table == unix.RT_TABLE_MAIN:
			p.addMainRoute(destination, r, isRouted)
		case r.Protocol == coordinator.Protocol:
			p.local[destination.Addr()] = r
		default:
			p.foreignDestinations = append(p.foreignDestinations, destination)
		}
	}
	for addr, r := range p.local {
		p.expected.Insert(netip.PrefixFrom(addr, addr.BitLen()), r)
		p.podAddrs = append(p.podAddrs, addr)
	}
	slices.SortFunc(p.podAddrs, netip.Addr.Compare)
	return p, nil
}

// addMainRoute adds a route of the main table. The kernel lists the preferred route to a destination first.
func (p *podRouting) addMainRoute(destination netip.Prefix, r *netlink.Route, isRouted func(netip.Addr) bool) {
	if _, existing := p.expected.Get(destination); !existing {
		p.expected.Insert(destination, r)
	}
	if r.Type != unix.RTN_UNICAST {
		return
	}
	if r.Protocol == RouteProtocolNumber {
		p.podAddrs = append(p.podAddrs, destination.Addr())
	}
	isUplink := r.Protocol == RouteProtocolNumber || destination.Bits() == 0
	for _, link := range linksOf(r) {
		if isUplink && !slices.Contains(p.uplinks, link) {
			p.uplinks = append(p.uplinks, link)
		}
	}
	isOnLinkHost := destination.IsSingleIP() && r.Gw == nil && r.Protocol != unix.RTPROT_KERNEL
	if isOnLinkHost && isRouted(destination.Addr()) {
		p.local[destination.Addr()], p.hasRoutedPods = r, true
	}
}

// linksOf returns the indexes of the interfaces of a route's next hops.
func linksOf(r *netlink.Route) (links []int) {
	if len(r.MultiPath) == 0 {
		return []int{r.LinkIndex}
	}
	for _, hop := range r.MultiPath {
		links = append(links, hop.LinkIndex)
	}
	return links
}
