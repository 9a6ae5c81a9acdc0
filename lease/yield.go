package lease

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// Free returns the addresses that this node leases and that are neither pinned nor in the journal.
func (l *Lessee) Free() []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	var free []netip.Addr
	for addr := range l.freeAddrs() {
		free = append(free, addr)
	}
	return free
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
	for addr := range l.freeAddrs() {
		if want[addr] {
			l.setJournalEntry(Entry{Addr: addr, State: Yielding, Since: l.now()})
		}
	}
	l.mu.Unlock()
	if err := l.flushJournal(); err != nil {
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
	errs := []error{l.flushJournal()}
	if errs[0] != nil {
		return errs[0]
	}
	for _, prefix := range l.blocksWithYieldingAddrs() {
		var give Set
		err := l.updateBlock(ctx, prefix, func(b *Block) error {
			give = l.yieldingAddrs(prefix)
			b.Yield(l.node.UID, give)
			return nil
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("yield in %s: %w", Name(prefix), err))
			continue
		}
		l.dropYieldedEntries(prefix, give)
	}
	return errors.Join(append(errs, l.flushJournal())...)
}

// blocksWithYieldingAddrs returns the blocks that have Yielding addresses, in order.
func (l *Lessee) blocksWithYieldingAddrs() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	in := map[netip.Prefix]bool{}
	for addr, e := range l.entries {
		if e.State == Yielding {
			in[BlockOf(addr)] = true
		}
	}
	return slices.SortedFunc(maps.Keys(in), netip.Prefix.Compare)
}

// yieldingAddrs returns the Yielding addresses of a block.
func (l *Lessee) yieldingAddrs(prefix netip.Prefix) Set {
	l.mu.Lock()
	defer l.mu.Unlock()
	var give Set
	for addr, e := range l.entries {
		if e.State == Yielding && BlockOf(addr) == prefix {
			give |= singleOffset(Offset(addr))
		}
	}
	return give
}

// dropYieldedEntries drops the journal entries of addresses whose lease this node has ended.
func (l *Lessee) dropYieldedEntries(prefix netip.Prefix, yielded Set) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, e := range l.entries {
		if e.State == Yielding && BlockOf(addr) == prefix && yielded.Has(Offset(addr)) {
			l.dropJournalEntry(addr)
			delete(l.freedAt, addr)
		}
	}
}
