package lease

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Adoptable reports whether the address belongs to a pod but not yet to the pod's identity, so that
// [Lessee.Adopt] can pin it. An address whose pool is unknown is not adoptable, and is released with its pod.
func (e *Entry) Adoptable() bool {
	return e.State == Assigned && !e.Sticky && !e.IsOfMachine() && e.PoolKnown()
}

// Adopt pins the addresses that a pod has to the pod's identity, so that the next pod of
// the name gets them. It is for a pod that had no identity when it got them, because a
// StatefulSet became its owner later. The addresses stay assigned to the pod all the
// time, and no ADD for it waits for Adopt. The caller then writes the endpoint.
//
// Adopt leaves out an address that is not leased to this node, or is pinned to another
// identity. After an error the caller calls again. If the pod ends before that, the next
// pod of the identity or [Lessee.Tidy] finishes the work, as for a placement.
func (l *Lessee) Adopt(ctx context.Context, podUID string) error {
	if !l.isStarted() {
		return ErrNotStarted
	}
	before := l.beginPinning(podUID)
	if err := l.flush(); err != nil {
		return err
	}
	var errs []error
	for _, e := range before {
		errs = append(errs, l.pinAdopted(ctx, &e))
	}
	return errors.Join(append(errs, l.flush())...)
}

// beginPinning sets [Entry.Pinning] on all adoptable addresses of a pod in one step, to record that their
// pins may exist from now on. It returns the entries as they were before.
func (l *Lessee) beginPinning(podUID string) (before []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Owner.PodUID != podUID || !e.Adoptable() || !l.isLeased(e.Addr) {
			continue
		}
		before = append(before, e)
		if !e.Pinning {
			e.Pinning = true
			l.setEntry(e)
		}
	}
	slices.SortFunc(before, compareByAddr)
	return before
}

// pinAdopted pins one address to its pod's identity. e is the entry as it was before [Lessee.beginPinning].
func (l *Lessee) pinAdopted(ctx context.Context, e *Entry) error {
	id := e.Identity()
	done, err := l.adoptionLocks.lock(ctx, id.withoutInterface())
	if err != nil {
		return fmt.Errorf("wait for other changes of the pins of %s: %w", id, err)
	}
	defer done()
	if !l.changeIfPinning(e, func(*Entry) {}) {
		return nil
	}
	if e.Pinning {
		// The outcome of an earlier attempt is not known, and the cached block may be
		// older than that attempt.
		if _, err := l.readBlock(ctx, BlockOf(e.Addr)); err != nil {
			return err
		}
	}
	err = l.updateBlock(ctx, BlockOf(e.Addr), func(b *Block) error { return b.Pin(l.node.UID, e.Addr, id) })
	refused := errors.Is(err, ErrNotLeased) || errors.Is(err, ErrNotPinned) || id.Validate() != nil
	if err != nil && !refused {
		return fmt.Errorf("pin %s, which its pod has already, for %s: %w", e.Addr, id, err)
	}
	l.changeIfPinning(e, func(now *Entry) {
		now.Pinning, now.Sticky = false, !refused
		l.setEntry(*now)
	})
	return nil
}

// changeIfPinning calls f with the current entry of e's address, holding l.mu. It does nothing and reports
// false if the pod has released the address, or the entry is no longer Pinning.
func (l *Lessee) changeIfPinning(e *Entry, f func(now *Entry)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.entries[e.Addr]
	if now.Owner != e.Owner || now.State != Assigned || !now.Pinning {
		return false
	}
	f(&now)
	return true
}
