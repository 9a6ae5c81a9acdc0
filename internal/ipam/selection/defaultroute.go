package selection

import (
	"slices"
)

// DeclinesDefaultRoute reports whether the pod's [PoolListAnnotation] sets cleangateway for the interface.
func (p *Pod) DeclinesDefaultRoute(ifname string) bool {
	in := Input{Pod: p.Object, Decoded: p, Interface: ifname}
	named, err := in.poolsFromListAnnotation()
	return err == nil && named.cleanGateway
}

// RequestsRoute reports whether the pod's [RoutesAnnotation] lists the route.
func (p *Pod) RequestsRoute(route Route) bool { return slices.Contains(p.routes.value, route) }

// HasMultusDefaultRoute reports whether one of the pod's secondary networks has Multus' key default-route.
// Multus then removes the default routes of the other interfaces.
func (p *Pod) HasMultusDefaultRoute() bool {
	return slices.ContainsFunc(p.secondaryNetworks.value, func(n multusNetwork) bool { return n.DefaultRoute != nil })
}
