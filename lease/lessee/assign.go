package lessee

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// newJournalEntry returns the journal entry of an address that this round assigns.
func (r *Round) newJournalEntry(addr netip.Addr, phase Phase, since time.Time, detail json.RawMessage) Entry {
	return Entry{
		Addr: addr, Phase: phase, State: phase.state(), Since: since,
		Owner: r.Owner, Container: r.Container, Namespace: r.Namespace, Pod: r.Pod,
		Kind: r.Kind, Bearer: r.Bearer, EndsWith: r.EndsWith, Network: r.Network, Sticky: r.Sticky, Detail: detail,
		Pinning: r.pinning, Ahead: r.ahead, Netns: withNetns(nil, r.Container, r.Netns),
		OwnerKind: r.OwnerKind, OwnerName: r.OwnerName,
	}
}

// assignAddrs records the entries' addresses as assigned to the request's pod and interface, and writes the
// journal to disk. It reads the current sandboxes of each address from the journal again, because a DEL may
// have come since the entries were looked up.
func (l *Lessee) assignAddrs(r *Round, entries []Entry) ([]Entry, error) {
	l.mu.Lock()
	for i, e := range entries {
		a := r.newJournalEntry(e.Addr, phaseWithSandbox(r.Container), l.now(), e.Detail)
		old, ok := l.journal.entries[e.Addr]
		a.Origin, a.Ended = r.originOf(&e), old.Ended
		if r.IsEarly() {
			a.Network = old.Network // The ADD compares this network with its own.
		} else {
			a.Together = len(entries)
		}
		switch {
		case old.State == Cooling:
			a.Ended = old.Began // The sandbox that released the address may still have it.
		case old.State == Retained:
			a.Ended = old.Since
		case old.State != Assigned:
		case old.Owner == r.Owner:
			a.Since, a.Sticky, a.Pinning, a.Earlier = old.Since, old.Sticky, old.Pinning, old.Earlier
			a.Others = old.sandboxesExcept(a.Container)
			a.Netns = withNetns(old.netnsOf(a.Sandboxes()), r.Container, r.Netns)
		default:
			// An earlier pod of the identity was deleted by force, and its sandbox may live on.
			a.Others = slices.DeleteFunc(old.sandboxesExcept(a.Container), func(c string) bool { return old.Netns[c] == "" })
			a.Netns, a.Earlier = withNetns(old.netnsOf(a.Others), r.Container, r.Netns), old.usesBeside(a.Container)
		}
		if !r.IsEarly() && !slices.Contains(old.Sandboxes(), r.Container) {
			a.Detail = r.renewed(e.Addr, e.Detail)
		}
		placedAhead := a.Ahead || old.Ahead
		a.Ahead = a.Prepared() && placedAhead
		entries[i] = a
		if !ok || !sameEntry(&old, &a) {
			l.journal.set(a)
		}
	}
	if !r.IsEarly() && r.Sticky {
		for _, e := range l.journal.entries {
			if e.Owner == r.Owner && e.Prepared() {
				l.takeBackPreparedAddr(e) // The ADD has not asked for it.
			}
		}
	}
	l.mu.Unlock()
	slices.SortFunc(entries, compareByAddr)
	return entries, l.journal.flush()
}

func sameEntry(x, y *Entry) bool {
	return x.Phase == y.Phase && x.Owner == y.Owner && x.Container == y.Container &&
		slices.Equal(x.Others, y.Others) && maps.Equal(x.Netns, y.Netns) &&
		x.Sticky == y.Sticky && x.Moved == y.Moved && x.Together == y.Together
}
