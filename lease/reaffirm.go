package lease

import (
	"context"
	"errors"
	"fmt"
)

// Reaffirm makes the blocks say what the journal says of the addresses that pods use. It leases an address again
// that no node leases, as after the deletion of its block, and pins it again. It also brings the interface and the
// bearers of a pin up to date. lives reports whether the pod of an entry is still on this node.
//
// Reaffirm makes no request for an address that is right by the cached block, and one attempt for any other.
func (l *Lessee) Reaffirm(ctx context.Context, lives func(*Entry) bool) (changed bool, err error) {
	if l.Ready() != nil {
		return false, nil // the node may have been fenced
	}
	for _, e := range l.Where(func(e *Entry) bool { return e.State == Assigned && !e.Prepared() && !l.affirms(e) }) {
		if !lives(&e) {
			continue
		}
		wrote, failed := l.reaffirm(ctx, &e)
		if changed = changed || wrote; failed != nil {
			err = errors.Join(err, fmt.Errorf("write again that %s has %s: %w", e.Identity(), e.Addr, failed))
		}
	}
	return changed, err
}

// affirms reports whether the cached block says all that an entry says. The caller holds l.mu.
func (l *Lessee) affirms(e *Entry) bool {
	pin, pinned := l.pinned(e.Addr)
	switch {
	case !l.leased(e.Addr):
		return false
	case !e.Sticky || !e.PoolKnown() || pinned && !pin.Identity.Same(e.Identity()):
		return true
	}
	return pin.Identity == e.Identity() && !pin.lacks(e.bearer())
}

// reaffirm updates the block of one entry. The update is not shared with others: the policies of an earlier
// release refuse another interface in a pin.
func (l *Lessee) reaffirm(ctx context.Context, e *Entry) (changed bool, err error) {
	done, err := l.lockPins(ctx, e.Identity())
	if err != nil {
		return false, err
	}
	defer done()
	b, err := l.read(ctx, BlockOf(e.Addr))
	if err != nil {
		return false, err
	}
	next := b.Clone()
	if pin, own := next.affirm(l.node, e); own {
		record, err := l.bearing(ctx, pin, e.bearer())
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
	return true, l.putBlock(ctx, &b, next)
}

// affirm leases the address of an entry to its node if no node leases it and no other identity owns it, and pins it.
// It returns the pin, own only if it is that of the entry's identity.
func (b *Block) affirm(node Node, e *Entry) (pin Pin, own bool) {
	id := e.Identity()
	pin, pinned := b.PinAt(e.Addr)
	lessee, leased := b.LesseeOf(e.Addr)
	if !leased && (!pinned || !pin.Identity.Lasts() || pin.Identity.Same(id)) {
		b.grant(node, only(Offset(e.Addr)))
	}
	if e.Sticky && e.PoolKnown() && b.LeasedTo(node.UID).Has(Offset(e.Addr)) {
		b.Hold(e.Addr, id)
		for i, p := range b.Pins {
			if p.Addr == e.Addr && p.Identity.Same(id) && lessee.UID == node.UID { // not together with a take-over
				b.Pins[i].Identity = id
			}
		}
	}
	pin, pinned = b.PinAt(e.Addr)
	return pin, pinned && e.Sticky && pin.Identity.Same(id)
}
