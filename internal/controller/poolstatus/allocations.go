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

// allocationsOf returns the pods that use addresses of the pool by the caches.
func (r *reconciler) allocationsOf(pool *v2beta1.SpiderIPPool) map[netip.Addr]v2beta1.Allocation {
	var has holder.Table
	for _, e := range r.Endpoints.By(reconcile.IndexPool, pool.Name) {
		addFrom(&has, pool.Name, e, anyAddr)
	}
	if addrs, err := r.addresses(pool); err == nil {
		r.addInherited(&has, addrs)
		r.addPins(&has, addrs)
	}
	return allocations(&has)
}

// addFrom adds the claims of an endpoint on addresses of the named pool, if they count.
func addFrom(has *holder.Table, pool string, e *holder.Endpoint, counts func(netip.Addr) bool) {
	for _, c := range e.Claims {
		if c.Pool == pool && counts(c.Addr) {
			has.Add(c)
		}
	}
}

func anyAddr(netip.Addr) bool { return true }

// addInherited adds the addresses that pods have from pools that are gone.
func (r *reconciler) addInherited(has *holder.Table, addrs *netipx.IPSet) {
	for _, name := range r.Endpoints.GetIndexer().ListIndexFuncValues(reconcile.IndexPool) {
		if _, exists := r.pools.Get(name); exists {
			continue
		}
		for _, e := range r.Endpoints.By(reconcile.IndexPool, name) {
			addFrom(has, name, e, addrs.Contains)
		}
	}
}

// allocations returns the holders as the status of a pool has them.
func allocations(has *holder.Table) map[netip.Addr]v2beta1.Allocation {
	all := map[netip.Addr]v2beta1.Allocation{}
	for addr, c := range has.Holders() {
		all[addr] = v2beta1.Allocation{Pod: c.Name(), PodUID: c.PodUID}
	}
	return all
}

// addPins adds the pins of the addresses that their pods' endpoints do not have, from this pool or from one
// that overlaps it: such a pod is about to get the address, or the pin is about to be removed.
func (r *reconciler) addPins(has *holder.Table, addrs *netipx.IPSet) {
	r.eachBlock(addrs, func(b *ipblock.Object) {
		for _, c := range holder.OfBlock(&b.Block) {
			if !addrs.Contains(c.Addr) || !c.By.Lasts() && c.By.Kind != lease.KindPod {
				continue
			}
			if e, ok := r.Endpoints.Get(c.Name()); !ok || !e.Has(c.By.Interface, c.Addr) {
				has.Add(c)
			}
		}
	})
}

// ofNodes returns the addresses that interfaces of nodes have.
func (r *reconciler) ofNodes(addrs *netipx.IPSet) (own []v2beta1.Unusable) {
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

// eachBlock calls do for each block that may have some of the addresses.
func (r *reconciler) eachBlock(addrs *netipx.IPSet, do func(*ipblock.Object)) {
	if !fitsInto(addrs, int(r.blockCount.Load())) {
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

// fitsInto reports whether n blocks have room for the addresses. Then it is less work to look
// at each block of the addresses than at n blocks.
func fitsInto(set *netipx.IPSet, n int) bool {
	return v2beta1.Count(set) <= int64(n)*lease.Size
}
