package selection

import (
	"cmp"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// PoolNow returns the pool in which an address in use counts, or nil. recorded is the pool that its record names, or nil
// if that is gone. others returns the pools that may have the address, and is not called if the record is right.
//
// An address counts in the pool that has it now, so pools can be split, merged and renamed under running pods. The
// recorded pool goes first while two have it, and stays while none has. Neither a pool that is being deleted nor an
// automatic one takes an address from a pool that exists.
func PoolNow(addr netip.Addr, recorded *v2beta1.SpiderIPPool, others func() []*v2beta1.SpiderIPPool) *v2beta1.SpiderIPPool {
	if recorded != nil && recorded.DeletionTimestamp == nil && recorded.Spec.Has(addr) {
		return recorded
	}
	rank := func(p *v2beta1.SpiderIPPool) int {
		switch {
		case p == recorded:
			return 1
		case p.DeletionTimestamp != nil || application.IsAutomatic(p):
			return 2
		}
		return 0
	}
	best := recorded
	for _, p := range others() {
		if p.Spec.Has(addr) && (best == nil || cmp.Or(rank(p)-rank(best), cmp.Compare(p.Name, best.Name)) < 0) {
			best = p
		}
	}
	return best
}
