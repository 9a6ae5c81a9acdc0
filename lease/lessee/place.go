package lessee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// maxPinningAttempts limits the attempts to change a pin or an endpoint when updates conflict.
const maxPinningAttempts = 4

// ErrPodMoved means that the pod of a request is not on this node, or that its name
// belongs to a pod with another UID.
var ErrPodMoved = errors.New("the pod is not on this node (any more)")

// assignPinnedAddrs assigns addresses to the pod of an identity. The pod gets those that are already pinned for it,
// whichever node leases them, and newly pinned ones in the remaining IP families.
func (l *Lessee) assignPinnedAddrs(ctx context.Context, r *Round, got []Entry, missing [][]Pool) ([]Entry, error) {
	found, left, err := l.takeKeptAddrs(ctx, r, missing)
	if err == nil && len(got)+len(found) == 0 && r.isContentWithOtherFamilies(missing) {
		if found, _, err = l.takeKeptAddrs(ctx, r, bothFamilies()); len(found) > 0 {
			left = nil
		}
	}
	copies, left := l.reserveOwnedAddrs(r, left, true)
	found = append(found, copies...)
	if err == nil && r.IsEarly() && len(left) > 0 {
		if r.ahead = len(found) == 0 && l.mayPlaceAhead(r); !r.ahead {
			l.stock.unreserveAll(found)
			if r.Holdings.Endpoint.Version == "" {
				_, _ = l.formersOf(ctx, r) // This only saves the ADD a wait.
			}
			return nil, nil
		}
	}
	// The collector takes an address for given up if a pod runs and its endpoint lacks it.
	if needsEndpoint := len(left) > 0 || r.foundUnlisted; err == nil && needsEndpoint {
		var fresh []Entry
		fresh, err = l.pickAndPinNewAddrs(ctx, r, left, slices.Concat(got, found))
		found = append(found, fresh...)
	}
	if err == nil {
		defer l.stock.unreserveAll(found)
		return l.assignAddrs(r, slices.Concat(got, found))
	}
	l.stock.unreserveAll(found)
	l.Forget(r.Owner.PodUID) // The next round reads the endpoint again.
	if own, ok := r.ownPinMissingFromEndpoint(err); ok {
		r.Kept, r.ahead = slices.Concat([]lease.Candidate{own}, r.Kept), false
		return l.assignPinnedAddrs(ctx, r, got, missing)
	}
	return nil, err
}

// isContentWithOtherFamilies reports whether an interface whose pinned addresses are all in other IP families keeps
// them, and gets no new ones.
func (r *Round) isContentWithOtherFamilies(missing [][]Pool) bool {
	listed := r.Holdings.Endpoint.Of(r.Owner.Interface)
	return !r.OnlyChosen && !slices.ContainsFunc(listed, func(a lease.EndpointAddress) bool { return hasFamilyOf(missing, a.Addr) })
}

// assignOnlyPinnedAddrs serves an interface whose pools cannot be determined any more. It gets the addresses of all IP
// families that are pinned for it, and rather none than lose one of them.
func (l *Lessee) assignOnlyPinnedAddrs(ctx context.Context, r *Round) ([]Entry, error) {
	if err := l.checkMayGoBeyondJournal(r); err != nil {
		return nil, err
	}
	// An address that was pinned in advance is not the pod's until an ADD has asked for it, here or on another node.
	if len(l.Where(func(e *Entry) bool { return e.isUnrequested() && e.Identity() == r.Identity() && !l.hasLeaseMoved(e) })) > 0 {
		return nil, ErrNoPool
	}
	found, left, err := l.takeKeptAddrs(ctx, r, bothFamilies())
	defer l.stock.unreserveAll(found)
	if err == nil {
		err = l.checkNoRequiredAddrIsReplaced(ctx, r, left)
	}
	if err != nil || len(found) == 0 || r.lacksStaticAddr(found) {
		l.Forget(r.Owner.PodUID)
		return nil, cmp.Or(err, ErrNoPool)
	}
	return l.assignAddrs(r, slices.Clone(found))
}

// takeKeptAddrs reserves and returns the first kept address of each IP family that it can get. left has the families
// without one.
func (l *Lessee) takeKeptAddrs(ctx context.Context, r *Round, families [][]Pool) (found []Entry, left [][]Pool, err error) {
	for _, pools := range families {
		e, ok, err := l.takeKeptAddr(ctx, r, pools)
		switch {
		case err != nil:
			return found, nil, err
		case ok:
			found = append(found, e)
		default:
			left = append(left, pools)
		}
	}
	return found, left, nil
}

func (l *Lessee) takeKeptAddr(ctx context.Context, r *Round, pools []Pool) (e Entry, ok bool, err error) {
	for _, c := range r.Kept {
		switch {
		case c.Refusal != "" || !isFamilyOfPools(pools, c.Addr):
		case c.Source == lease.FromJournal:
			e, ok, err = l.takeRetainedAddr(ctx, r, c.Addr)
		case c.Source == lease.FromEndpoint:
			e, ok, err = l.takeListedAddr(ctx, r, &c)
		}
		if ok || err != nil {
			break
		}
	}
	return e, ok, err
}

// takeRetainedAddr reserves an address of the journal, and reads the block to confirm that the pin still exists. If the
// pod's predecessor has not released the address, it also asks the API server whether the round's pod is the current one.
func (l *Lessee) takeRetainedAddr(ctx context.Context, r *Round, addr netip.Addr) (Entry, bool, error) {
	l.mu.Lock()
	e := l.journal.entries[addr]
	ok := e.isKeptFor(r.Identity()) && l.cache.isLeased(addr) && !l.stock.isReserved(addr)
	if ok {
		l.stock.reserve(addr)
	}
	l.mu.Unlock()
	if isConfirmed := e.Prepared() && e.Owner.PodUID == r.Owner.PodUID; !ok || isConfirmed {
		return e, ok, nil
	}
	err := l.checkPodMaySucceed(ctx, &r.Request, addr)
	if err == nil {
		ok, err = l.confirmPin(ctx, &r.Request, addr)
	}
	if err != nil || !ok {
		l.stock.unreserve(addr)
		return Entry{}, false, err
	}
	return e, true, nil
}

// takeListedAddr reserves an address of the endpoint, if its block also pins it for the pod. A survey writes its pins
// before it finishes, and the plan is older than the read of the block, so a surveyed pool has no pin to come.
func (l *Lessee) takeListedAddr(ctx context.Context, r *Round, c *lease.Candidate) (Entry, bool, error) {
	ok, err := l.obtainPinnedAddr(ctx, &r.Request, &lease.EndpointAddress{Addr: c.Addr, Detail: c.Detail})
	if err == nil && !ok && c.Unsurveyed {
		err = fmt.Errorf("the pool of %s, which the endpoint names: %w", c.Addr, ErrUnsurveyed)
	}
	if err != nil || !ok {
		return Entry{}, false, err
	}
	r.foundUnlisted = r.foundUnlisted || !r.Holdings.Endpoint.Has(c.Addr)
	return r.newJournalEntry(c.Addr, PhaseFree, l.now(), c.Detail), true, nil
}

// checkNoRequiredAddrIsReplaced fails if the interface would lose a pinned address of these families that it must keep.
// Without pools that is each of its addresses, because no other can take its place.
func (l *Lessee) checkNoRequiredAddrIsReplaced(ctx context.Context, r *Round, families [][]Pool) error {
	for _, c := range r.Kept {
		isRequired := c.Blocks != nil || c.Loss != "" && len(r.Families) == 0
		if !isRequired || c.Source != lease.FromEndpoint || c.Refusal == lease.Overridden || !hasFamilyOf(families, c.Addr) {
			continue
		}
		b, err := l.blocks.read(ctx, lease.BlockOf(c.Addr))
		if err != nil {
			return err
		}
		if b.IsPinnedTo(c.Addr, r.Identity()) {
			return cmp.Or(c.Blocks, ErrNoPool)
		}
	}
	return nil
}

// confirmPin reads the block from the cluster, and reports whether addr is leased to this node and pinned for
// the request's pod (invariant 3 in the package comment). confirmPin first updates the pin if it is marked as
// releasing, or still has to record the pod ([lease.Pin.Bearers]).
func (l *Lessee) confirmPin(ctx context.Context, r *Request, addr netip.Addr) (bool, error) {
	b, err := l.blocks.read(ctx, lease.BlockOf(addr))
	if err != nil {
		return false, err
	}
	pin, ok := b.PinAt(addr)
	if !ok || !pin.Identity.Same(r.Identity()) || !b.IsLeasedTo(l.node.UID, addr) {
		return false, nil
	}
	if !pin.Releasing && !pin.NeedsRecordOfPod(r.podAsBearer()) {
		return true, nil
	}
	record, err := l.prepareRecordingPodInPin(ctx, pin, r.podAsBearer())
	if err != nil {
		return false, err
	}
	err = l.blocks.update(ctx, b.Prefix(), func(b *lease.Block) error {
		if !b.IsLeasedTo(l.node.UID, addr) {
			return lease.ErrNotLeased
		}
		return cmp.Or(b.Unmark(addr, r.Identity()), record(b))
	})
	if errors.Is(err, lease.ErrNotPinned) || errors.Is(err, lease.ErrNotLeased) {
		return false, nil
	}
	return err == nil, err
}
