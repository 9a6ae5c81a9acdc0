package lessee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// maxPinningAttempts limits the attempts to find or pin a pod's addresses when updates conflict.
const maxPinningAttempts = 4

// ErrPodMoved means that the pod of a request is not on this node, or that its name
// belongs to a pod with another UID.
var ErrPodMoved = errors.New("the pod is not on this node (any more)")

// Prepare does the API requests for a pod with pinned addresses in advance, after the pod is bound to this
// node and before its ADD. It confirms an address that is retained here, or takes over an address that is
// leased to another node. A pod that has no address yet gets new addresses only with [Request.PlaceAhead]
// (ahead.go); otherwise [Lessee.Acquire] assigns them later. The request names no container. Prepare leaves an
// interface alone that a sandbox has an address for, even one whose lease is gone.
func (l *Lessee) Prepare(ctx context.Context, r Request) error {
	done, err := l.identities.validateAndLock(ctx, &r)
	if err != nil {
		return err
	}
	defer done()
	if err := l.unpinUnrequestedAddrs(ctx, &r); err != nil {
		return err
	}
	got, missing := l.reserveOwnedAddrs(&r, r.Families, true) // The ADD chooses between a copied and a kept address.
	defer l.stock.unreserveAll(got)
	isAnswered := func(e *Entry) bool { return e.Owner == r.Owner && e.Answered() }
	if len(missing) == 0 || len(l.Where(isAnswered)) > 0 {
		return nil
	}
	if err := l.Ready(); err != nil {
		return err
	}
	found, _, err := l.findPinnedAddrs(ctx, &r, missing)
	defer l.stock.unreserveAll(found)
	if err == nil && r.PlaceAhead && len(got)+len(found) == 0 {
		return l.pinAddressesBeforeAdd(ctx, r, missing)
	}
	if err != nil || len(found) < len(missing) {
		return err
	}
	_, err = l.assignAddrs(&r, slices.Concat(got, found))
	return err
}

// Resume is like [Lessee.Acquire], but returns only addresses that are already pinned for the pod, of any
// pool and IP family. It returns nil if there are none. Use it for a StatefulSet pod whose pools cannot be
// determined any more. The request needs no pools.
func (l *Lessee) Resume(ctx context.Context, r Request) ([]Entry, error) {
	done, err := l.identities.lock(ctx, r.identity())
	if err != nil {
		return nil, err
	}
	defer done()
	// An address that was pinned in advance is not the pod's until an ADD has asked for it, here or on another node.
	awaitsAdd := func(e *Entry) bool { return e.isUnrequested() && e.Identity() == r.identity() && !l.hasLeaseMoved(e) }
	if err := l.Ready(); err != nil || len(l.Where(awaitsAdd)) > 0 {
		return nil, err
	}
	found, left, err := l.findPinnedAddrs(ctx, &r, catchAllPoolsPerFamily())
	defer l.stock.unreserveAll(found)
	if err == nil && len(left) > 0 {
		err = l.checkNoRequiredAddrIsReplaced(ctx, &r, left)
	}
	if err != nil || len(found) == 0 || r.lacksStaticAddr(found) {
		l.Forget(r.Owner.PodUID) // The next call reads the endpoint again.
		return nil, err
	}
	return l.assignAddrs(&r, slices.Clone(found))
}

// catchAllPoolsPerFamily returns two catch-all pools: all IPv4 addresses and all IPv6 addresses. They serve
// to find a pod's pinned addresses, and not to pick new ones.
func catchAllPoolsPerFamily() [][]Pool {
	var families [][]Pool
	for _, everything := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var b netipx.IPSetBuilder
		b.AddPrefix(netip.PrefixFrom(everything, 0))
		ranges, err := b.IPSet()
		if err == nil { // A valid prefix causes no error.
			families = append(families, []Pool{{IPv6: everything.Is6(), Ranges: ranges}})
		}
	}
	return families
}

// ReadEndpoint returns the SpiderEndpoint from which the next call for the request will start. That call does not
// read it again. The result may be the zero value if the journal has an address of this very pod for the interface,
// because the call may then need no endpoint. The request needs no pools.
func (l *Lessee) ReadEndpoint(ctx context.Context, r Request) (lease.Endpoint, error) {
	done, err := l.identities.validateAndLock(ctx, &r)
	if err != nil {
		return lease.Endpoint{}, err
	}
	defer done()
	known := l.Where(func(e *Entry) bool { return e.Owner == r.Owner && (e.State == Retained || e.State == Assigned) })
	if len(known) > 0 || l.Ready() != nil {
		ep, _ := l.endpoints.cached(r.Owner.PodUID)
		return ep, nil
	}
	return l.endpoints.fetch(ctx, &r)
}

// Forget drops the data that Prepare has read for a pod. Call it when the pod is gone.
func (l *Lessee) Forget(podUID string) { l.endpoints.forget(podUID) }

// assignPinnedAddrs assigns addresses to the pod of a StatefulSet or virtual machine. The pod gets the addresses
// that are already pinned for it, whichever node leases them. It gets newly pinned addresses in the remaining
// IP families.
func (l *Lessee) assignPinnedAddrs(ctx context.Context, r *Request, got []Entry, missing [][]Pool) ([]Entry, error) {
	var err error
	for range maxPinningAttempts {
		var found []Entry
		var left [][]Pool
		found, left, err = l.findPinnedAddrs(ctx, r, missing)
		ep, _ := l.endpoints.cached(r.Owner.PodUID)
		if err == nil && len(got)+len(found) == 0 && !r.OnlyChosen && !hasAddrOfFamilies(&ep, r.Owner.Interface, missing) {
			// A pod whose pinned addresses are all in other IP families keeps them, and gets no new ones.
			if found, _, err = l.findPinnedAddrs(ctx, r, catchAllPoolsPerFamily()); len(found) > 0 {
				left = nil
			}
		}
		copies, left := l.reserveOwnedAddrs(r, left, true)
		found = append(found, copies...)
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
		l.Forget(r.Owner.PodUID)
		if !errors.Is(err, lease.ErrConflict) && !r.recoverPinMissingFromEndpoint(err, missing) {
			return nil, err
		}
	}
	return nil, err
}

func hasAddrOfFamilies(e *lease.Endpoint, ifname string, families [][]Pool) bool {
	return slices.ContainsFunc(e.Of(ifname), func(a lease.EndpointAddress) bool {
		return slices.ContainsFunc(families, func(pools []Pool) bool { return isFamilyOfPools(pools, a.Addr) })
	})
}

// findPinnedAddrs reserves and returns the addresses that are already pinned for the request's pod. left holds the
// pools of each IP family that has no such address. That costs one read of the SpiderEndpoint, and for an
// address that is retained on this node one read of its block.
func (l *Lessee) findPinnedAddrs(ctx context.Context, r *Request, missing [][]Pool) (found []Entry, left [][]Pool, err error) {
	for _, pools := range missing {
		e, ok, err := l.findBestPinnedAddr(ctx, r, pools)
		if err != nil {
			return found, nil, err
		}
		if ok && r.OnlyChosen && !r.allowsAddr(e.Addr) {
			l.stock.unreserve(e.Addr)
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

// findBestPinnedAddr looks among the pod's pinned addresses of one IP family for the address that suits the
// requested interface best. The journal goes before the endpoint, which is written in the background, unless another
// node has written that: a pod there may have got other addresses than the journal knows. The endpoint's order also
// breaks a tie, so that every node makes the same choice until that is recorded.
func (l *Lessee) findBestPinnedAddr(ctx context.Context, r *Request, pools []Pool) (e Entry, ok bool, err error) {
	ep, err := l.endpoints.fetch(ctx, r)
	if err == nil {
		err = l.refreshDisputedLeases(ctx, r, &ep, pools)
	}
	isFromOtherNode := ep.Node != "" && ep.Node != l.node.Name
	for match := lease.SamePlace; match > lease.NoMatch && !ok && err == nil; match-- {
		first, second := l.findRetainedAddr, l.findPinnedAddrInEndpoint
		if isFromOtherNode || l.isTie(r, &ep, pools, match) {
			first, second = second, first
		}
		if e, ok, err = first(ctx, r, pools, match); !ok && err == nil {
			e, ok, err = second(ctx, r, pools, match)
		}
	}
	return e, ok, err
}

// findRetainedAddr looks in the journal for the address of the pod's predecessor, and reads the block to confirm
// that the pin still exists. If the predecessor has not released the address, findRetainedAddr also asks the API
// server whether the request's pod is the current one.
func (l *Lessee) findRetainedAddr(ctx context.Context, r *Request, pools []Pool, match lease.Match) (Entry, bool, error) {
	e, ok := l.reserveRetainedAddr(r, pools, match)
	if !ok {
		return Entry{}, false, nil
	}
	if e.Prepared() && e.Owner.PodUID == r.Owner.PodUID {
		return e, true, nil // Prepare has confirmed the address for this pod.
	}
	err := l.checkPodMaySucceed(ctx, r, e.Addr)
	if err == nil {
		ok, err = l.confirmPin(ctx, r, e.Addr)
	}
	if err != nil || !ok {
		l.stock.unreserve(e.Addr)
		return Entry{}, false, err
	}
	return e, true, nil
}

// reserveRetainedAddr reserves the address that the pod or its predecessor had most recently, and returns its
// journal entry. Only pinned addresses count that are Retained or Assigned, and that have the rating match.
func (l *Lessee) reserveRetainedAddr(r *Request, pools []Pool, match lease.Match) (Entry, bool) {
	id := r.identity()
	l.mu.Lock()
	defer l.mu.Unlock()
	var newest Entry
	for _, e := range l.journal.entries {
		isOwned := e.State == Retained || e.State == Assigned
		// If the entry lacks the pool, the address is left to findPinnedAddrInEndpoint: the endpoint may have
		// the pool.
		if e.Sticky && e.Identity().Same(id) && isFamilyOfPools(pools, e.Addr) && !l.stock.isReserved(e.Addr) && e.PoolKnown() &&
			l.cache.isLeased(e.Addr) && isOwned && l.isAllowedAtMatchLevel(r, e.asMatchCandidate(), match) && enteredStateLater(&e, &newest) {
			newest = e
		}
	}
	if !newest.Addr.IsValid() {
		return Entry{}, false
	}
	l.stock.reserve(newest.Addr)
	return newest, true
}

// isAllowedAtMatchLevel reports whether the requested interface may get the pinned address k, and the request
// rates k as exactly match. The caller holds l.mu.
func (l *Lessee) isAllowedAtMatchLevel(r *Request, k lease.Kept, match lease.Match) bool {
	isAllowed := !r.OnlyChosen || r.allowsAddr(k.Addr)
	e := l.journal.entries[k.Addr]
	isOnNoInterface := e.SandboxUnknown() && r.LacksAddress != nil && r.LacksAddress(e.Owner.Interface, e.Addr)
	isAvailable := isOnNoInterface || !l.isOnOtherInterface(r, k.Addr)
	return isAllowed && isAvailable && r.matchLevelOf(k) == match
}

// enteredStateLater reports whether x entered its state later than y. The zero Entry comes before all others.
func enteredStateLater(x, y *Entry) bool {
	return cmp.Or(x.Since.Compare(y.Since), -x.Addr.Compare(y.Addr)) > 0 || !y.Addr.IsValid()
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
	if !ok || !pin.Identity.Same(r.identity()) || !b.IsLeasedTo(l.node.UID, addr) {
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
		return cmp.Or(b.Unmark(addr, r.identity()), record(b))
	})
	if errors.Is(err, lease.ErrNotPinned) || errors.Is(err, lease.ErrNotLeased) {
		return false, nil
	}
	return err == nil, err
}

// findPinnedAddrInEndpoint looks for an address in the pod's SpiderEndpoint, and then among those that the
// interface uses while another node has their lease. The address counts only if its block also pins it for the pod.
func (l *Lessee) findPinnedAddrInEndpoint(ctx context.Context, r *Request, pools []Pool, match lease.Match) (Entry, bool, error) {
	ep, err := l.endpoints.fetch(ctx, r)
	if err != nil {
		return Entry{}, false, err
	}
	l.mu.Lock()
	offered := l.matchingAddrs(r, slices.Concat(r.missingFromEndpoint, ep.Addresses, l.movedAddrsOf(r.Owner, &ep)), pools, match)
	l.mu.Unlock()
	for _, a := range offered {
		if lost, err := l.isLostByMove(ctx, &ep, r, &a); err != nil {
			return Entry{}, false, err
		} else if lost {
			continue
		}
		// This check comes before the block is read. The search for a pool's used addresses writes its pins
		// before it finishes, so a later read shows them all.
		unsurveyed := r.Unsurveyed != nil && r.Unsurveyed(a.Detail)
		ok, err := l.obtainPinnedAddr(ctx, r, &a)
		if err == nil && !ok && unsurveyed {
			err = fmt.Errorf("the pool of %s, which the endpoint names: %w", a.Addr, ErrUnsurveyed)
		}
		if err != nil {
			return Entry{}, false, err
		}
		if ok {
			r.foundUnlisted = r.foundUnlisted || !ep.Has(a.Addr)
			return r.newJournalEntry(a.Addr, "", l.now(), a.Detail), true, nil
		}
	}
	return Entry{}, false, nil
}

// movedAddrsOf returns the pinned addresses that a sandbox of the owner has, that another node leases, and that the
// endpoint lacks. The caller holds l.mu.
func (l *Lessee) movedAddrsOf(owner Owner, ep *lease.Endpoint) (moved []lease.EndpointAddress) {
	for _, e := range l.journal.entries {
		isInUse := e.Owner == owner && e.InUse()
		if isInUse && e.Sticky && e.PoolKnown() && l.hasLeaseMoved(&e) && !ep.Has(e.Addr) {
			moved = append(moved, lease.EndpointAddress{Interface: owner.Interface, Addr: e.Addr, Detail: e.Detail})
		}
	}
	slices.SortFunc(moved, func(x, y lease.EndpointAddress) int { return x.Addr.Compare(y.Addr) })
	return moved
}

// isLostByMove reports whether an address of the endpoint was last used on another node, and does not work on this one.
// The endpoint's Node alone does not show that: after the ADD for a pod's first interface, the endpoint names this node
// but still lists the old addresses of the other interfaces. It stays so if that pod never starts.
func (l *Lessee) isLostByMove(ctx context.Context, ep *lease.Endpoint, r *Request, a *lease.EndpointAddress) (bool, error) {
	l.mu.Lock()
	isFromHere := ep.Node == l.node.Name && l.cache.isLeased(a.Addr)
	l.mu.Unlock()
	if r.Fits == nil || isFromHere || r.Fits(a.Addr, a.Detail) {
		return false, nil
	}
	if ep.Node != l.node.Name || ep.PodUID == r.Owner.PodUID || r.mustKeep(a) != nil {
		return true, nil
	}
	b, err := l.blocks.read(ctx, lease.BlockOf(a.Addr))
	lessee, leased := b.LesseeOf(a.Addr)
	return leased && lessee.Name != l.node.Name, err
}
