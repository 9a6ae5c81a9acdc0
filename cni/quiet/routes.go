package quiet

import (
	"cmp"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni"
)

// toNetlinkRoute converts a route of the answer for the interface link. A route without a gateway goes through
// the gateway of the address, as with the reference CNI plugins, or else is an on-link route.
func toNetlinkRoute(r cni.Route, answer *cni.AddResult, link *netlink.LinkAttrs) netlink.Route {
	route := netlink.Route{LinkIndex: link.Index, Dst: netipx.PrefixIPNet(r.Destination), MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority}
	if link.Name != "eth0" {
		route.Priority = cmp.Or(r.Priority, secondaryNICRouteMetric+link.Index)
	}
	if r.Table != nil {
		route.Table = *r.Table
	}
	if r.Scope != nil {
		route.Scope = netlink.Scope(*r.Scope)
	}
	gateway := r.Gateway
	for _, a := range answer.Addresses {
		if route.Scope < netlink.SCOPE_LINK && a.Prefix.Addr().Is4() == r.Destination.Addr().Is4() {
			gateway = cmp.Or(gateway, a.Gateway)
		}
	}
	route.Gw = gateway.AsSlice()
	return route
}
