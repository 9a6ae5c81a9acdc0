package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// allocationsOf returns the pods that use addresses of the pool, according to the caches.
func (r *reconciler) allocationsOf(pool *v2beta1.SpiderIPPool) map[netip.Addr]v2beta1.Allocation {
	records, scope := r.cachedBlocksAndEndpoints(pool)
	return toAllocations(holder.Find(records, holder.PolicyForPoolStatus(scope)))
}

// isPoolInUse reports whether an address of the pool is used by a pod, or pinned to a pod's name or a virtual
// machine. A deleted pool keeps its finalizer for as long as that is true.
func (r *reconciler) isPoolInUse(pool *v2beta1.SpiderIPPool) bool {
	records, scope := r.cachedBlocksAndEndpoints(pool)
	for range holder.Find(records, holder.PolicyForPoolFinalizer(scope)).Holders() {
		return true
	}
	return false
}

// cachedBlocksAndEndpoints returns the cached objects that may show who uses a pool's addresses: the pool's IPBlocks, and
// the SpiderEndpoints that name it. The second result limits a search in these objects to the pool.
func (r *reconciler) cachedBlocksAndEndpoints(pool *v2beta1.SpiderIPPool) (holder.ClusterObjects, holder.PoolScope) {
	addrs, err := r.poolAddresses(pool)
	if err != nil {
		addrs = &netipx.IPSet{} // An invalid pool assigns no address.
	}
	otherAddrs := sync.OnceValue(func() *netipx.IPSet { return r.addressesOfOtherPools(pool.Name) }) // Only a deleted pool needs them.
	scope := holder.PoolScope{Pool: pool.Name, Addresses: addrs, InOtherPool: func(addr netip.Addr) bool { return otherAddrs().Contains(addr) }}
	return holder.ClusterObjects{
		Blocks: r.blocksOf(addrs), Endpoints: r.Endpoints.By(reconcile.IndexEndpointsByPool, pool.Name),
		EndpointOf: func(h lease.Holder) *holder.Endpoint {
			e, _ := r.Endpoints.Get(h.Key())
			return e
		},
	}, scope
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
	for _, b := range r.blocksOf(addrs) {
		for _, p := range b.Block.Pins {
			if h := p.Holder(); h.Kind == lease.HolderNode && addrs.Contains(p.Addr) {
				onNodes = append(onNodes, v2beta1.Unusable{Addr: p.Addr, Why: fmt.Sprintf("address of node %s on %s", h.Name, h.Interface)})
			}
		}
	}
	slices.SortFunc(onNodes, func(x, y v2beta1.Unusable) int { return x.Addr.Compare(y.Addr) })
	return onNodes
}

// blocksOf returns the cached blocks that contain an address in addrs.
func (r *reconciler) blocksOf(addrs *netipx.IPSet) []*ipblock.Object {
	return r.Blocks.Overlapping(addrs.Prefixes()...)
}

// countUsage counts the free, reserved, held and assigned addresses among all those of a pool. usable are those that no
// SpiderReservedIP excludes and no router has. The cost depends on how many addresses are leased or pinned, not on the size of the pool.
//
// An address on a node's own interface does not count as part of the pool. A reserved address stays reserved even if a
// node leases it.
func countUsage(parts *v2beta1.PerNode, all, usable *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation, blocks []*ipblock.Object) metrics.PoolAddressCounts {
	u := metrics.PoolAddressCounts{Free: parts.Count(usable)}
	if !all.Equal(usable) {
		var b netipx.IPSetBuilder
		b.AddSet(all)
		b.RemoveSet(usable)
		reserved, _ := b.IPSet() // Only an invalid range causes an error, and a set has none.
		u.Reserved = parts.Count(reserved)
	}
	take := func(addr netip.Addr) {
		if usable.Contains(addr) {
			u.Free--
		} else {
			u.Reserved--
		}
	}
	for addr := range pods {
		if all.Contains(addr) {
			take(addr)
			u.Assigned++
		}
	}
	for _, b := range blocks {
		prefix, taken := b.Prefix(), b.Taken()
		for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
			if _, used := pods[addr]; used || !taken.Has(lease.Offset(addr)) || !all.Contains(addr) {
				continue
			}
			if pin, _ := b.Block.PinAt(addr); pin.Holder().Kind == lease.HolderNode {
				take(addr)
			} else if usable.Contains(addr) {
				take(addr)
				u.Held++
			}
		}
	}
	return u
}
