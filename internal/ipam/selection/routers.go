package selection

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// A router that one pool names may be among the addresses of another. No pool hands such an address out, unless a pod
// asks for it as a static address, as one does that is meant to be the router. A pod that has or keeps it goes on.

// RoutersOf returns a pool's gateway and the next hops of its routes, as far as they are in its subnet.
func RoutersOf(spec *v2beta1.IPPoolSpec) (routers []netip.Addr) {
	subnet, _ := spec.Prefix() // An invalid subnet has no address.
	add := func(text string) {
		if text == "" {
			return
		}
		if addr, _ := netip.ParseAddr(text); subnet.Contains(addr) && !slices.Contains(routers, addr) {
			routers = append(routers, addr)
		}
	}
	add(spec.Gateway)
	for _, route := range spec.Routes {
		add(route.Gw)
	}
	return routers
}

// Routers holds, for the address of each router, the first of the pools that name it.
type Routers map[netip.Addr]*v2beta1.SpiderIPPool

// FindRouters returns the routers of pools. A pool that is disabled or being deleted counts, because its pods still run.
func FindRouters(pools []*v2beta1.SpiderIPPool) Routers {
	routers := Routers{}
	for _, pool := range pools {
		for _, addr := range RoutersOf(&pool.Spec) {
			if known := routers[addr]; known == nil || pool.Name < known.Name {
				routers[addr] = pool
			}
		}
	}
	return routers
}

// Describe returns a phrase such as "the gateway of pool shop", or an empty string if no router has the address.
func (r Routers) Describe(addr netip.Addr) string {
	pool := r[addr]
	if pool == nil {
		return ""
	}
	if gateway, _ := netip.ParseAddr(pool.Spec.Gateway); gateway == addr {
		return "the gateway of pool " + pool.Name
	}
	return "the router in a route of pool " + pool.Name
}

// Within returns the routers that are in a set, in order.
func (r Routers) Within(set *netipx.IPSet) (within []netip.Addr) {
	for addr := range maps.Keys(r) {
		if set.Contains(addr) {
			within = append(within, addr)
		}
	}
	slices.SortFunc(within, netip.Addr.Compare)
	return within
}

// LeaveOut returns a set without the routers.
func (r Routers) LeaveOut(set *netipx.IPSet) *netipx.IPSet {
	within := r.Within(set)
	if len(within) == 0 {
		return set
	}
	var b netipx.IPSetBuilder
	b.AddSet(set)
	for _, addr := range within {
		b.Remove(addr)
	}
	left, _ := b.IPSet() // Valid addresses cause no error.
	return left
}

// Explain says why pods do not get a router's address, in a phrase that follows the name of a pool that lists it.
func (r Routers) Explain(addr netip.Addr) string {
	return fmt.Sprintf("gives %s, %s, only to a pod that names it in the annotation %s", addr, r.Describe(addr), AddressesAnnotation)
}

func (in *Input) routerReason(addr netip.Addr) string {
	if in.Pools == nil || !addr.IsValid() {
		return ""
	}
	routers := FindRouters(in.Pools.List())
	if routers[addr] == nil {
		return ""
	}
	if static, _ := in.Choices(); slices.ContainsFunc(static, func(s StaticAddress) bool { return s.Addr == addr }) {
		return ""
	}
	return routers.Explain(addr)
}
