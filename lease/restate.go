package lease

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// Restate makes the blocks at the prefixes say what the journal says, after the API server
// has gone back to an earlier state. Leases of addresses that the journal does not have end:
// another node may have claimed them since that state. Addresses that it has are leased again,
// and pinned again to their identities.
//
// Another node may still lease such an address by the earlier state. It gives the address back
// when it restates its own journal. Restate returns the prefixes of these blocks, and of blocks
// for which it failed, and the caller calls again for them. With takeOver it does not wait for
// the address of an identity whose pod is on this node, because the other node has at most
// retained it. Use takeOver once: of two pods of one virtual machine, both nodes would.
//
// Call Restate before [Lessee.Start].
func (l *Lessee) Restate(ctx context.Context, in []netip.Prefix, takeOver bool) (left []netip.Prefix, err error) {
	var errs []error
	for _, prefix := range in {
		l.distrust(prefix)
		waiting, err := l.restateBlock(ctx, prefix, takeOver, func(b *Block) []Entry {
			journal := slices.DeleteFunc(l.entriesIn(prefix), func(e Entry) bool { return e.Moved })
			b.take(l.node.UID, b.LeasedTo(l.node.UID)&^addresses(journal))
			return journal
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("restate the leases in %s: %w", Name(prefix), err))
		}
		if err != nil || waiting != 0 {
			left = append(left, prefix)
		}
	}
	return left, errors.Join(errs...)
}

// restateBlock updates a block until it says what the journal says, and returns the addresses that
// another node leases. The parameter journal returns the entries, and may change the block before.
// Calls for one block run one at a time: together, two of them would make more changes in one
// update than the API server allows.
func (l *Lessee) restateBlock(ctx context.Context, prefix netip.Prefix, takeOver bool, journal func(*Block) []Entry) (waiting Set, err error) {
	done, err := l.lockTakeOvers(ctx, prefix)
	if err != nil {
		return 0, err
	}
	defer done()
	for more := true; more && err == nil; {
		err = l.updateBlock(ctx, prefix, func(b *Block) error {
			waiting, more = b.restate(l.node, journal(b), takeOver)
			return nil
		})
	}
	return waiting, err
}

// Journaled returns the blocks in which the journal has addresses, in order.
func (l *Lessee) Journaled() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	in := map[netip.Prefix]bool{}
	for addr := range l.entries {
		in[BlockOf(addr)] = true
	}
	return slices.SortedFunc(maps.Keys(in), netip.Prefix.Compare)
}

// Reclaim leases the addresses of the blocks again that pods of this node have, after
// [Lessee.Start]. Like Restate it returns the prefixes for which to call again.
func (l *Lessee) Reclaim(ctx context.Context, in []netip.Prefix) (left []netip.Prefix, err error) {
	var errs []error
	for _, prefix := range in {
		l.distrust(prefix)
		waiting, err := l.reclaim(ctx, prefix, func(e *Entry) bool { return e.State == Assigned })
		if errs = append(errs, err); err != nil || waiting != 0 {
			left = append(left, prefix)
		}
	}
	return left, errors.Join(errs...)
}

// reclaim leases the addresses of a block again whose journal entries match, and returns the
// ones that another node leases. A node that is not trusted may have been fenced, and reclaims
// nothing.
func (l *Lessee) reclaim(ctx context.Context, prefix netip.Prefix, match func(*Entry) bool) (waiting Set, err error) {
	journal := slices.DeleteFunc(l.entriesIn(prefix), func(e Entry) bool { return !match(&e) })
	if len(journal) == 0 {
		return 0, nil
	}
	if err := l.Ready(); err != nil {
		return 0, err
	}
	waiting, err = l.restateBlock(ctx, prefix, false, func(*Block) []Entry { return journal })
	if err != nil {
		return 0, fmt.Errorf("lease addresses of %s again: %w", Name(prefix), err)
	}
	return waiting, nil
}

// entriesIn returns the journal's entries in a block, except addresses that are being yielded.
func (l *Lessee) entriesIn(prefix netip.Prefix) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	var in []Entry
	for addr, e := range l.entries {
		if BlockOf(addr) == prefix && e.State != Yielding {
			in = append(in, e)
		}
	}
	slices.SortFunc(in, byAddr)
	return in
}

func addresses(of []Entry) (s Set) {
	for _, e := range of {
		s |= only(Offset(e.Addr))
	}
	return s
}

// restate brings the block one update closer to a node's journal: it leases the journal's addresses
// to the node, and pins them to their identities. The lease of one pinned address moves at a time, as
// in any take-over, and the pin of another identity is marked before it is removed. So more may be
// left for another update. restate returns the addresses that another node leases.
func (b *Block) restate(node Node, journal []Entry, takeOver bool) (waiting Set, more bool) {
	moved := false
	for _, e := range journal {
		at := only(Offset(e.Addr))
		owned := e.State == Assigned || e.State == Retained
		pin, pinned := b.PinAt(e.Addr)
		own := pinned && pin.Identity.Same(e.Identity())
		if pinned && !own && !owned {
			continue // it was free: the identity gets it back
		}
		lessee, leased := b.LesseeOf(e.Addr)
		switch here := lessee.UID == node.UID; {
		case leased && !here && (!takeOver || !own || e.State != Assigned || e.Prepared()):
			waiting |= at
			continue
		case pinned && !here && moved:
			more = true
			continue
		case pinned && !here:
			moved = true
			b.take(lessee.UID, at)
			more = more || !own
		case pinned && !own:
			b.removeOlder(pin)
			more = true
			continue
		}
		b.grant(node, at)
		if owned && e.Sticky && (own || !pinned) {
			_ = b.Pin(node.UID, e.Addr, e.Identity()) // it is leased here, and has no other pin
		}
	}
	return waiting, more
}

// removeOlder makes the next step of removing a pin that is older than the journal.
func (b *Block) removeOlder(p Pin) {
	if p.Releasing {
		_ = b.Unpin(p.Addr, p.Identity) // the block has this pin, like the next one
		return
	}
	_ = b.MarkReleasing(p.Addr, p.Identity)
}
