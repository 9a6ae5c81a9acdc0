package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Free returns the addresses that this node leases, and that any of its pods can get without a request.
func (l *Lessee) Free() []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(l.stock.free())
}

// Yield ends this node's leases of free addresses. It ignores addresses that are not
// free. If the outcome of an update stays unknown, its addresses stay Yielding in the
// journal until [Lessee.Tidy] has settled it.
func (l *Lessee) Yield(ctx context.Context, addrs []netip.Addr) error {
	l.mu.Lock()
	want := map[netip.Addr]bool{}
	for _, addr := range addrs {
		want[addr] = true
	}
	for addr := range l.stock.free() {
		if want[addr] {
			l.journal.set(Entry{Addr: addr, Phase: PhaseYielding, State: Yielding, Since: l.now()})
		}
	}
	l.mu.Unlock()
	return l.finishYields(ctx)
}

// yieldAddrsForOthers begins to end the leases of unused addresses that are meant for a pod which may start on any
// node: they are pinned to a single pod ([lease.KindPod]), named, or remembered. It only sets their state to Yielding.
func (l *Lessee) yieldAddrsForOthers() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for b := range l.cache.leasedBlocks() {
		for o := range (b.Yieldable(l.node.UID) & (b.Pinned() | b.Named() | b.Remembered())).Offsets() {
			if addr := b.Addr(o); l.stock.isUnused(addr) {
				l.journal.set(Entry{Addr: addr, Phase: PhaseYielding, State: Yielding, Since: l.now()})
			}
		}
	}
}

// finishYields ends the leases of all Yielding addresses. Only one call runs at a time. Otherwise one call
// could end a lease, the node could lease and assign the address again, and a slower call could then end the
// new lease.
func (l *Lessee) finishYields(ctx context.Context) error {
	select {
	case l.yieldLock <- struct{}{}:
		defer func() { <-l.yieldLock }()
	case <-ctx.Done():
		return fmt.Errorf("an earlier yield is still under way: %w", ctx.Err())
	}
	due := l.Where(func(e *Entry) bool { return e.State == Yielding })
	var errs []error
	if l.journal.flush() != nil {
		due = slices.DeleteFunc(due, func(e Entry) bool {
			may, err := l.mayYieldUnrecorded(ctx, e.Addr)
			errs = append(errs, err)
			return !may
		})
	}
	for _, prefix := range blocksOf(due) {
		isYielding := func(e *Entry) bool {
			_, isDue := slices.BinarySearchFunc(due, *e, compareByAddr)
			return e.State == Yielding && lease.BlockOf(e.Addr) == prefix && isDue
		}
		var give lease.Set
		err := l.blocks.update(ctx, prefix, func(b *lease.Block) error {
			give = entryAddrSet(l.Where(isYielding))
			b.Yield(l.node.UID, give)
			return nil
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("yield in %s: %w", lease.Name(prefix), err))
			continue
		}
		l.mu.Lock()
		for addr, e := range l.journal.entries {
			if isYielding(&e) && give.Has(lease.Offset(addr)) {
				l.stock.forget(addr)
			}
		}
		l.mu.Unlock()
	}
	l.journal.flushOrPostpone()
	return errors.Join(errs...)
}

// mayYieldUnrecorded reports whether a lease may end although the disk does not say so. After a crash, the next lessee
// answers a pod from its earlier entry before it knows the node's leases. So each pod that the disk may name has to have
// ended. That lessee gives the address to no other pod while the update is under way ([Lessee.Trust]).
func (l *Lessee) mayYieldUnrecorded(ctx context.Context, addr netip.Addr) (bool, error) {
	for _, u := range l.journal.earlierUses(addr) {
		if !u.endsWithPod || l.lives != nil && l.lives(&Entry{Namespace: u.namespace, Pod: u.pod, Owner: Owner{PodUID: u.podUID}}) {
			return false, nil
		}
		switch at, err := l.cluster.PodAt(ctx, u.namespace, u.pod); {
		case errors.Is(err, lease.ErrNotFound):
		case err != nil:
			return false, fmt.Errorf("look %s/%s up, which had %s: %w", u.namespace, u.pod, addr, err)
		case at.UID == u.podUID && !at.Finished:
			return false, nil
		}
	}
	return true, nil
}
