package lessee

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The pin of a single pod ([lease.HolderPod]) stays while a pod of that name has no other address. In an exhausted pool
// that pod would wait for its own pin, as after the reboot of a node whose pods had their addresses from another
// IPAM. So it gets the pinned address. The search for a free address has seen the pin.

func pinsOfSinglePods(b *lease.Block) []lease.Pin {
	return slices.DeleteFunc(slices.Clone(b.Pins), func(p lease.Pin) bool { return p.Holder().Kind != lease.HolderPod })
}

// pickHeldAddr leases and reserves an address of the pools that is pinned to the request's own pod and
// interface. It returns false if there is none, or if another node has not yielded it yet.
func (l *Lessee) pickHeldAddr(ctx context.Context, r *Round, pools []Pool) (e Entry, ok bool, err error) {
	if r.ahead { // Only an ADD shows that the pod's earlier sandbox has ended.
		return Entry{}, false, nil
	}
	for _, p := range pools {
		addr, found := l.claims.findHeldAddr(r.waitingPodIdentity(), p)
		if !found {
			continue
		}
		if ok, err = l.claimHeldAddr(ctx, r.waitingPodIdentity(), addr); ok || err != nil {
			return r.newJournalEntry(addr, PhaseFree, time.Time{}, p.Detail(addr)), ok, err
		}
	}
	return Entry{}, false, nil
}

// claimHeldAddr leases and reserves an address, if it is still pinned to the pod.
func (l *Lessee) claimHeldAddr(ctx context.Context, pod lease.Identity, addr netip.Addr) (got bool, err error) {
	done, err := l.blocks.lockTakeOvers(ctx, lease.BlockOf(addr))
	if err != nil {
		return false, err
	}
	defer done()
	if _, unused := l.stock.reserveIfUnused(addr); !unused {
		return false, nil
	}
	err = l.blocks.update(ctx, lease.BlockOf(addr), func(b *lease.Block) error {
		pin, _ := b.PinAt(addr)
		got = pin.Identity == pod && b.Choose(l.node, addr, pod, true)
		return nil
	})
	if got = got && err == nil; !got {
		l.stock.unreserve(addr)
	}
	return got, err
}

// isPinOfPod reports whether the pin is that of the single pod which uses the address by a journal entry. A survey
// writes such a pin if it finds the address without a lease.
func isPinOfPod(p *lease.Pin, e *Entry) bool {
	h := p.Holder()
	return h.Kind == lease.HolderPod && h.Namespace == e.Namespace && h.Name == e.PodName()
}

// removePinOfOwnPod makes way for the pin of an entry's identity, and reports whether there was a pin to remove.
// Lease and journal keep the address until it is pinned again.
func (l *Lessee) removePinOfOwnPod(ctx context.Context, e *Entry) (found bool, err error) {
	l.mu.Lock()
	pin, _ := l.cache.pinAt(e.Addr)
	found = isPinOfPod(&pin, e) && l.cache.isLeased(e.Addr)
	l.mu.Unlock()
	if !found {
		return false, nil
	}
	return true, l.removePins(ctx, []lease.Pin{pin})
}
