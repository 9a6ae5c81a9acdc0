package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// allocationsOf returns the pods that use addresses of the pool, according to the caches.
func (r *reconciler) allocationsOf(pool *v2beta1.SpiderIPPool) map[netip.Addr]v2beta1.Allocation {
	records, scope := r.cachedBlocksAndEndpoints(pool, append(r.former.list(r.Caches), pool.Name))
	return toAllocations(holder.Find(records, holder.PolicyForPoolStatus(scope)))
}

// isPoolInUse reports whether an address of the pool is used by a pod, or pinned to a pod's name or a virtual
// machine. A deleted pool keeps its finalizer for as long as that is true.
func (r *reconciler) isPoolInUse(pool *v2beta1.SpiderIPPool) bool {
	records, scope := r.cachedBlocksAndEndpoints(pool, r.poolNamesInEndpoints()) // It must not wait for an event handler.
	for range holder.Find(records, holder.PolicyForPoolFinalizer(scope)).Holders() {
		return true
	}
	return false
}

func (r *reconciler) poolNamesInEndpoints() []string {
	return r.Endpoints.GetIndexer().ListIndexFuncValues(reconcile.IndexEndpointsByPool)
}

// cachedBlocksAndEndpoints returns the cached objects that may show who uses a pool's addresses. These are
// the pool's IPBlocks, and the SpiderEndpoints that name this pool or a pool that no longer exists. Their
// names are among the given ones. The second result limits a search in these objects to the pool.
func (r *reconciler) cachedBlocksAndEndpoints(pool *v2beta1.SpiderIPPool, names []string) (holder.ClusterObjects, holder.PoolScope) {
	scope := r.holderSearchScope(pool)
	records := holder.ClusterObjects{EndpointOf: func(h lease.Holder) *holder.Endpoint {
		e, _ := r.Endpoints.Get(h.Key())
		return e
	}}
	for _, name := range names {
		if !scope.IsOtherPool(name) {
			records.Endpoints = append(records.Endpoints, r.Endpoints.By(reconcile.IndexEndpointsByPool, name)...)
		}
	}
	r.eachBlock(scope.Addresses, func(b *ipblock.Object) { records.Blocks = append(records.Blocks, b) })
	return records, scope
}

func (r *reconciler) holderSearchScope(pool *v2beta1.SpiderIPPool) holder.PoolScope {
	addrs, err := r.poolAddresses(pool)
	if err != nil {
		addrs = &netipx.IPSet{} // An invalid pool assigns no address.
	}
	isOtherPool := func(name string) bool {
		_, exists := r.Pools.Get(name)
		return exists && name != pool.Name
	}
	var otherAddrs *netipx.IPSet // The set is computed lazily, because only a deleted pool needs it.
	inOtherPool := func(addr netip.Addr) bool {
		if otherAddrs == nil {
			otherAddrs = r.addressesOfOtherPools(pool.Name)
		}
		return otherAddrs.Contains(addr)
	}
	return holder.PoolScope{Pool: pool.Name, Addresses: addrs, IsOtherPool: isOtherPool, InOtherPool: inOtherPool}
}

// addressesOfOtherPools returns the addresses of all pools that are not being deleted, except the named pool.
func (r *reconciler) addressesOfOtherPools(name string) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for _, other := range r.Pools.All() {
		if addrs, err := r.poolAddresses(other); err == nil && other.Name != name && other.DeletionTimestamp == nil {
			b.AddSet(addrs)
		}
	}
	all, _ := b.IPSet() // Only an invalid range causes an error, and a set has none.
	return all
}

// toAllocations returns the pod that holds each address in the table, in the format of a pool's status.
func toAllocations(table *holder.EvidenceByAddress) map[netip.Addr]v2beta1.Allocation {
	all := map[netip.Addr]v2beta1.Allocation{}
	for addr, c := range table.Holders() {
		all[addr] = v2beta1.Allocation{Pod: c.HolderName(), PodUID: c.PodUID}
	}
	return all
}

// addressesOnNodeInterfaces returns the addresses in addrs that are configured on the nodes' own interfaces.
func (r *reconciler) addressesOnNodeInterfaces(addrs *netipx.IPSet) (onNodes []v2beta1.Unusable) {
	r.eachBlock(addrs, func(b *ipblock.Object) {
		for _, p := range b.Block.Pins {
			if h := p.Holder(); h.Kind == lease.HolderNode && addrs.Contains(p.Addr) {
				onNodes = append(onNodes, v2beta1.Unusable{Addr: p.Addr, Why: fmt.Sprintf("address of node %s on %s", h.Name, h.Interface)})
			}
		}
	})
	slices.SortFunc(onNodes, func(x, y v2beta1.Unusable) int { return x.Addr.Compare(y.Addr) })
	return onNodes
}

// eachBlock calls do for each cached block that contains an address in addrs.
func (r *reconciler) eachBlock(addrs *netipx.IPSet, do func(*ipblock.Object)) {
	for _, b := range r.Blocks.Overlapping(addrs.Prefixes()...) {
		do(b)
	}
}
