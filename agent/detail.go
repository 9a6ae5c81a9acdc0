package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// detailEncoder is the type of [lessee.Pool.Detail].
type detailEncoder = func(netip.Addr) json.RawMessage

// gatewayAndRoutesEncoder returns the function for [lessee.Pool.Detail]. That function encodes the settings
// that are stored with an address of the pool: its prefix, gateway, routes and use.
func (p *poolCache) gatewayAndRoutesEncoder(pool *v2beta1.SpiderIPPool, s selection.SelectedPools, use cluster.AddressUse) (detailEncoder, error) {
	spec := p.poolSpecForThisNode(pool)
	subnet, err := netip.ParsePrefix(spec.Subnet)
	if err != nil {
		return nil, fmt.Errorf("pool %s: spec.subnet: %w", pool.Name, err)
	}
	d := cluster.AddressConfig{Pool: pool.Name, Prefix: subnet, CleanGateway: s.CleanGateway, Network: use.Network, Link: use.Link, PodOrder: use.PodOrder}
	if spec.Gateway != "" {
		if d.Gateway, err = netip.ParseAddr(spec.Gateway); err != nil {
			return nil, fmt.Errorf("pool %s: spec.gateway: %w", pool.Name, err)
		}
	}
	for _, r := range spec.Routes {
		route, err := parseRoute(r, d.Gateway)
		if err != nil {
			return nil, fmt.Errorf("pool %s: spec.routes: %w", pool.Name, err)
		}
		isSubnetRoute := route.Destination == subnet && !route.Gateway.IsValid() // The kernel adds this route.
		if !isSubnetRoute {
			d.Routes = append(d.Routes, route)
		}
	}
	for _, r := range s.Routes {
		if r.Fits("", subnet) {
			d.Routes = append(d.Routes, cluster.Route(r))
		}
	}
	return func(addr netip.Addr) json.RawMessage {
		own := d
		own.Prefix = netip.PrefixFrom(addr, subnet.Bits())
		raw, _ := own.Encode() // Addresses and names can always be encoded.
		return raw
	}, nil
}

// useOf returns what is stored about the use of an interface's addresses. That holds for each pod, because a StatefulSet
// may adopt it later.
func useOf(x *agentapi.Addition) cluster.AddressUse {
	use := cluster.AddressUse{Network: x.In.Config.Name, Link: x.In.Config.Link, PodOrder: cluster.OrderOfPod(x.Pod.Object)}
	if x.Request.IsEarly() {
		use.Network = cmp.Or(use.Network, selection.UnnamedNetwork)
	}
	return use
}

// renewedDetail returns the settings with which a new sandbox gets a kept address: the current gateway and routes,
// whichever pool it is from. Without selected pools, only the use changes.
func (a *Agent) renewedDetail(d *agentapi.Decision, k lease.Kept) json.RawMessage {
	use := useOf(&d.Addition)
	if selected, err := a.withRoutesOfInterface(d); err == nil && d.PoolsErr == nil {
		if encode, ok := a.pools.currentEncoder(k.Addr, k.Detail, selected, use); ok {
			return encode(k.Addr)
		}
	}
	return cluster.WithUse(k.Detail, use)
}

// currentEncoder returns the encoder for an address by the current spec of its pool.
// It returns false if the pool is gone, or if its subnet no longer contains the address. The automatic pool of
// another application does not take the place of a pool that is gone, because it would count the address as its own.
func (p *poolCache) currentEncoder(addr netip.Addr, stored json.RawMessage, s selection.SelectedPools, use cluster.AddressUse) (detailEncoder, bool) {
	was, err := cluster.DecodeAddressConfig(stored)
	if err != nil {
		return nil, false
	}
	pool, ok := p.findPoolOfAddress(addr, was.Pool)
	if !ok {
		return nil, false
	}
	isSelected := slices.ContainsFunc(slices.Concat(s.IPv4, s.IPv6), func(o *v2beta1.SpiderIPPool) bool { return o.Name == pool.Name })
	if pool.Name != was.Pool && application.IsAutomatic(pool) && !isSelected {
		return nil, false
	}
	if subnet, err := p.poolSpecForThisNode(pool).Prefix(); err != nil || !subnet.Contains(addr) {
		return nil, false
	}
	encode, err := p.gatewayAndRoutesEncoder(pool, s, use)
	return encode, err == nil
}

// parseRoute parses a route of a pool. A route without gw goes through poolGateway. If that is the zero Addr,
// the result is an on-link route.
func parseRoute(r v2beta1.Route, poolGateway netip.Addr) (cluster.Route, error) {
	dst, err := netip.ParsePrefix(r.Dst)
	if err != nil {
		return cluster.Route{}, fmt.Errorf("dst: %w", err)
	}
	if r.Gw == "" {
		return cluster.Route{Destination: dst.Masked(), Gateway: poolGateway}, nil
	}
	gw, err := netip.ParseAddr(r.Gw)
	if err != nil {
		return cluster.Route{}, fmt.Errorf("gw: %w", err)
	}
	return cluster.Route{Destination: dst.Masked(), Gateway: gw}, nil
}

// encodedGatewayAndRoutes returns the encoded prefix, gateway and routes of an address, or nil if no pool
// contains the address.
func (p *poolCache) encodedGatewayAndRoutes(addr netip.Addr) json.RawMessage {
	if pool, ok := p.findPoolOfAddress(addr, ""); ok {
		if d, err := p.gatewayAndRoutesEncoder(pool, selection.SelectedPools{}, cluster.AddressUse{}); err == nil {
			return d(addr)
		}
	}
	return nil
}

// cniRoutesOfAddress returns the routes of an address: the stored routes, plus a default route via the
// gateway unless CleanGateway is set.
func cniRoutesOfAddress(d cluster.AddressConfig) []cni.Route {
	var routes []cni.Route
	add := func(r cni.Route) {
		if !slices.Contains(routes, r) { // The kernel rejects a duplicate route.
			routes = append(routes, r)
		}
	}
	for _, r := range d.Routes {
		add(cni.Route{Destination: r.Destination, Gateway: r.Gateway})
	}
	if d.Gateway.IsValid() && !d.CleanGateway {
		add(cni.Route{Destination: forecast.DefaultRoute(d.Gateway), Gateway: d.Gateway})
	}
	return routes
}

// withRoutesOfInterface returns the selection of a decision with only those routes of the pod that the interface gets.
func (a *Agent) withRoutesOfInterface(d *agentapi.Decision) (selected selection.SelectedPools, err error) {
	selected = d.Selected
	if selected.Routes = d.In.RoutesForLink(selected.Routes); !d.Request.IsEarly() {
		selected.Routes, err = a.routesForInterface(d.Request.Owner, selected.Routes)
	}
	return selected, err
}

// routesForInterface returns the pod's routes that no other interface of the pod has taken. A route belongs
// to the first interface that reaches its gateway: if two interfaces had the route, the later would
// replace the earlier.
func (a *Agent) routesForInterface(owner lessee.Owner, routes []selection.Route) ([]selection.Route, error) {
	if len(routes) == 0 {
		return nil, nil
	}
	others, err := agentapi.AssignedConfigs(a.lessee, func(e *lessee.Entry) bool {
		return e.Owner.PodUID == owner.PodUID && e.Owner.Interface != owner.Interface
	})
	return slices.DeleteFunc(slices.Clone(routes), func(r selection.Route) bool {
		return slices.ContainsFunc(others, func(d cluster.AddressConfig) bool { return hasTakenRoute(d, r) })
	}), err
}

// hasTakenRoute reports whether a route of a pod's annotation is with one of its addresses.
func hasTakenRoute(d cluster.AddressConfig, r selection.Route) bool {
	if r.HasLinkLocalGateway() {
		return slices.Contains(d.Routes, cluster.Route(r.WithoutZone()))
	}
	return r.Fits("", d.Prefix)
}

// interfacesInSameSubnet returns the pod's other interfaces that have an address in the given IPv4 subnet. It
// returns nil if owner is the pod's first interface or a DRANET NIC.
func (a *Agent) interfacesInSameSubnet(owner lessee.Owner, subnet netip.Prefix) (ifnames []string) {
	if owner.Interface == cluster.FirstInterface || dra.IsInterface(owner.Interface) || !subnet.Addr().Is4() {
		return nil
	}
	for _, e := range a.lessee.OfPod(owner.PodUID) {
		if e.Owner != owner && e.Answered() && subnet.Contains(e.Addr) {
			ifnames = append(ifnames, e.Owner.Interface)
		}
	}
	return ifnames
}
