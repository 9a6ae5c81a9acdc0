package lessee

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// After the loss of a journal, pods and endpoints show most addresses in use. A caller that can look into the node's
// sandboxes settles the rest.

const (
	// searchLead is how long before the end of its cool-down an address is searched for.
	searchLead = 15 * time.Second
	// searchPause is how long an address that was found cools down further.
	searchPause = time.Minute
)

// Search lets the cool-down of [Entry].Unsearched addresses end if no sandbox has them. find returns those of the given
// addresses that a sandbox has. It is called only if such a cool-down is about to end.
func (l *Lessee) Search(ctx context.Context, find func(context.Context, []netip.Addr) ([]netip.Addr, error)) error {
	due := l.Where(func(e *Entry) bool { return e.Unsearched && l.FreeAt(e).Sub(l.now()) <= searchLead })
	if !l.searches || len(due) == 0 {
		return nil
	}
	var addrs []netip.Addr
	for _, e := range due {
		addrs = append(addrs, e.Addr)
	}
	found, err := find(ctx, addrs)
	if err != nil {
		return fmt.Errorf("%d addresses stay in quarantine after the loss of the journal: %w", len(addrs), err)
	}
	l.mu.Lock()
	for _, addr := range addrs {
		if e := l.journal.entries[addr]; e.Unsearched {
			if e.Unsearched = slices.Contains(found, addr); e.Unsearched {
				l.startCoolDown(&e, searchPause)
			}
			l.journal.set(e)
		}
	}
	l.mu.Unlock()
	l.journal.flushOrPostpone()
	return nil
}

// setAsideIfUnfit drops the pool of an address that has an unknown sandbox and is unfit for its interface. No DEL ends such
// an entry, so it would answer every later ADD. It still keeps its address from other pods. The caller holds l.mu.
func (l *Lessee) setAsideIfUnfit(e Entry, unfit []netip.Addr) Entry {
	if e.Phase == PhaseSandboxUnknown && e.PoolKnown() && slices.Contains(unfit, e.Addr) {
		e.Detail = nil
		l.journal.set(e)
	}
	return e
}

// Unassign corrects a rebuilt journal: the caller has seen that the pod of a pinned address runs without it. The address is
// then retained. Nothing changes if an ADD has asked for the address since the caller read the entry.
func (l *Lessee) Unassign(assumed Entry) error {
	l.mu.Lock()
	if e := l.journal.entries[assumed.Addr]; e.Sticky && e.SandboxUnknown() && sameEntry(&e, &assumed) && !l.stock.isReserved(e.Addr) {
		e.Enter(PhaseRetainedUnconfirmed)
		e.Since, e.Owner.PodUID, e.Container, e.Others = l.now(), "", "", nil
		l.journal.set(e)
	}
	l.mu.Unlock()
	return l.journal.flush()
}
