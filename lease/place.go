package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"
)

// placeAttempts bounds how often a placement starts again after a conflict.
const placeAttempts = 4

// placements is the state of this node's placements of identities.
type placements struct {
	// endpoints has the endpoints of pods that Prepare or a placement has read, by
	// pod UID.
	endpoints map[string]Endpoint
	// takeOvers has a lock for each block from which this node takes over addresses.
	takeOvers keyLock[netip.Prefix]
}

// ErrPodMoved means that the pod of a request is not on this node, or that its name
// belongs to a pod with another UID.
var ErrPodMoved = errors.New("the pod is not on this node (any more)")

// Prepare makes the requests to the cluster ahead of ADD that a pod with an identity
// needs after it was bound to this node: the confirming read of an address that is
// retained here, or the take-over of one that is leased to another node. A pod that has no
// address yet gets its first ones only if the request says so ([Request.PlaceAhead], ahead.go);
// otherwise [Lessee.Acquire] assigns them. The request names no container.
func (l *Lessee) Prepare(ctx context.Context, r Request) error {
	done, err := l.begin(ctx, &r)
	if err != nil {
		return err
	}
	defer done()
	if err := l.dropMisplaced(ctx, &r); err != nil {
		return err
	}
	got, missing := l.owned(&r)
	defer l.unreserve(got)
	if len(missing) == 0 {
		return nil
	}
	if err := l.Ready(); err != nil {
		return err
	}
	found, _, err := l.findPinned(ctx, &r, missing)
	defer l.unreserve(found)
	if err == nil && r.PlaceAhead && len(got)+len(found) == 0 {
		return l.placeAhead(ctx, r, missing)
	}
	if err != nil || len(found) < len(missing) {
		return err
	}
	_, err = l.assign(&r, slices.Concat(got, found))
	return err
}

// Resume returns the addresses that an identity has, of any pool and family, as
// [Lessee.Acquire] does, but assigns no new ones. It returns nil if the identity has
// none. It is for a StatefulSet pod whose pools cannot be determined any more. The
// request needs no pools.
func (l *Lessee) Resume(ctx context.Context, r Request) ([]Entry, error) {
	done, err := l.lockIdentity(ctx, r.identity())
	if err != nil {
		return nil, err
	}
	defer done()
	if err := l.Ready(); err != nil || l.anyAhead(r.identity()) {
		return nil, err
	}
	r.OnlyFrom = false
	found, _, err := l.findPinned(ctx, &r, bothFamilies())
	defer l.unreserve(found)
	if err != nil || len(found) == 0 || r.lacksChoice(found) {
		l.Forget(r.Owner.PodUID) // read the endpoint again the next time
		return nil, err
	}
	return l.assign(&r, slices.Clone(found))
}

// bothFamilies returns a pool of all IPv4 and one of all IPv6 addresses. They are for
// finding the addresses that an identity has, and not for picking new ones.
func bothFamilies() [][]Pool {
	var families [][]Pool
	for _, everything := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var b netipx.IPSetBuilder
		b.AddPrefix(netip.PrefixFrom(everything, 0))
		ranges, err := b.IPSet()
		if err == nil { // a prefix is never wrong
			families = append(families, []Pool{{IPv6: everything.Is6(), Ranges: ranges}})
		}
	}
	return families
}

// Forget drops the data that Prepare has read for a pod. Call it when the pod is gone.
func (l *Lessee) Forget(podUID string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.placements.endpoints, podUID)
}

// place returns the identity's addresses: those that it has, on whatever node they are
// leased, and new ones for the families in which it has none.
func (l *Lessee) place(ctx context.Context, r *Request, got []Entry, missing [][]Pool) ([]Entry, error) {
	var err error
	for range placeAttempts {
		var found []Entry
		var left [][]Pool
		found, left, err = l.findPinned(ctx, r, missing)
		if err == nil && len(got)+len(found) == 0 && !r.OnlyFrom && !r.OnlyChosen {
			// An identity that has addresses of other families only keeps these.
			if found, _, err = l.findPinned(ctx, r, bothFamilies()); len(found) > 0 {
				left = nil
			}
		}
		if err == nil && len(left) > 0 {
			var fresh []Entry
			fresh, err = l.placeNew(ctx, r, left)
			found = append(found, fresh...)
		}
		if err == nil {
			defer l.unreserve(found)
			return l.assign(r, slices.Concat(got, found))
		}
		l.unreserve(found)
		l.Forget(r.Owner.PodUID)
		if !errors.Is(err, ErrConflict) && !r.findsOwnPin(err, missing) {
			return nil, err
		}
	}
	return nil, err
}

// findPinned returns the addresses that the identity has, marked busy, and the families
// in which it has none. An address that is retained on this node costs one read of its
// block. Others are found by the endpoint.
func (l *Lessee) findPinned(ctx context.Context, r *Request, missing [][]Pool) (found []Entry, left [][]Pool, err error) {
	for _, pools := range missing {
		e, ok, err := l.findBest(ctx, r, pools)
		if err != nil {
			return found, nil, err
		}
		if ok && !r.mayKeep(pools, e.Addr) {
			l.unreserve([]Entry{e})
			ok = false
		}
		if ok {
			found = append(found, e)
		} else {
			left = append(left, pools)
		}
	}
	return found, left, nil
}

// findBest looks for the identity's address of one family that matches the interface best.
func (l *Lessee) findBest(ctx context.Context, r *Request, pools []Pool) (e Entry, ok bool, err error) {
	for match := SamePlace; match > NoMatch && !ok && err == nil; match-- {
		if e, ok, err = l.findRetained(ctx, r, pools, match); !ok && err == nil {
			e, ok, err = l.findByEndpoint(ctx, r, pools, match)
		}
	}
	return e, ok, err
}

// mayKeep reports whether the identity may keep addr. With OnlyFrom it gives up an
// address that is in none of the pools, and with OnlyChosen one that is not chosen. The
// endpoint will not name that address any more, so the collector removes its pin.
func (r *Request) mayKeep(pools []Pool, addr netip.Addr) bool {
	return (!r.OnlyFrom || inSome(pools, addr)) && (!r.OnlyChosen || r.leavesRoomFor(addr))
}

// findRetained looks for an address that the journal has for an earlier pod of the
// identity, and confirms by a read that it is still the identity's. If the earlier pod
// has not given it back, another read decides which of the two pods is the later one.
func (l *Lessee) findRetained(ctx context.Context, r *Request, pools []Pool, match Match) (Entry, bool, error) {
	e, ok := l.retained(r, pools, match)
	if !ok {
		return Entry{}, false, nil
	}
	if e.Prepared() && e.Owner.PodUID == r.Owner.PodUID {
		return e, true, nil // it was confirmed for this pod
	}
	var err error
	if e.State == Assigned {
		err = l.livesHere(ctx, r)
	}
	if err == nil {
		ok, err = l.confirm(ctx, r, e.Addr)
	}
	if err != nil || !ok {
		l.unreserve([]Entry{e})
		return Entry{}, false, err
	}
	return e, true, nil
}

// retained returns an identity's address by the journal, marked busy.
func (l *Lessee) retained(r *Request, pools []Pool, match Match) (Entry, bool) {
	id := r.identity()
	l.mu.Lock()
	defer l.mu.Unlock()
	var newest Entry
	for _, e := range l.entries {
		// If the pool is not known here, the endpoint may have it.
		if e.Sticky && e.Identity().Same(id) && familyIs(pools, e.Addr) && !l.busy[e.Addr] && e.PoolKnown() && l.leased(e.Addr) &&
			(e.State == Retained || e.State == Assigned) && l.offers(r, e.kept(), match) && isLater(&e, &newest) {
			newest = e
		}
	}
	if !newest.Addr.IsValid() {
		return Entry{}, false
	}
	l.busy[newest.Addr] = true
	return newest, true
}

// offers reports whether the interface of a request may have an address of the identity, with that match. The
// caller holds l.mu.
func (l *Lessee) offers(r *Request, k Kept, match Match) bool {
	return (!r.OnlyChosen || r.leavesRoomFor(k.Addr)) && !l.usedElsewhere(r, k.Addr) && r.match(k) == match
}

// isLater reports whether the state of x began after that of y. The zero Entry comes
// before all others.
func isLater(x, y *Entry) bool {
	return cmp.Or(x.Since.Compare(y.Since), -x.Addr.Compare(y.Addr)) > 0 || !y.Addr.IsValid()
}

// confirm is the read of fact 3 (see the package comment). It reports whether addr is
// leased to this node and pinned to the request's identity. If the pin is marked as releasing,
// or has yet to record the pod, it first puts that right by a guarded update.
func (l *Lessee) confirm(ctx context.Context, r *Request, addr netip.Addr) (bool, error) {
	b, err := l.read(ctx, BlockOf(addr))
	if err != nil {
		return false, err
	}
	pin, ok := b.PinAt(addr)
	if !ok || !pin.Identity.Same(r.identity()) || !b.LeasedTo(l.node.UID).Has(Offset(addr)) {
		return false, nil
	}
	if !pin.Releasing && !pin.lacks(r.bearer()) {
		return true, nil
	}
	record, err := l.bearing(ctx, pin, r.bearer())
	if err != nil {
		return false, err
	}
	err = l.updateBlock(ctx, b.prefix, func(b *Block) error {
		if !b.LeasedTo(l.node.UID).Has(Offset(addr)) {
			return ErrNotLeased
		}
		return cmp.Or(b.Unmark(addr, r.identity()), record(b))
	})
	if errors.Is(err, ErrNotPinned) || errors.Is(err, ErrNotLeased) {
		return false, nil
	}
	return err == nil, err
}

// findByEndpoint looks for an address that the identity's endpoint names. It counts only
// if it is pinned to the identity.
func (l *Lessee) findByEndpoint(ctx context.Context, r *Request, pools []Pool, match Match) (Entry, bool, error) {
	ep, err := l.endpoint(ctx, r)
	if err != nil {
		return Entry{}, false, err
	}
	l.mu.Lock()
	offered := slices.DeleteFunc(slices.Concat(r.unnamed, ep.Addresses), func(a EndpointAddress) bool {
		return !familyIs(pools, a.Addr) || !l.offers(r, l.newest(r, &a), match)
	})
	l.mu.Unlock()
	for _, a := range offered {
		if r.Fits != nil && l.isFromElsewhere(&ep, r, a.Addr) && !r.Fits(a.Addr, a.Detail) {
			continue
		}
		unsurveyed := r.Unsurveyed != nil && r.Unsurveyed(a.Detail) // before the read: a survey pins first
		ok, err := l.takePinned(ctx, r, &a)
		if err == nil && !ok && unsurveyed {
			err = fmt.Errorf("the pool of %s, which the endpoint names: %w", a.Addr, ErrUnsurveyed)
		}
		if err != nil {
			return Entry{}, false, err
		}
		if ok {
			return r.entry(a.Addr, "", l.now(), a.Detail), true, nil
		}
	}
	return Entry{}, false, nil
}

// isFromElsewhere reports whether an address of the endpoint was last used on another node. After the ADD of the
// pod's first interface, the endpoint names this node beside the old addresses of the others.
func (l *Lessee) isFromElsewhere(ep *Endpoint, r *Request, addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ep.Node != l.node.Name || ep.PodUID == r.Owner.PodUID && !l.leased(addr)
}

// endpoint returns the pod's endpoint, from the cluster if Prepare has not read it.
func (l *Lessee) endpoint(ctx context.Context, r *Request) (Endpoint, error) {
	l.mu.Lock()
	ep, ok := l.placements.endpoints[r.Owner.PodUID]
	l.mu.Unlock()
	if ok {
		return ep, nil
	}
	ep, err := l.cluster.Endpoint(ctx, r.Namespace, r.Pod)
	if errors.Is(err, ErrNotFound) {
		ep, err = Endpoint{Namespace: r.Namespace, Pod: r.Pod}, nil
	}
	if err != nil {
		return Endpoint{}, fmt.Errorf("read the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
	}
	l.mu.Lock()
	l.placements.endpoints[r.Owner.PodUID] = ep
	l.mu.Unlock()
	return ep, nil
}
