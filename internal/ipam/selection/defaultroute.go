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

// HasMultusDefaultRoute reports whether the secondary network of an interface has Multus' key default-route.
func (p *Pod) HasMultusDefaultRoute(ifname string) bool {
	return slices.ContainsFunc(p.secondaryNetworks.value, func(n multusNetwork) bool { return n.Interface == ifname && n.DefaultRoute != nil })
}
