package keeper

import (
	"fmt"
	"net/netip"

	"github.com/gaissmai/bart"
	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"
)

// otherProgramsRoutes holds the routes that the kernel and other programs have put in the node's main routing
// table.
type otherProgramsRoutes struct{ bart.Table[nextHop] }

// nextHop is where a route sends packets: to a gateway or, without one, straight to the destination.
type nextHop struct {
	gateway   netip.Addr
	linkIndex int
	// protocol identifies the program that added the route.
	protocol netlink.RouteProtocol
	// discards is set for the route types blackhole, unreachable and prohibit.
	discards bool
}

// add inserts a kernel route. If several routes have the same destination, the first is kept: the kernel
// lists the preferred route, which has the lowest metric, first.
func (v *otherProgramsRoutes) add(destination netip.Prefix, r *netlink.Route) {
	if _, existing := v.Get(destination); existing {
		return
	}
	gateway, link := r.Gw, r.LinkIndex
	if len(r.MultiPath) > 0 {
		gateway, link = r.MultiPath[0].Gw, r.MultiPath[0].LinkIndex
	}
	h := nextHop{linkIndex: link, protocol: r.Protocol}
	h.discards = r.Type == unix.RTN_BLACKHOLE || r.Type == unix.RTN_UNREACHABLE || r.Type == unix.RTN_PROHIBIT
	h.gateway, _ = netipx.FromStdIP(gateway)
	v.Insert(destination, h)
}

// destinationOf returns the destination of a kernel route. The kernel may omit the destination of a default
// route.
func destinationOf(r *netlink.Route) (netip.Prefix, bool) {
	switch {
	case r.Dst != nil:
		return netipx.FromStdIPNet(r.Dst)
	case r.Family == unix.AF_INET6:
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0), true
	}
	return netip.PrefixFrom(netip.IPv4Unspecified(), 0), true
}

// findCoveringRoute returns the most specific route that covers all of destination. It ignores the default route
// and host routes.
func (v *otherProgramsRoutes) findCoveringRoute(destination netip.Prefix) (covering netip.Prefix, h nextHop, ok bool) {
	for prefix, h := range v.Supernets(destination) {
		if prefix.Bits() > 0 && !prefix.IsSingleIP() {
			return prefix, h, true
		}
	}
	return netip.Prefix{}, nextHop{}, false
}

// describeRoute returns the route to a destination as text.
func (h nextHop) describeRoute(destination netip.Prefix) string {
	if h.discards {
		return fmt.Sprintf("%s, which discards packets, protocol %s", destination, h.protocol)
	}
	if h.gateway.IsValid() {
		return fmt.Sprintf("%s via %s, protocol %s", destination, h.gateway, h.protocol)
	}
	return fmt.Sprintf("%s, protocol %s", destination, h.protocol)
}

// nextHopTo returns the next hop to another node: that node itself if it is on one of this node's links,
// otherwise the gateway to it.
func (v *otherProgramsRoutes) nextHopTo(node netip.Addr) (nextHop, bool) {
	h, ok := v.Lookup(node)
	if !h.gateway.IsValid() {
		h.gateway = node
	}
	return h, ok
}

// newKernelRoute builds a netlink route with this package's protocol and metric. If h is nil, the route has the
// type "unreachable".
func newKernelRoute(destination netip.Prefix, h *nextHop) *netlink.Route {
	route := &netlink.Route{
		Dst: netipx.PrefixIPNet(destination), Table: unix.RT_TABLE_MAIN, Protocol: RouteProtocolNumber, Priority: routeMetric,
	}
	if h == nil {
		route.Type = unix.RTN_UNREACHABLE
		return route
	}
	route.Gw, route.LinkIndex = h.gateway.AsSlice(), h.linkIndex
	return route
}

// isSameRoute reports whether an existing kernel route equals the wanted route, which newKernelRoute has built.
func isSameRoute(existing, want *netlink.Route) bool {
	if want.Type == unix.RTN_UNREACHABLE || existing.Type == unix.RTN_UNREACHABLE {
		return existing.Type == want.Type
	}
	return existing.Gw.Equal(want.Gw) && existing.LinkIndex == want.LinkIndex && existing.Priority == want.Priority
}
