package lessee

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The journal answers for an interface that has or had addresses on this node, and needs no request for that.

// Recall returns the addresses that the journal has for the request's pod and interface, and durably assigns
// them to the request's sandbox. It never asks the cluster, so it works while the API server is unreachable
// and before [Lessee.Start], and also answers a pod that was deleted by force.
//
// unfit lists those of the interface's addresses that do not suit its network any more.
//
// Recall returns nil if the journal may not have exactly the addresses of the owner. [Lessee.Begin] a round then.
// The cases are:
//   - the sandbox of an address is unknown ([Entry.SandboxUnknown]);
//   - an early round has assigned an address, by the pools known at that time;
//   - the address of one family is still being pinned;
//   - the lease of an address is gone, or has returned after an ADD replaced the address;
//   - a retained address is unfit.
//
// An unfit address of an unknown sandbox is no longer the interface's own in that round either.
func (l *Lessee) Recall(ctx context.Context, request Request, unfit []netip.Addr) ([]Entry, error) {
	r := Round{Request: request}
	if r.Owner.PodUID == "" {
		return nil, nil
	}
	l.fillIdentityFromJournal(&r.Request)
	done, err := l.identities.lock(ctx, r.Identity())
	if err != nil {
		return nil, err
	}
	defer done()
	got := l.reserveAllJournaledAddrs(r.Owner, unfit)
	defer l.stock.unreserveAll(got)
	if len(got) == 0 {
		return nil, nil
	}
	r.Sticky, r.EndsWith = got[0].Sticky, got[0].EndsWith
	r.OwnerKind, r.OwnerName = got[0].OwnerKind, got[0].OwnerName
	if slices.ContainsFunc(got, func(e Entry) bool { return e.Phase == PhaseAdoptionInterrupted }) {
		r.Sticky, r.pinning = false, true // The next Adopt finishes the work.
	}
	return l.assignAddrs(&r, got)
}

// fillIdentityFromJournal completes a request that names only a pod. If the journal shows that the pod
// belongs to an object such as a virtual machine, the request gets that object's kind and name.
func (l *Lessee) fillIdentityFromJournal(r *Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		if e.Owner == r.Owner && e.Traits().HasOwnName {
			r.Pod, r.Kind, r.Bearer = e.Pod, e.Kind, e.Bearer
			return
		}
	}
}

// reserveAllJournaledAddrs reserves and returns the addresses that the journal has for the request's pod and
// interface. It returns nil unless the journal is certain to have all of them, and no others.
func (l *Lessee) reserveAllJournaledAddrs(owner Owner, unfit []netip.Addr) (got []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		if e.Owner == owner {
			got = append(got, l.setAsideIfUnfit(e, unfit))
		}
	}
	for i, e := range got {
		mayRecall := e.State == Retained && !slices.Contains(unfit, e.Addr) || e.Answered() || e.Phase == PhaseAdoptionInterrupted
		isSecond := slices.ContainsFunc(got[:i], func(other Entry) bool { return other.Addr.Is6() == e.Addr.Is6() })
		if !mayRecall || isSecond || l.hasLeaseMoved(&e) {
			return nil
		}
	}
	if slices.ContainsFunc(got, func(e Entry) bool { return e.Together > len(got) }) {
		return nil
	}
	for _, e := range got {
		l.stock.reserve(e.Addr)
	}
	return got
}

// reserveOwnedAddrs returns the addresses that the journal has for the request's pod and interface, and the pools
// of each IP family that still lacks an address. It reserves the addresses, so that neither a late DEL nor
// the end of a cool-down frees them meanwhile. No read from the cluster is needed for a known pod UID: a pin
// was confirmed before its entry was written, and a cooling address last belonged to this pod.
//
// withCopies also admits an address that the pod may never have had ([Entry.mayBeCopy]). A kept address goes before it.
func (l *Lessee) reserveOwnedAddrs(r *Round, families [][]Pool, withCopies bool) (got []Entry, missing [][]Pool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, pools := range families {
		e, ok := l.bestEntryForRequest(r, pools, withCopies)
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(e.Addr) })
		if ok && i >= 0 && e.isRebuiltWithoutPool() {
			e.Detail = pools[i].Detail(e.Addr)
		}
		if ok {
			l.stock.reserve(e.Addr)
			got = append(got, e)
		} else {
			missing = append(missing, pools)
		}
	}
	return got, missing
}

// bestEntryForRequest returns the journal entry of the request's pod and interface in the IP family of pools. It
// prefers an address in use to an address that an earlier sandbox released and that is cooling down. If the
// pools have changed, several addresses may be cooling down, and the latest wins. The caller holds l.mu.
func (l *Lessee) bestEntryForRequest(r *Round, pools []Pool, withCopies bool) (best Entry, ok bool) {
	for _, e := range l.journal.entries {
		if !l.canEntryAnswerRequest(&e, r, pools) || e.mayBeCopy() && !withCopies {
			continue
		}
		isNewerInSameState := e.State == best.State && lease.LatestFirst(e.asRecord(), best.asRecord()) < 0
		better := reuseRankOfEntry(&e) < reuseRankOfEntry(&best) || isNewerInSameState
		if better || !ok {
			best, ok = e, true
		}
	}
	return best, ok
}

// canEntryAnswerRequest reports whether a journal entry belongs to the request's pod and interface, and may
// answer the request for the IP family of pools.
func (l *Lessee) canEntryAnswerRequest(e *Entry, r *Round, pools []Pool) bool {
	preparedAgain := e.Prepared() && !e.Ahead
	keptForIdentity := preparedAgain || e.State == Retained
	switch {
	case e.Owner != r.Owner || !isFamilyOfPools(pools, e.Addr):
		return false
	case e.Sticky && !e.Identity().Same(r.Identity()):
		return false // The pod's owner has changed, and the address stays with the holder of its pin.
	case l.hasLeaseMoved(e):
		return false // Another node has taken the lease: see [Lessee.Tidy].
	case e.isRebuiltWithoutPool() && !(slices.Contains(r.Chosen, e.Addr) && anyPoolContains(pools, e.Addr)):
		return false // An ADD cannot return an address of an unknown pool, unless the request names the pool.
	case e.State == Cooling:
		_, pinned := l.cache.pinAt(e.Addr) // A cooling address may be pinned after a restore of etcd.
		return !pinned && e.Sticky == r.Sticky && anyPoolContains(pools, e.Addr) && r.allowsAddr(e.Addr)
	case e.Prepared() && r.OnlyChosen && !r.allowsAddr(e.Addr):
		return false
	case keptForIdentity && r.journaled(e.Addr).Match != lease.SamePlace:
		return false // Another address may match better.
	}
	return e.State == Assigned || e.State == Retained
}

// hasLeaseMoved reports whether another node has taken over the lease of an entry's address. The caller holds
// l.mu.
func (l *Lessee) hasLeaseMoved(e *Entry) bool {
	if !l.started {
		return e.Moved
	}
	return !l.cache.isLeased(e.Addr)
}

// reuseRankOfEntry ranks the journal entries of one pod interface by state. An address in use has the lowest rank
// and is preferred.
func reuseRankOfEntry(e *Entry) int {
	return slices.Index([]State{Assigned, Retained, Cooling}, e.State)
}
