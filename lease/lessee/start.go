package lessee

import (
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Leases is the result of one quorum read of all blocks in which a node leases addresses.
type Leases struct {
	Blocks []lease.Block
	// Version is the resourceVersion of the whole list. The lessee ignores a watch event for a block unless
	// the event's resourceVersion is newer.
	Version string
}

// Start makes the lessee ready for new assignments. leases must be this node's leases, from a read that began
// after the journal was opened.
//
// If the journal was lost, every leased address counts as taken. inUse are the entries of the addresses that
// are known to be in use, and all other addresses are quarantined for the given duration. An entry without
// a lease is dropped, unless it is marked as [Entry.Moved].
func (l *Lessee) Start(leases Leases, lost bool, inUse []Entry, quarantine time.Duration) error {
	for _, b := range leases.Blocks {
		if err := l.Observe(b); err != nil {
			return err
		}
	}
	if lost {
		if err := l.rebuildJournal(inUse, quarantine); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.started, l.cache.listVersion = true, leases.Version
	for addr, e := range l.journal.entries {
		awaitsAdd := e.State == Retained || e.Prepared()
		if awaitsAdd && !l.cache.isLeased(addr) {
			l.journal.drop(addr) // The lease may return to this node later without the pin.
		}
	}
	return nil
}

// rebuildJournal replaces a lost journal by the addresses known to be in use, and by those that are pinned to
// identities, so that a restore of etcd finds the journal whole. It quarantines all others that only the
// journal keeps from being assigned or yielded. The pin of a pod that waits for an address does not say that it is unused.
func (l *Lessee) rebuildJournal(inUse []Entry, quarantine time.Duration) error {
	l.mu.Lock()
	// An earlier start that did not finish may have journaled other addresses for the same interfaces. Only
	// the addresses in inUse keep their Detail.
	for _, e := range l.journal.entries {
		if e.SandboxUnknown() {
			e.Detail = nil
			l.journal.set(e)
		}
	}
	for _, e := range inUse {
		if l.cache.isLeased(e.Addr) || e.Moved {
			l.journal.set(e)
		}
	}
	for b := range l.cache.leasedBlocks() {
		for _, p := range b.Pins {
			if l.lacksEntryForPin(p) {
				l.journal.set(l.retainedEntry(p.Addr, p.Identity))
			}
		}
		for offset := range b.Yieldable(l.node.UID).Offsets() {
			e := Entry{Addr: b.Addr(offset), Unsearched: l.searches}
			if _, known := l.journal.entries[e.Addr]; !known {
				l.startCoolDown(&e, quarantine)
				l.journal.set(e)
			}
		}
	}
	l.mu.Unlock()
	return l.journal.flush()
}
