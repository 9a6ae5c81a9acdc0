package selection

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Route is a route that a pod asks for.
type Route struct {
	// Destination is a network prefix whose host bits are zero.
	Destination netip.Prefix
	// Gateway has the same IP version as Destination. If it is link-local, its zone may name an interface.
	Gateway netip.Addr
}

// HasLinkLocalGateway reports whether the route's gateway is an IPv6 address that a router of any link may have.
func (r Route) HasLinkLocalGateway() bool { return r.Gateway.Is6() && r.Gateway.IsLinkLocalUnicast() }

// Fits reports whether an interface with an address in subnet reaches the route's gateway.
func (r Route) Fits(ifname string, subnet netip.Prefix) bool {
	if r.HasLinkLocalGateway() {
		return subnet.Addr().Is6() && cmp.Or(r.Gateway.Zone(), ifname) == ifname
	}
	return subnet.Masked().Contains(r.Gateway)
}

// WithoutZone returns the route as its interface has it.
func (r Route) WithoutZone() Route { return Route{r.Destination, r.Gateway.WithZone("")} }

// RoutesForLink returns a pod's routes without their zones, and without those whose link-local gateway is on another
// link. The routed network has such a router only if the route names its interface.
func (in *Input) RoutesForLink(routes []Route) (left []Route) {
	for _, r := range routes {
		zone := r.Gateway.Zone()
		if !r.HasLinkLocalGateway() || zone == in.Interface || zone == "" && in.link() != routedLink {
			left = append(left, r.WithoutZone())
		}
	}
	return left
}

func parseRoutes(annotations map[string]string) (routes []Route, _ error) {
	type element struct {
		Dst string `json:"dst"`
		Gw  string `json:"gw"`
	}
	list, err := decodeListAnnotation[element](annotations, RoutesAnnotation, exampleRoutes, bounded.Routes, "routes")
	if err != nil {
		return nil, err
	}
	invalid := func(format string, args ...any) error {
		return &InputError{Where: describePodAnnotation(RoutesAnnotation), Reason: "invalid format: " + fmt.Sprintf(format, args...)}
	}
	for i, r := range list {
		dst, errDst := netip.ParsePrefix(r.Dst)
		gw, errGw := netip.ParseAddr(r.Gw)
		switch {
		case errDst != nil || dst.Addr().Is4In6():
			return nil, invalid("dst of element %d is %.80q: want a network like 10.7.0.0/16", i+1, r.Dst)
		case errGw != nil || gw.Zone() != "" && (!gw.IsLinkLocalUnicast() || !lease.IsInterface(gw.Zone())) || gw.Is4In6():
			return nil, invalid("gw of element %d is %.80q: want an address like 10.6.0.2, fe80::1 or fe80::1%%net1", i+1, r.Gw)
		case dst.Addr().Is4() != gw.Is4():
			return nil, invalid("dst and gw of element %d (%s, %s) are of two IP versions", i+1, dst, gw)
		}
		routes = append(routes, Route{Destination: dst.Masked(), Gateway: gw})
	}
	return routes, nil
}

// DeclinesDefaultRoute reports whether the pod's [PoolListAnnotation] sets cleangateway for the interface.
func (p *Pod) DeclinesDefaultRoute(ifname string) bool {
	in := Input{Pod: p.Object, Decoded: p, Interface: ifname}
	named, err := in.poolsFromListAnnotation()
	return err == nil && named.cleanGateway
}

// RequestsRoute reports whether the pod's [RoutesAnnotation] lists the route.
func (p *Pod) RequestsRoute(route Route) bool {
	return slices.ContainsFunc(p.routes.value, func(r Route) bool { return r.WithoutZone() == route })
}

// HasMultusDefaultRoute reports whether the secondary network of an interface has Multus' key default-route.
func (p *Pod) HasMultusDefaultRoute(ifname string) bool {
	return slices.ContainsFunc(p.secondaryNetworks.value, func(n multusNetwork) bool { return n.Interface == ifname && n.DefaultRoute != nil })
}
