package lease

import (
	"context"
	"net/netip"
	"slices"
	"strings"
)

// cachedBlock is the latest state of a block that the node has seen.
type cachedBlock struct {
	block Block
	// trusted is false after an update of the block has failed: the next update
	// starts with a read.
	trusted bool
	// leased is set if this node has ever leased in the block. Its version is then
	// kept after the end of the lease, because a watch that lags may still report
	// the lease, and only a later version shows that the report is old.
	leased bool
}

// Newer reports whether version x of an object is later than y. Versions of one
// object are decimal numbers that grow: Kubernetes promises it since 1.35 (KEP-5504),
// and etcd and kine did it before. The empty version, of an object
// that does not exist yet, is earlier than all others.
func Newer(x, y string) bool {
	if len(x) != len(y) {
		return len(x) > len(y)
	}
	return strings.Compare(x, y) > 0
}

// cacheBlock stores a block's state, unless a later one is known already, such as
// that of this node's last write.
func (l *Lessee) cacheBlock(b Block) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, ok := l.blocks[b.prefix]
	if ok && !Newer(b.Version, v.block.Version) && (v.trusted || b.Version != v.block.Version) {
		return
	}
	l.blocks[b.prefix] = cachedBlock{block: b, trusted: true, leased: v.leased || b.LeasedTo(l.node.UID) != 0}
	if ok && b.LeasedTo(l.node.UID) != 0 && b.Claimable()&^v.block.Claimable() != 0 {
		l.notifyFreed()
	}
}

// cacheMissing drops a block that a read did not find, unless this node has seen
// another version since the start of the read.
func (l *Lessee) cacheMissing(prefix netip.Prefix, before string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.blocks[prefix].block.Version == before {
		l.uncache(prefix)
	}
}

// uncache drops the state of a block. If this node has ever leased in the block, it
// keeps the version, so that older states are still ignored. The caller holds l.mu.
func (l *Lessee) uncache(prefix netip.Prefix) {
	v := l.blocks[prefix]
	if !v.leased {
		delete(l.blocks, prefix)
		return
	}
	l.blocks[prefix] = cachedBlock{block: Block{prefix: prefix, Version: v.block.Version}, trusted: true, leased: true}
}

// distrust makes the next update of a block start with a read.
func (l *Lessee) distrust(prefix netip.Prefix) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v, ok := l.blocks[prefix]; ok {
		v.trusted = false
		l.blocks[prefix] = v
	}
}

// Observe stores the state of a block that a watch has reported. It makes no
// request; [Lessee.Tidy] acts on the new state.
func (l *Lessee) Observe(b Block) error {
	if err := b.Validate(); err != nil {
		return err
	}
	if l.sinceStart(b) {
		l.cacheBlock(b)
	}
	return nil
}

// sinceStart reports whether a block's state is later than the read of this node's
// leases. A watch that lags may begin before that read, and report a lease that had
// ended by then, in a block that the read did not find.
func (l *Lessee) sinceStart(b Block) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Newer(b.Version, l.startedAt)
}

// Missing handles the report of a watch that a block is gone, or that this node no
// longer leases in it. A watch may lag, so the report is no evidence: Missing reads
// the block from the cluster. If the journal has addresses whose lease has ended there,
// Missing leases them again: the block was deleted by hand, for example.
func (l *Lessee) Missing(ctx context.Context, prefix netip.Prefix) error {
	l.mu.Lock()
	before := l.blocks[prefix].block
	l.mu.Unlock()
	b, err := l.read(ctx, prefix)
	if err != nil {
		return err
	}
	lost := before.LeasedTo(l.node.UID) &^ b.LeasedTo(l.node.UID)
	if l.Ready() != nil {
		return nil
	}
	// Another call may have read the block first, so that the cache does not show the loss.
	_, err = l.reclaim(ctx, prefix, func(e *Entry) bool {
		return lost.Has(Offset(e.Addr)) || e.State == Assigned && !e.Moved && b.Claimable().Has(Offset(e.Addr))
	})
	return err
}

// Leasing returns the blocks in which this node leases by the latest states that it
// has seen, in order. If a synced watch does not have one of them, call
// [Lessee.Missing] for it: the lease may have ended before the watch restarted.
func (l *Lessee) Leasing() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	var in []netip.Prefix
	for prefix, v := range l.blocks {
		if v.block.LeasedTo(l.node.UID) != 0 {
			in = append(in, prefix)
		}
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	return in
}

// Latest returns the block with the latest version, of the ones in which this node leases.
func (l *Lessee) Latest() (latest Block, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range l.blocks {
		if v.block.LeasedTo(l.node.UID) != 0 && Newer(v.block.Version, latest.Version) {
			latest, ok = v.block.Clone(), true
		}
	}
	return latest, ok
}

// leased reports whether the node leases addr by the cached block. The caller holds
// l.mu.
func (l *Lessee) leased(addr netip.Addr) bool {
	v, ok := l.blocks[BlockOf(addr)]
	return ok && v.block.LeasedTo(l.node.UID).Has(Offset(addr))
}

// pinned returns the pin of addr by the cached block. The caller holds l.mu.
func (l *Lessee) pinned(addr netip.Addr) (Pin, bool) {
	v, ok := l.blocks[BlockOf(addr)]
	if !ok {
		return Pin{}, false
	}
	return v.block.PinAt(addr)
}

// freeAddrs yields the addresses that may be assigned: leased, not pinned, without a
// journal entry, and not busy. The caller holds l.mu.
func (l *Lessee) freeAddrs() func(yield func(netip.Addr) bool) {
	return func(yield func(netip.Addr) bool) {
		for _, v := range l.blocks {
			free := v.block.LeasedTo(l.node.UID) &^ v.block.Pinned()
			for o := range free.Offsets() {
				addr := v.block.Addr(o)
				if _, taken := l.entries[addr]; taken || l.busy[addr] {
					continue
				}
				if !yield(addr) {
					return
				}
			}
		}
	}
}
