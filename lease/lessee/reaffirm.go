package lessee

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Reaffirm repairs blocks that disagree with the journal about addresses that pods use, and reports whether
// it changed a block. If no node leases such an address, as after the deletion of its block, Reaffirm leases
// and pins it again. It also updates the interface and the pods that a pin records. lives reports whether the
// pod of an entry is still on this node.
//
// The collector may also remove the pin of an address that a pod has got while its endpoint lacked it. Journal and lease
// then keep the address until Reaffirm pins it again, unless the pod ends or another pod asks for it first.
//
// Reaffirm makes no request for an address whose cached block is correct, and one attempt for any other
// address. Only the removal of a pod's own pin is retried.
func (l *Lessee) Reaffirm(ctx context.Context, lives func(*Entry) bool) (changed bool, err error) {
	if l.Ready() != nil {
		return false, nil // The node may have been fenced.
	}
	for _, e := range l.Where(func(e *Entry) bool { return e.InUse() && !l.blockMatchesEntry(e) }) {
		if !lives(&e) {
			continue
		}
		wrote, failed := l.repairBlock(ctx, &e)
		if changed = changed || wrote; failed != nil {
			err = errors.Join(err, fmt.Errorf("write again that %s has %s: %w", e.Identity(), e.Addr, failed))
		}
	}
	return changed, err
}

// callsForPin reports whether a pod uses the address as its identity's, so that [Lessee.Reaffirm] writes a lost pin again.
func (e *Entry) callsForPin() bool {
	return e.InUse() && e.Sticky && e.PoolKnown()
}

// blockMatchesEntry reports whether the cached block has the lease and the pin that a journal entry calls
// for. The caller holds l.mu.
func (l *Lessee) blockMatchesEntry(e *Entry) bool {
	pin, pinned := l.cache.pinAt(e.Addr)
	pinnedToOther := pinned && !pin.Identity.Same(e.Identity()) && !pin.YieldsToUse() && !isPinOfPod(&pin, e)
	switch {
	case !l.cache.isLeased(e.Addr):
		return false
	case !e.callsForPin() || pinnedToOther:
		return true
	}
	return pin.Identity == e.Identity() && !pin.NeedsRecordOfPod(e.podAsBearer())
}

// repairBlock makes a block agree with one journal entry. That can take several updates, because a node may
// change a pin only if it has leased the address before.
func (l *Lessee) repairBlock(ctx context.Context, e *Entry) (changed bool, err error) {
	done, err := l.identities.lockPins(ctx, e.Identity())
	if err != nil {
		return false, err
	}
	defer done()
	if changed, err = l.updateTowardsEntry(ctx, e); err != nil {
		return changed, err
	}
	l.mu.Lock()
	matches := l.blockMatchesEntry(e)
	l.mu.Unlock()
	if matches {
		return changed, nil
	}
	removed, err := l.removePinOfOwnPod(ctx, e)
	if changed = changed || removed; changed && err == nil {
		_, err = l.updateTowardsEntry(ctx, e)
	}
	return changed, err
}

// updateTowardsEntry makes one update of a repair. It is not batched with other changes, because a refusal
// would fail them all.
func (l *Lessee) updateTowardsEntry(ctx context.Context, e *Entry) (changed bool, err error) {
	b, err := l.blocks.read(ctx, lease.BlockOf(e.Addr))
	if err != nil {
		return false, err
	}
	next := b.Clone()
	if pin, own := restoreLeaseAndPin(&next, l.node, e); own {
		record, err := l.prepareRecordingPodInPin(ctx, pin, e.podAsBearer())
		if err == nil {
			err = record(&next)
		}
		if err != nil {
			return false, err
		}
	}
	if next.Equal(&b) || !l.Has(Sandbox{Owner: e.Owner, Container: e.Container}, e.Addr) {
		return false, nil
	}
	return true, l.blocks.put(ctx, &b, next)
}

// restoreLeaseAndPin leases an entry's address to the node, if no node leases it and it is not pinned to
// another StatefulSet pod or virtual machine. If the entry says that the address is pinned, the pin is
// restored too, also in place of an IPAMClaim's. The results are the address's pin, and whether that pin belongs
// to the entry.
func restoreLeaseAndPin(b *lease.Block, node lease.Node, e *Entry) (pin lease.Pin, belongsToEntry bool) {
	id := e.Identity()
	pin, pinned := b.PinAt(e.Addr)
	lessee, leased := b.LesseeOf(e.Addr)
	ownedByOther := pinned && pin.Holder().OutlivesPod() && !pin.Identity.Same(id)
	if !leased && !ownedByOther {
		b.AddToLease(node, lease.SetOf(e.Addr))
	}
	if e.callsForPin() && b.IsLeasedTo(node.UID, e.Addr) {
		if pin.YieldsToUse() && lessee.UID == node.UID {
			_ = b.Drop(e.Addr, pin.Identity) // Drop cannot fail: the block has this pin, which outlives no pod.
		}
		b.Hold(e.Addr, id)
		for i, p := range b.Pins {
			// The pin's interface must not change in the update that takes the lease over.
			if p.Addr == e.Addr && p.Identity.Same(id) && lessee.UID == node.UID {
				b.Pins[i].Identity = id
			}
		}
	}
	pin, pinned = b.PinAt(e.Addr)
	return pin, pinned && e.Sticky && pin.Identity.Same(id)
}
