package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Free returns the addresses that this node leases and that are neither pinned nor in the journal.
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
			l.journal.set(Entry{Addr: addr, State: Yielding, Since: l.now()})
		}
	}
	l.mu.Unlock()
	if err := l.journal.flush(); err != nil {
		return err
	}
	return l.finishYields(ctx)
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
	// The journal is on disk before a lease ends: after a crash, only the journal shows
	// that an update may be under way.
	errs := []error{l.journal.flush()}
	if errs[0] != nil {
		return errs[0]
	}
	for _, prefix := range blocksOf(l.Where(func(e *Entry) bool { return e.State == Yielding })) {
		isYielding := func(e *Entry) bool { return e.State == Yielding && BlockOf(e.Addr) == prefix }
		var give Set
		err := l.blocks.update(ctx, prefix, func(b *Block) error {
			give = entryAddrSet(l.Where(isYielding))
			b.Yield(l.node.UID, give)
			return nil
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("yield in %s: %w", Name(prefix), err))
			continue
		}
		l.mu.Lock()
		for addr, e := range l.journal.entries {
			if isYielding(&e) && give.Has(Offset(addr)) {
				l.stock.forget(addr)
			}
		}
		l.mu.Unlock()
	}
	return errors.Join(append(errs, l.journal.flush())...)
}
