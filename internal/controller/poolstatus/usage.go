package poolstatus

import (
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// addressUsageCounter counts how many addresses of a pool are free, reserved, held and assigned. Its cost
// depends on how many addresses are leased or pinned, not on the size of the pool.
type addressUsageCounter struct {
	// all holds every address of the pool, and usable holds those that no SpiderReservedIP excludes.
	all, usable *netipx.IPSet
	// allocations holds the addresses that pods use.
	allocations map[netip.Addr]v2beta1.Allocation
	metrics.PoolAddressCounts
}

// newAddressUsageCounter returns a counter that has already counted the addresses in pods as assigned. The caller
// then adds the pool's IPBlocks, whose leases and pins are not counted yet.
func newAddressUsageCounter(parts *v2beta1.PerNode, all, usable *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation) *addressUsageCounter {
	u := &addressUsageCounter{all: all, usable: usable, allocations: pods}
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
			u.decrementFreeOrReserved(addr)
		}
	}
	return u
}

// decrementFreeOrReserved accounts for an address that is assigned, leased or pinned. It decrements the free
// count, or the reserved count if a SpiderReservedIP excludes the address.
func (u *addressUsageCounter) decrementFreeOrReserved(addr netip.Addr) {
	if u.usable.Contains(addr) {
		u.Free--
	} else {
		u.Reserved--
	}
}

// countBlockAddresses counts the leased and pinned addresses of a block. An address on a node's own interface
// does not count as part of the pool. A reserved address stays reserved even if a node leases it.
func (u *addressUsageCounter) countBlockAddresses(b *ipblock.Object) {
	prefix, taken := b.Prefix(), b.LeasedOrPinned()
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if !taken.Has(lease.Offset(addr)) || !u.all.Contains(addr) {
			continue
		}
		pin, pinned := b.Block.PinAt(addr)
		_, used := u.allocations[addr]
		switch {
		case used:
		case pinned && pin.Holder().Kind == lease.HolderNode:
			u.decrementFreeOrReserved(addr)
		case u.usable.Contains(addr):
			u.decrementFreeOrReserved(addr)
			u.Held++
		}
	}
}

// countUsage counts the free, reserved, held and assigned addresses of a pool, according to the caches.
func (r *reconciler) countUsage(parts *v2beta1.PerNode, addrs *netipx.IPSet, pods map[netip.Addr]v2beta1.Allocation) metrics.PoolAddressCounts {
	u := newAddressUsageCounter(parts, addrs, r.withoutReservedIPs(addrs), pods)
	r.eachBlock(addrs, u.countBlockAddresses)
	return u.PoolAddressCounts
}
