package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// detail returns a function for [lease.Pool.Detail]: it encodes the gateway and the routes of
// an address of the pool, to be stored with the address.
func (p *pools) detail(pool *v2beta1.SpiderIPPool, s selection.Selection) (func(netip.Addr) json.RawMessage, error) {
	spec := p.local(pool)
	subnet, err := netip.ParsePrefix(spec.Subnet)
	if err != nil {
		return nil, fmt.Errorf("pool %s: spec.subnet: %w", pool.Name, err)
	}
	d := cluster.Detail{Pool: pool.Name, Prefix: subnet, CleanGateway: s.CleanGateway}
	if spec.Gateway != "" {
		if d.Gateway, err = netip.ParseAddr(spec.Gateway); err != nil {
			return nil, fmt.Errorf("pool %s: spec.gateway: %w", pool.Name, err)
		}
	}
	for _, r := range spec.Routes {
		route, err := parseRoute(r)
		if err != nil {
			return nil, fmt.Errorf("pool %s: spec.routes: %w", pool.Name, err)
		}
		d.Routes = append(d.Routes, route)
	}
	for _, r := range s.Routes {
		if subnet.Contains(r.Gateway) {
			d.Routes = append(d.Routes, cluster.Route{Destination: r.Destination, Gateway: r.Gateway})
		}
	}
	return func(addr netip.Addr) json.RawMessage {
		own := d
		own.Prefix = netip.PrefixFrom(addr, subnet.Bits())
		raw, err := own.Encode()
		if err != nil {
			return nil // cannot happen: addresses and names always encode
		}
		return raw
	}, nil
}

// renew returns the detail of an address by the present spec of the pool that it is from,
// or the stored one if there is none or it has another network.
func (p *pools) renew(addr netip.Addr, stored json.RawMessage, s selection.Selection) json.RawMessage {
	was, err := cluster.DecodeDetail(stored)
	if err != nil {
		return stored
	}
	pool, ok := p.of(addr, was.Pool)
	if !ok {
		return stored
	}
	if subnet, err := p.local(pool).Prefix(); err != nil || !subnet.Contains(addr) {
		return stored
	}
	now, err := p.detail(pool, s)
	if err != nil {
		return stored
	}
	return now(addr)
}

func parseRoute(r v2beta1.Route) (cluster.Route, error) {
	dst, err := netip.ParsePrefix(r.Dst)
	if err != nil {
		return cluster.Route{}, fmt.Errorf("dst: %w", err)
	}
	gw, err := netip.ParseAddr(r.Gw)
	if err != nil {
		return cluster.Route{}, fmt.Errorf("gw: %w", err)
	}
	return cluster.Route{Destination: dst.Masked(), Gateway: gw}, nil
}

// detailOf returns the detail of an address by the pool that contains it, or nil if no
// pool does.
func (p *pools) detailOf(addr netip.Addr) json.RawMessage {
	if pool, ok := p.of(addr, ""); ok {
		if d, err := p.detail(pool, selection.Selection{}); err == nil {
			return d(addr)
		}
	}
	return nil
}

// addResult returns the answer of ADD for journal entries.
func addResult(entries []lease.Entry) (*cni.AddResult, error) {
	result := &cni.AddResult{}
	for _, e := range entries {
		if !e.PoolKnown() {
			return nil, fmt.Errorf("the pool of %s is unknown since the journal was lost: delete the pod to get a new address", e.Addr)
		}
		d, err := cluster.DecodeDetail(e.Detail)
		if err != nil {
			return nil, fmt.Errorf("journal entry of %s: %w", e.Addr, err)
		}
		result.Addresses = append(result.Addresses, cni.Address{
			Prefix: d.Prefix, Gateway: d.Gateway, Pool: d.Pool,
		})
		result.Routes = append(result.Routes, routes(d)...)
	}
	return result, nil
}

// routes returns the routes of an address: those of its detail, and the default route
// unless the network asks for none.
func routes(d cluster.Detail) []cni.Route {
	var routes []cni.Route
	add := func(r cni.Route) {
		if !slices.Contains(routes, r) { // the kernel refuses a duplicate
			routes = append(routes, r)
		}
	}
	for _, r := range d.Routes {
		add(cni.Route{Destination: r.Destination, Gateway: r.Gateway})
	}
	if d.Gateway.IsValid() && !d.CleanGateway {
		everything := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
		if d.Gateway.Is6() {
			everything = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
		}
		add(cni.Route{Destination: everything, Gateway: d.Gateway})
	}
	return routes
}

// routesLeft returns the pod's routes that no other interface of the pod has. A route
// belongs to the first interface whose subnet contains its gateway: on two interfaces,
// the later route would replace the earlier one.
func (a *Agent) routesLeft(owner lease.Owner, routes []selection.Route) ([]selection.Route, error) {
	if len(routes) == 0 {
		return nil, nil
	}
	others, err := a.details(func(e *lease.Entry) bool {
		return e.Owner.PodUID == owner.PodUID && e.Owner.Interface != owner.Interface
	})
	return outside(others, routes), err
}

// sameSubnet returns the pod's other interfaces in the IPv4 subnet of a further one.
func (a *Agent) sameSubnet(owner lease.Owner, subnet netip.Prefix) (others []string) {
	if owner.Interface == cluster.FirstInterface || dranet.IsCard(owner.Interface) || !subnet.Addr().Is4() {
		return nil
	}
	for _, e := range a.lessee.OfPod(owner.PodUID) {
		if e.Owner != owner && e.Answered() && subnet.Contains(e.Addr) {
			others = append(others, e.Owner.Interface)
		}
	}
	return others
}

// details returns the details of the assigned addresses that match and that an ADD has asked
// for.
func (a *Agent) details(match func(*lease.Entry) bool) (all []cluster.Detail, err error) {
	for _, e := range a.lessee.Where(match) {
		if e.State != lease.Assigned || e.Prepared() {
			continue
		}
		d, decodeErr := cluster.DecodeDetail(e.Detail)
		err = errors.Join(err, decodeErr)
		all = append(all, d)
	}
	return all, err
}

// outside returns the routes whose gateways are in none of the addresses' subnets.
func outside(addresses []cluster.Detail, routes []selection.Route) []selection.Route {
	return slices.DeleteFunc(slices.Clone(routes), func(r selection.Route) bool {
		return slices.ContainsFunc(addresses, func(d cluster.Detail) bool { return d.Prefix.Masked().Contains(r.Gateway) })
	})
}
