package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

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

// takePinned marks the address a busy, which an endpoint names, after it has taken over
// its lease if another node has it. It returns false if the address is not pinned to
// the identity. The steps of each attempt are:
//
//  1. Use the cached block if it shows the address pinned and leased elsewhere. Only a
//     read can show that the address is not the identity's, or is leased here.
//  2. If this node has the lease, confirm it.
//  3. Otherwise take the lease over. After a conflict or a lost answer, start again:
//     the next update settles the lost one.
//
// Pods that move to this node together often have addresses of one block. Their
// take-overs run one after the other, because concurrent ones would conflict, and each
// is computed from the result of the one before.
func (l *Lessee) takePinned(ctx context.Context, r *Request, a *EndpointAddress) (bool, error) {
	id, addr := r.identity(), a.Addr
	done, err := l.lockTakeOvers(ctx, BlockOf(addr))
	if err != nil {
		return false, err
	}
	defer done()
	var lost error
	for range placeAttempts {
		b, ok := l.cached(BlockOf(addr))
		if !ok || lost != nil || !l.isElsewhere(&b, addr, id) {
			if b, err = l.read(ctx, BlockOf(addr)); err != nil {
				return false, err
			}
		}
		if pin, ok := b.PinAt(addr); !ok || !pin.Identity.Same(id) {
			return false, nil
		}
		if b.LeasedTo(l.node.UID).Has(Offset(addr)) {
			if l.hasOtherOwner(addr, id) {
				return false, nil
			}
			if ok, err := l.reservePinned(ctx, r, addr); ok || err != nil {
				return ok, err
			}
			lost = fmt.Errorf("the lease of %s changed during the check: %w", addr, ErrConflict)
			continue
		}
		err = l.takeOver(ctx, r, b, a)
		if errors.Is(err, ErrRefused) || errors.Is(err, ErrPodMoved) {
			return false, err
		}
		if err == nil && l.reserve(addr) {
			return true, nil
		}
		lost = cmp.Or(err, ErrConflict)
	}
	return false, lost
}

// lockTakeOvers waits until no other call takes over a pinned address of a block. The API server allows an agent
// one in each update, so two of them must not share an update.
func (l *Lessee) lockTakeOvers(ctx context.Context, prefix netip.Prefix) (done func(), err error) {
	if done, err = l.placements.takeOvers.lock(ctx, prefix); err != nil {
		return nil, fmt.Errorf("wait for the take-over of other addresses in block %s: %w", Name(prefix), err)
	}
	return done, nil
}

// reservePinned marks an address busy that a read has shown to be leased to this node and
// pinned to the identity. It returns false if that is no longer so, or if the address is
// busy already.
func (l *Lessee) reservePinned(ctx context.Context, r *Request, addr netip.Addr) (bool, error) {
	if !l.reserve(addr) {
		return false, nil
	}
	ok, err := l.confirm(ctx, r, addr)
	if !ok {
		l.unreserve([]Entry{{Addr: addr}})
	}
	return ok, err
}

// isElsewhere reports whether b shows addr pinned to the identity and not leased
// to this node.
func (l *Lessee) isElsewhere(b *Block, addr netip.Addr, id Identity) bool {
	pin, ok := b.PinAt(addr)
	return ok && pin.Identity.Same(id) && !b.LeasedTo(l.node.UID).Has(Offset(addr))
}

// takeOver moves the lease of one address to this node, by an update of the version b.
// The pod is looked up after b was stored. If another node took the address for a later
// pod before the look-up, the look-up shows the later pod. If it does so after, the
// update conflicts.
func (l *Lessee) takeOver(ctx context.Context, r *Request, b Block, a *EndpointAddress) error {
	addr := a.Addr
	if err := l.livesHere(ctx, r); err != nil {
		return fmt.Errorf("take %s over: %w", addr, err)
	}
	next := b.Clone()
	if err := next.TakeOver(l.node, addr, r.identity()); err != nil {
		return err
	}
	pin, _ := b.PinAt(addr)
	record, err := l.bearing(ctx, pin, r.bearer())
	if err == nil {
		err = record(&next)
	}
	if err == nil {
		err = l.retainAhead(r, a)
	}
	if err == nil {
		err = l.putBlock(ctx, &b, next)
	}
	if err != nil {
		return fmt.Errorf("take %s over: %w", addr, err)
	}
	return nil
}

// retainAhead journals the identity of an address that is about to be taken over. If the
// pod never starts and the pin is removed, the address then cools down; without an entry
// it would be free at once. The entry has no pod UID, because the lease has to be
// confirmed first. It replaces any entry from an earlier lease.
func (l *Lessee) retainAhead(r *Request, a *EndpointAddress) error {
	l.mu.Lock()
	e := l.entries[a.Addr]
	lives := e.Owner == r.Owner && e.State == Assigned // to an earlier sandbox of the pod
	if !l.busy[a.Addr] && !lives {
		l.set(Entry{
			Addr: a.Addr, State: Retained, Since: l.now(), Owner: Owner{Interface: r.Owner.Interface},
			Namespace: r.Namespace, Pod: r.Pod, Kind: r.Kind, Sticky: true, Detail: a.Detail,
		})
	}
	l.mu.Unlock()
	return l.flush()
}

// livesHere asks the cluster whether the pod of a request still exists, has not finished,
// and is bound to this node. It returns [ErrPodMoved] if not.
func (l *Lessee) livesHere(ctx context.Context, r *Request) error {
	name := cmp.Or(r.Bearer, r.Pod)
	at, err := l.cluster.PodAt(ctx, r.Namespace, name)
	if errors.Is(err, ErrNotFound) ||
		err == nil && (at.UID != r.Owner.PodUID || at.Node != l.node.Name || at.Finished) {
		return fmt.Errorf("%s/%s with UID %s: %w", r.Namespace, name, r.Owner.PodUID, ErrPodMoved)
	}
	if err != nil {
		return fmt.Errorf("look %s/%s up: %w", r.Namespace, name, err)
	}
	return nil
}

// hasOtherOwner reports whether the journal assigns an address to another pod, although
// it is pinned to the identity. Entries in other states are from an earlier lease.
func (l *Lessee) hasOtherOwner(addr netip.Addr, id Identity) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, ok := l.entries[addr]
	return ok && e.State == Assigned && (!e.Sticky || !e.Identity().Same(id))
}

// reserve marks an address busy. It returns false if it is busy already.
func (l *Lessee) reserve(addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.busy[addr] {
		return false
	}
	l.busy[addr] = true
	return true
}

// placeNew assigns an identity its first addresses: it writes the journal, the pins and
// the endpoint. If another client has written the endpoint, it returns the conflict. No
// endpoint names the new pins then, and they are removed later.
func (l *Lessee) placeNew(ctx context.Context, r *Request, families [][]Pool) ([]Entry, error) {
	picked, err := l.pickPlacing(ctx, r, families)
	if err != nil {
		return nil, err
	}
	for _, e := range picked {
		if e.State != Placing {
			continue
		}
		// The pin of an earlier attempt may have been removed before this pod existed,
		// and the cached block may be older than that.
		if _, err := l.read(ctx, BlockOf(e.Addr)); err != nil {
			return picked, err
		}
	}
	if err := l.journalPlacing(r, picked); err != nil {
		return picked, err
	}
	for _, e := range picked {
		if err := l.pinNew(ctx, r, e.Addr); err != nil {
			return picked, fmt.Errorf("pin %s for %s: %w", e.Addr, r.identity(), err)
		}
	}
	replaced, err := l.writeEndpoint(ctx, r, picked)
	if err != nil || !replaced {
		return picked, err
	}
	// While the endpoint showed other addresses on the interface, the collector may have taken the new pins for old ones.
	for _, e := range picked {
		if ok, err := l.confirm(ctx, r, e.Addr); !ok {
			return picked, cmp.Or(err, fmt.Errorf("the new pin of %s is gone: %w", e.Addr, ErrConflict))
		}
	}
	return picked, nil
}

// pinNew pins an address that is being placed. Its entry keeps it from other pods while the pin by which the pod has
// waited for it is replaced.
func (l *Lessee) pinNew(ctx context.Context, r *Request, addr netip.Addr) error {
	if err := l.unhold(ctx, r, addr); err != nil {
		return err
	}
	err := l.updateBlock(ctx, BlockOf(addr), func(b *Block) error {
		err := b.Pin(l.node.UID, addr, r.identity())
		if err == nil && r.Bearer != "" {
			b.SetBearers(addr, BearersOf(r.bearer()))
		}
		return err
	})
	if errors.Is(err, ErrNotPinned) {
		// A pod of another node waits for this very address, and has pinned it first.
		l.leave(addr)
		return fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return err
}

// pickPlacing picks an address for each family: the one that an earlier, failed attempt
// has journaled, one that the endpoint names although it is not pinned, or a free one.
func (l *Lessee) pickPlacing(ctx context.Context, r *Request, families [][]Pool) (picked []Entry, err error) {
	var fresh [][]Pool
	l.mu.Lock()
	for _, pools := range families {
		if e, ok := l.placing(r, pools); ok {
			l.busy[e.Addr] = true
			picked = append(picked, e)
		} else {
			fresh = append(fresh, pools)
		}
	}
	l.mu.Unlock()
	var left [][]Pool
	for _, pools := range fresh {
		e, ok, err := l.pickNamed(ctx, r, pools)
		if err != nil {
			l.unreserve(picked)
			return nil, err
		}
		if ok {
			picked = append(picked, e)
		} else {
			left = append(left, pools)
		}
	}
	more, err := l.pick(ctx, r, left)
	if err != nil {
		l.unreserve(picked)
		return nil, err
	}
	return append(picked, more...), nil
}

// pickNamed picks an address that the identity's endpoint names, if it is free and in one
// of the pools. The endpoint is then from a backup, or its pin was removed since. It is no
// evidence that the identity owns the address.
func (l *Lessee) pickNamed(ctx context.Context, r *Request, pools []Pool) (Entry, bool, error) {
	ep, err := l.endpoint(ctx, r)
	if err != nil {
		return Entry{}, false, err
	}
	for _, a := range ep.Of(r.Owner.Interface) {
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(a.Addr) })
		if i < 0 || !familyIs(pools, a.Addr) || !r.leavesRoomFor(a.Addr) || pools[i].Unsurveyed {
			continue
		}
		if !l.reserveFree(a.Addr) {
			err := l.updateBlock(ctx, BlockOf(a.Addr), func(b *Block) error {
				b.Claim(l.node, only(Offset(a.Addr)))
				return nil
			})
			if err != nil {
				return Entry{}, false, fmt.Errorf("claim %s, which the endpoint names: %w", a.Addr, err)
			}
			if !l.reserveFree(a.Addr) {
				continue // another node or another identity has it
			}
		}
		return r.entry(a.Addr, "", time.Time{}, pools[i].Detail(a.Addr)), true, nil
	}
	return Entry{}, false, nil
}

// reserveFree marks an address busy if it is free on this node.
func (l *Lessee) reserveFree(addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for free := range l.freeAddrs() {
		if free == addr {
			l.busy[addr] = true
			return true
		}
	}
	return false
}

// placing returns the entry of the identity's unfinished placement, for this pod or an
// earlier one. No pod was ever answered with it. The caller holds l.mu.
func (l *Lessee) placing(r *Request, pools []Pool) (Entry, bool) {
	for _, e := range l.entries {
		if e.State == Placing && e.Identity() == r.identity() && familyIs(pools, e.Addr) && r.leavesRoomFor(e.Addr) &&
			l.leased(e.Addr) && !l.busy[e.Addr] && (inSome(pools, e.Addr) || r.match(e.kept()) == SamePlace) {
			return e, true
		}
	}
	return Entry{}, false
}

// journalPlacing stores that the addresses are being placed, durably.
func (l *Lessee) journalPlacing(r *Request, picked []Entry) error {
	l.mu.Lock()
	for i, e := range picked {
		picked[i] = r.entry(e.Addr, Placing, l.now(), e.Detail)
		l.set(picked[i])
	}
	l.mu.Unlock()
	return l.flush()
}

// writeEndpoint makes the endpoint name the new addresses of the interface, and reports whether they
// replace others. If the endpoint was written for another pod, it first looks this one up: the pod may be gone,
// and a later pod of the name may have an address by now.
func (l *Lessee) writeEndpoint(ctx context.Context, r *Request, picked []Entry) (replaced bool, err error) {
	ep, err := l.endpoint(ctx, r)
	if err != nil {
		return false, err
	}
	if ep.Version != "" && ep.PodUID != r.Owner.PodUID {
		if err := l.livesHere(ctx, r); err != nil {
			return false, fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
		}
	}
	next := ep
	next.Addresses, replaced = r.replace(ep.Addresses, picked)
	next.PodUID, next.Node, next.Sticky = r.Owner.PodUID, l.node.Name, true
	next.OwnerKind, next.OwnerName, next.EndsWith = r.OwnerKind, r.OwnerName, r.EndsWith
	// The next attempt settles a lost answer: its read shows the new endpoint, or its
	// guarded write makes the lost one fail.
	stored, err := l.cluster.PutEndpoint(ctx, next)
	if err != nil {
		return false, fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
	}
	l.mu.Lock()
	l.placements.endpoints[r.Owner.PodUID] = stored
	l.mu.Unlock()
	return replaced, nil
}

// replace returns the addresses of an endpoint with new ones on the request's interface, and whether the interface had
// others of these families. It parks those that do not match the interface: an endpoint records one network for each.
func (r *Request) replace(old []EndpointAddress, picked []Entry) (next []EndpointAddress, replaced bool) {
	var fresh, displaced []EndpointAddress
	for _, e := range picked {
		fresh = append(fresh, EndpointAddress{Interface: r.Owner.Interface, Addr: e.Addr, Detail: e.Detail})
	}
	for _, a := range old {
		switch {
		case slices.ContainsFunc(fresh, func(f EndpointAddress) bool { return f.Addr == a.Addr }):
		case a.Interface != r.Owner.Interface:
			next = append(next, a)
		case slices.ContainsFunc(fresh, a.SamePlace) || r.match(a.kept()) == NoMatch:
			displaced = append(displaced, a)
		default:
			if r.Renew != nil {
				a.Detail = r.Renew(a.Addr, a.Detail)
			}
			next = append(next, a)
		}
	}
	next = append(next, fresh...)
	for _, a := range displaced {
		if r.match(a.kept()) == NoMatch {
			next = Park(next, a)
		}
	}
	return next, len(displaced) > 0
}
