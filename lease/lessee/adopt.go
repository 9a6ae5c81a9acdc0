package lessee

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Adoptable reports whether [Lessee.Adopt] can pin the address to the name of its pod: the address is
// assigned, not pinned yet, and not a virtual machine's. An address whose pool is unknown is not adoptable,
// and is released with its pod.
func (e *Entry) Adoptable() bool {
	return e.State == Assigned && !e.Sticky && !e.Traits().HasOwnName && e.PoolKnown()
}

// Adopt pins a pod's addresses to the pod's name, so that the next pod with that name gets them. Call it when
// a StatefulSet has become the owner of a pod that already has addresses. The addresses stay assigned to the
// pod throughout, and no ADD waits for Adopt. Afterwards the caller writes the pod's SpiderEndpoint, in which
// these addresses replace those of an earlier pod of the name.
//
// Adopt skips an address that is not leased to this node, or is pinned to someone else. The caller retries
// after an error. If the pod ends before the retry, the next pod with that name or [Lessee.Tidy] finishes the
// work, as for any interrupted pinning.
func (l *Lessee) Adopt(ctx context.Context, podUID string) error {
	if !l.isStarted() {
		return ErrNotStarted
	}
	// One step records for all addresses that their pins may exist from now on.
	var before []Entry
	l.mu.Lock()
	for _, e := range l.journal.entries {
		if e.Owner.PodUID != podUID || !e.Adoptable() || !l.cache.isLeased(e.Addr) {
			continue
		}
		before = append(before, e)
		if !e.Pinning {
			e.Pinning = true
			l.journal.set(e)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(before, compareByAddr)
	if err := l.journal.flush(); err != nil {
		return err
	}
	var errs []error
	for _, e := range before {
		errs = append(errs, l.pinAdoptedAddress(ctx, &e))
	}
	return errors.Join(append(errs, l.journal.flush())...)
}

// pinAdoptedAddress pins a running pod's address to the pod's name, after a StatefulSet has adopted the pod. e is
// the address's journal entry from before its field Pinning was set.
func (l *Lessee) pinAdoptedAddress(ctx context.Context, e *Entry) error {
	id := e.Identity()
	done, err := l.identities.lockAdoption(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	if !l.changeEntryIfStillPinning(e, func(*Entry) {}) {
		return nil
	}
	if e.Pinning {
		// An earlier attempt to write the pin may have succeeded, and the cached block may not show that yet.
		if _, err := l.blocks.read(ctx, lease.BlockOf(e.Addr)); err != nil {
			return err
		}
	}
	if _, err = l.removePinOfOwnPod(ctx, e); err == nil {
		err = l.blocks.update(ctx, lease.BlockOf(e.Addr), func(b *lease.Block) error { return b.Pin(l.node.UID, e.Addr, id) })
	}
	refused := errors.Is(err, lease.ErrNotLeased) || errors.Is(err, lease.ErrNotPinned) || id.Validate() != nil
	if err != nil && !refused {
		return fmt.Errorf("pin %s, which its pod has already, for %s: %w", e.Addr, id, err)
	}
	l.changeEntryIfStillPinning(e, func(now *Entry) {
		now.Pinning, now.Sticky = false, !refused
		l.journal.set(*now)
	})
	return nil
}

// changeEntryIfStillPinning calls f with the current entry of e's address, holding l.mu. It does nothing and
// reports false if the pod has released the address, or the entry is no longer Pinning.
func (l *Lessee) changeEntryIfStillPinning(e *Entry, f func(current *Entry)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	current := l.journal.entries[e.Addr]
	if current.Owner != e.Owner || current.State != Assigned || !current.Pinning {
		return false
	}
	f(&current)
	return true
}
