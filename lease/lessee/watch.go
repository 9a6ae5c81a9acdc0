package lessee

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Observe stores the state of a block that a watch has reported. It makes no
// request; [Lessee.Tidy] acts on the new state.
func (l *Lessee) Observe(b lease.Block) error {
	if err := b.Validate(); err != nil {
		return err
	}
	l.blocks.observe(b)
	return nil
}

// Missing handles a watch event which says that a block is gone, or that this node no longer leases in it. A
// watch may lag, so Missing reads the block from the cluster. If the journal has addresses whose lease has
// ended there, for example because the block was deleted by hand, Missing leases them again.
func (l *Lessee) Missing(ctx context.Context, prefix netip.Prefix) error {
	before, _ := l.blocks.cached(prefix)
	b, err := l.blocks.read(ctx, prefix)
	if err != nil {
		return err
	}
	lost := before.LeasedTo(l.node.UID) &^ b.LeasedTo(l.node.UID)
	if l.Ready() != nil {
		return nil
	}
	// Another call may have read the block first, so that the cache does not show the loss.
	_, err = l.restoreLeasesInBlock(ctx, prefix, func(e *Entry) bool {
		usedWithoutLease := e.State == Assigned && !e.Moved && b.Vacant().Has(lease.Offset(e.Addr))
		return lost.Has(lease.Offset(e.Addr)) || usedWithoutLease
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
	for b := range l.cache.leasedBlocks() {
		in = append(in, b.Prefix())
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	return in
}

// Latest returns the most recently changed block among the cached blocks in which this node leases addresses.
func (l *Lessee) Latest() (latest lease.Block, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for b := range l.cache.leasedBlocks() {
		if lease.Newer(b.Version, latest.Version) {
			latest, ok = b.Clone(), true
		}
	}
	return latest, ok
}
