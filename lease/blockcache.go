package lease

import (
	"context"
	"net/netip"
	"slices"
	"strings"
)

// cachedBlock is the latest state of a block that this node has seen.
type cachedBlock struct {
	block Block
	// trusted is false after an update of the block has failed. The next update then starts with a read.
	trusted bool
	// everLeased is set if this node has ever leased an address of the block. The block's version then stays
	// cached after the lease ends, because a lagging watch may still report the lease, and only a later
	// version shows that the report is stale.
	everLeased bool
}

// Newer reports whether resourceVersion x of an object is later than y. The versions of one object are
// growing decimal numbers: Kubernetes promises that since 1.35 (KEP-5504), and etcd and kine behaved so
// before. The empty version stands for an object that does not exist yet, and is earlier than all others.
func Newer(x, y string) bool {
	if len(x) != len(y) {
		return len(x) > len(y)
	}
	return strings.Compare(x, y) > 0
}

// cacheBlock stores a block's state, unless a later state is already cached, such as the result of this
// node's last write.
func (l *Lessee) cacheBlock(b Block) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, ok := l.blocks[b.prefix]
	needsRefresh := !v.trusted && b.Version == v.block.Version
	if ok && !Newer(b.Version, v.block.Version) && !needsRefresh {
		return
	}
	l.blocks[b.prefix] = cachedBlock{block: b, trusted: true, everLeased: v.everLeased || b.LeasedTo(l.node.UID) != 0}
	if ok && b.LeasedTo(l.node.UID) != 0 && b.Claimable()&^v.block.Claimable() != 0 {
		l.notifyFreed()
	}
}

// uncacheMissingBlock removes a block from the cache after the API server has answered "not found". before is
// the version that was cached when that read began. If the cached version has changed since, the block stays.
func (l *Lessee) uncacheMissingBlock(prefix netip.Prefix, before string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.blocks[prefix].block.Version == before {
		l.uncacheBlock(prefix)
	}
}

// uncacheBlock drops the state of a block. If this node has ever leased in the block, it
// keeps the version, so that older states are still ignored. The caller holds l.mu.
func (l *Lessee) uncacheBlock(prefix netip.Prefix) {
	v := l.blocks[prefix]
	if !v.everLeased {
		delete(l.blocks, prefix)
		return
	}
	l.blocks[prefix] = cachedBlock{block: Block{prefix: prefix, Version: v.block.Version}, trusted: true, everLeased: true}
}

// markCacheStale makes the next update of a block start with a read.
func (l *Lessee) markCacheStale(prefix netip.Prefix) {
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
	if l.isNewerThanInitialList(b) {
		l.cacheBlock(b)
	}
	return nil
}

// isNewerThanInitialList reports whether b is newer than the list of this node's leases that [Lessee.Start]
// received. A lagging watch may report a lease that had already ended when that list was read. The cache
// cannot detect this, because the list did not contain that block.
func (l *Lessee) isNewerThanInitialList(b Block) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Newer(b.Version, l.startVersion)
}

// Missing handles a watch event which says that a block is gone, or that this node no longer leases in it. A
// watch may lag, so Missing reads the block from the cluster. If the journal has addresses whose lease has
// ended there, for example because the block was deleted by hand, Missing leases them again.
func (l *Lessee) Missing(ctx context.Context, prefix netip.Prefix) error {
	l.mu.Lock()
	before := l.blocks[prefix].block
	l.mu.Unlock()
	b, err := l.readBlock(ctx, prefix)
	if err != nil {
		return err
	}
	lost := before.LeasedTo(l.node.UID) &^ b.LeasedTo(l.node.UID)
	if l.Ready() != nil {
		return nil
	}
	// Another call may have read the block first, so that the cache does not show the loss.
	_, err = l.restoreLeasesInBlock(ctx, prefix, func(e *Entry) bool {
		usedWithoutLease := e.State == Assigned && !e.Moved && b.Claimable().Has(Offset(e.Addr))
		return lost.Has(Offset(e.Addr)) || usedWithoutLease
	})
	return err
}

// Leasing returns the sorted prefixes of the cached blocks in which this node leases addresses. If a watch
// has finished its initial list and lacks one of these blocks, call [Lessee.Missing] for the block: the lease
// may have ended before the watch restarted.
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

// Latest returns the most recently changed block among the cached blocks in which this node leases addresses.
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

// isLeasedToThisNode reports whether this node leases addr, according to the cached block. The caller holds l.mu.
func (l *Lessee) isLeasedToThisNode(addr netip.Addr) bool {
	v, ok := l.blocks[BlockOf(addr)]
	return ok && v.block.LeasedTo(l.node.UID).Has(Offset(addr))
}

// cachedPin returns the pin of addr in the cached block. The caller holds l.mu.
func (l *Lessee) cachedPin(addr netip.Addr) (Pin, bool) {
	v, ok := l.blocks[BlockOf(addr)]
	if !ok {
		return Pin{}, false
	}
	return v.block.PinAt(addr)
}

// freeAddrs iterates over the addresses that may be assigned: they are leased to this node, not pinned, not
// in the journal, and not reserved by another call (l.busy). The caller holds l.mu.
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
