package keeper

import (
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
