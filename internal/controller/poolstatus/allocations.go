package poolstatus

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// allocationsOf returns the pods that use addresses of the pool, according to the caches.
func (r *reconciler) allocationsOf(pool *v2beta1.SpiderIPPool) map[netip.Addr]v2beta1.Allocation {
	var table holder.Table
	for _, e := range r.Endpoints.By(reconcile.IndexPool, pool.Name) {
		addEndpointEvidence(&table, pool.Name, e, anyAddr)
	}
	if addrs, err := r.poolAddresses(pool); err == nil {
		r.addFromDeletedPools(&table, addrs)
		r.addPins(&table, addrs)
	}
	return toAllocations(&table)
}

// addEndpointEvidence adds an endpoint's evidence to the table, for the addresses that come from the named
// pool and pass the filter.
func addEndpointEvidence(table *holder.Table, pool string, e *holder.Endpoint, include func(netip.Addr) bool) {
	for _, c := range e.Evidence {
		if c.Pool == pool && include(c.Addr) {
			table.Add(c)
		}
	}
}

func anyAddr(netip.Addr) bool { return true }

// addFromDeletedPools adds the addresses in addrs that pods got from pools that no longer exist.
func (r *reconciler) addFromDeletedPools(table *holder.Table, addrs *netipx.IPSet) {
	for _, name := range r.Endpoints.GetIndexer().ListIndexFuncValues(reconcile.IndexPool) {
		if _, exists := r.pools.Get(name); exists {
			continue
		}
		for _, e := range r.Endpoints.By(reconcile.IndexPool, name) {
			addEndpointEvidence(table, name, e, addrs.Contains)
		}
	}
}

// toAllocations converts the table of holders to the format of a pool's status.
func toAllocations(table *holder.Table) map[netip.Addr]v2beta1.Allocation {
	all := map[netip.Addr]v2beta1.Allocation{}
	for addr, c := range table.Holders() {
		all[addr] = v2beta1.Allocation{Pod: c.Name(), PodUID: c.PodUID}
	}
	return all
}

// addPins adds the pinned addresses that are missing from their pod's endpoint, whichever pool the endpoint
// names. Either the pod is about to get such an address, or the pin is about to be removed.
func (r *reconciler) addPins(table *holder.Table, addrs *netipx.IPSet) {
	r.eachBlock(addrs, func(b *ipblock.Object) {
		for _, c := range holder.OfBlock(&b.Block) {
			forWorkload := c.Holder.Lasts() || c.Holder.Kind == lease.KindPod
			if !addrs.Contains(c.Addr) || !forWorkload {
				continue
			}
			if e, ok := r.Endpoints.Get(c.Name()); !ok || !e.Has(c.Holder.Interface, c.Addr) {
				table.Add(c)
			}
		}
	})
}

// nodeAddresses returns the addresses in addrs that are configured on the nodes' own interfaces.
func (r *reconciler) nodeAddresses(addrs *netipx.IPSet) (own []v2beta1.Unusable) {
	r.eachBlock(addrs, func(b *ipblock.Object) {
		for _, p := range b.Block.Pins {
			if p.Identity.Kind == lease.KindNode && addrs.Contains(p.Addr) {
				own = append(own, v2beta1.Unusable{Addr: p.Addr, Why: fmt.Sprintf("address of node %s on %s", p.Identity.Pod, p.Identity.Interface)})
			}
		}
	})
	slices.SortFunc(own, func(x, y v2beta1.Unusable) int { return x.Addr.Compare(y.Addr) })
	return own
}

// eachBlock calls do for each cached block that may contain an address in addrs.
func (r *reconciler) eachBlock(addrs *netipx.IPSet, do func(*ipblock.Object)) {
	if !fitsInBlocks(addrs, int(r.blockCount.Load())) {
		for _, key := range r.Blocks.GetStore().ListKeys() {
			if b, ok := r.Blocks.Get(key); ok {
				do(b)
			}
		}
		return
	}
	for prefix := range ipblock.Prefixes(addrs) {
		if b, ok := r.Blocks.Get(lease.Name(prefix)); ok {
			do(b)
		}
	}
}

// fitsInBlocks reports whether n blocks have room for all addresses in the set. If so, looking up the set's
// blocks by name is cheaper than scanning n blocks.
func fitsInBlocks(set *netipx.IPSet, n int) bool {
	return v2beta1.Count(set) <= int64(n)*lease.Size
}
