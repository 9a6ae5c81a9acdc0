package poolstatus

import (
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// usage counts the addresses of a pool by state. Their number does not matter, only how many are
// taken.
type usage struct {
	// all are the addresses of the pool, and usable those that are not reserved.
	all, usable *netipx.IPSet
	// pods are the addresses that pods have.
	pods map[netip.Addr]v2beta1.Allocation
	metrics.Pool
}

// newUsage returns the count for a pool whose addresses only pods have.
func newUsage(parts *v2beta1.PerNode, all, usable *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation) *usage {
	u := &usage{all: all, usable: usable, pods: pods}
	u.Free = parts.Count(usable)
	if !all.Equal(usable) {
		var b netipx.IPSetBuilder
		b.AddSet(all)
		b.RemoveSet(usable)
		if reserved, err := b.IPSet(); err == nil {
			u.Reserved = parts.Count(reserved)
		}
	}
	for addr := range pods {
		if all.Contains(addr) {
			u.Assigned++
			u.take(addr)
		}
	}
	return u
}

// take counts an address as neither free nor reserved.
func (u *usage) take(addr netip.Addr) {
	if u.usable.Contains(addr) {
		u.Free--
	} else {
		u.Reserved--
	}
}

// add counts the addresses that are taken in a block. An address of a node's own interface is none
// of the pool's, and a reserved one that a node leases stays reserved.
func (u *usage) add(b *ipblock.Object) {
	prefix := b.Block.Prefix()
	if b.Err != nil {
		prefix, _ = lease.ParseName(b.Name) // an invalid one is empty
	}
	taken := b.Taken()
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if !taken.Has(lease.Offset(addr)) || !u.all.Contains(addr) {
			continue
		}
		pin, pinned := b.Block.PinAt(addr)
		_, used := u.pods[addr]
		switch {
		case used:
		case pinned && pin.Identity.Kind == lease.KindNode:
			u.take(addr)
		case u.usable.Contains(addr):
			u.take(addr)
			u.Held++
		}
	}
}

// usageOf counts the addresses of a pool by state, as the caches have them.
func (r *reconciler) usageOf(parts *v2beta1.PerNode, addrs *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation) metrics.Pool {
	u := newUsage(parts, addrs, r.withoutReserved(addrs), pods)
	r.eachBlock(addrs, u.add)
	return u.Pool
}
