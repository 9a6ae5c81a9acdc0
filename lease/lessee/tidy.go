package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// unfinishedPinGracePeriod is how long a half-pinned address is kept for the pod's next attempt after its sandbox
// was deleted.
const unfinishedPinGracePeriod = time.Minute

// Tidy reconciles the journal with the clock and with the changes of other nodes. It frees addresses that
// have cooled down, and finishes ending leases. It drops entries that have lost their lease, and releases
// retained addresses that have lost their pin. Tidy reads only the blocks of addresses that seem to be lost.
// It returns the errors of the steps that it could not finish, and the next call retries them. It needs no disk.
func (l *Lessee) Tidy(ctx context.Context) error {
	if !l.isStarted() {
		return ErrNotStarted
	}
	l.expireCoolDowns()
	l.expireAddrsAwaitingAdd()
	l.journal.flushOrPostpone()
	var err error
	for _, addr := range l.addrsToReconcile() {
		err = errors.Join(err, l.reconcileAddress(ctx, addr))
	}
	l.yieldAddrsForOthers()
	return errors.Join(err, l.syncExternalHostPins(ctx), l.finishYields(ctx))
}

func (l *Lessee) isStarted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.started
}

// startCoolDown lets an address cool down for the duration d, beginning now. A normal cool-down may end earlier if
// the address's last sandboxes are known.
func (l *Lessee) startCoolDown(e *Entry, d time.Duration) {
	now := l.now()
	e.Began, e.Until, e.Since = now, now.Add(d), now.Add(d-l.coolDown)
	if e.Enter(PhaseCooling); len(e.Netns) > 0 && d == l.coolDown {
		e.Enter(PhaseAwaitingSandbox)
	}
}

// FreeAt returns when the cool-down of a Cooling address ends. For any other state it returns the zero time.
func (l *Lessee) FreeAt(e *Entry) time.Time {
	if e.State != Cooling {
		return time.Time{}
	}
	if !e.Until.IsZero() {
		return e.Until
	}
	return e.Since.Add(l.coolDown)
}

// EndRest ends the cool-down of addresses early, because the caller has seen that the sandboxes in
// [Entry.Netns] are gone. It ignores entries for which [Entry.AwaitsSandbox] is false, or that have changed
// since they were read.
func (l *Lessee) EndRest(entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range entries {
		now := l.journal.entries[e.Addr]
		if now.AwaitsSandbox() && now.Began.Equal(e.Began) && !l.stock.isReserved(e.Addr) {
			l.stock.restock(e.Addr, l.now())
		}
	}
}

// expireCoolDowns brings the journal up to date. It frees the addresses that have cooled down, and forgets
// cooling addresses that this node no longer leases. It records in [Entry.Moved] whether another node has taken
// an assigned address over. It evicts blocks without a lease from the cache. It relies on the cached
// blocks, which are at least as new as this node's last write.
func (l *Lessee) expireCoolDowns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for addr, e := range l.journal.entries {
		switch {
		case l.stock.isReserved(addr):
		case l.searches && e.Unsearched && !now.Before(l.FreeAt(&e)) && l.cache.isLeased(addr):
			l.startCoolDown(&e, searchLead)
			l.journal.set(e)
		case e.State == Cooling && !now.Before(l.FreeAt(&e)):
			l.stock.restock(addr, now)
		case e.State == Cooling && !l.cache.isLeased(addr):
			l.journal.drop(addr)
		case e.State == Assigned && e.Moved == l.cache.isLeased(addr):
			e.Moved = !e.Moved
			l.journal.set(e)
		}
	}
	l.cache.dropUnleased(l.blocks.isUpdating)
}

// addrsToReconcile returns the sorted addresses about which the cluster and the journal may disagree.
func (l *Lessee) addrsToReconcile() []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	var doubtful []netip.Addr
	for addr, e := range l.journal.entries {
		if l.needsReconciling(&e) {
			doubtful = append(doubtful, addr)
		}
	}
	for p := range l.cache.leasedPins() {
		if l.lacksEntryForPin(p) {
			doubtful = append(doubtful, p.Addr)
		}
	}
	slices.SortFunc(doubtful, netip.Addr.Compare)
	return doubtful
}

// lacksEntryForPin reports whether this node leases an identity's pinned address that its journal does not have.
// The caller holds l.mu.
func (l *Lessee) lacksEntryForPin(p lease.Pin) bool {
	_, known := l.journal.entries[p.Addr]
	return !known && l.cache.isLeased(p.Addr) && p.Holder().OutlivesPod()
}

// entryToReconcile returns the entry of an address, and whether the cluster may disagree with it. For a pinned
// address without an entry it returns a new Retained entry: the node took the address over and then did not
// assign it.
func (l *Lessee) entryToReconcile(addr netip.Addr) (Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.journal.entries[addr]; ok {
		return e, l.needsReconciling(&e)
	}
	pin, ok := l.cache.pinAt(addr)
	return l.retainedEntry(addr, pin.Identity), ok && l.cache.isLeased(addr)
}

// retainedEntry returns the entry of an address of which only the pin is known.
func (l *Lessee) retainedEntry(addr netip.Addr, id lease.Identity) Entry {
	return Entry{
		Addr: addr, Phase: PhaseRetainedUnconfirmed, State: Retained, Since: l.now(), Owner: Owner{Interface: id.Interface},
		Namespace: id.Namespace, Pod: id.Pod, Kind: id.Kind, Sticky: true,
	}
}

// needsReconciling reports whether cluster and journal may differ about an entry:
//   - a Retained address has no lease or pin, or its pool is not known;
//   - the interface has another pinned address instead;
//   - the pinning of a new address was abandoned, and not continued for unfinishedPinGracePeriod;
//   - such a pinning cannot be continued, because the lease is gone;
//   - an address was pinned ahead of an ADD that will not come.
//
// The caller holds l.mu.
func (l *Lessee) needsReconciling(e *Entry) bool {
	if e.State != Retained && e.State != Placing {
		return false
	}
	if l.isReplacedByOtherAddr(e) {
		return true
	}
	if e.State == Placing {
		if !e.GivenUp() {
			return !l.cache.isLeased(e.Addr)
		}
		return e.Phase == PhaseUnrequested || l.now().Sub(e.Since) > unfinishedPinGracePeriod
	}
	pin, ok := l.cache.pinAt(e.Addr)
	return !e.PoolKnown() || !l.cache.isLeased(e.Addr) || !ok || !pin.Identity.Same(e.Identity())
}

// isReplacedByOtherAddr reports whether the interface of e now has other pinned addresses instead. That is so
// if it has another address of the same IP family. It is also so if its ADD returned only addresses of the
// other family. The caller holds l.mu.
func (l *Lessee) isReplacedByOtherAddr(e *Entry) bool {
	others, together := 0, 0
	for _, o := range l.journal.entries {
		if o.State != Assigned || !o.Sticky || o.Addr == e.Addr || o.Identity() != e.Identity() {
			continue
		}
		if o.Addr.Is4() == e.Addr.Is4() {
			return true
		}
		others++
		together = o.Together
	}
	return others > 0 && others == together
}

// reconcileAddress resolves a possible disagreement between journal and cluster ([Lessee.needsReconciling]). It
// decides by quorum reads whether the address stays pinned:
//
//  1. The address is not leased to this node: drop the entry.
//  2. A SpiderEndpoint lists the address, and it is pinned: retain it, unless it was pinned ahead
//     of an ADD that has not come.
//  3. It is pinned to an object with a name of its own: leave it to the controller, which looks up the
//     IPAMClaims and the pods recorded in the pin.
//  4. Otherwise withdraw the pin, if there may be one, and let the address cool down.
func (l *Lessee) reconcileAddress(ctx context.Context, addr netip.Addr) error {
	e, ok := l.entryToReconcile(addr)
	if !ok {
		return nil
	}
	id := e.Identity()
	done, err := l.identities.lockPins(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	if e, ok = l.entryToReconcile(addr); !ok || e.Identity() != id {
		return nil
	}
	// If the watch has shown a take-over, no read is needed: the cache is at least as new as this node's last write.
	// That does not hold for an entry without a pod UID, because this node may be taking that lease over right now.
	if b, fresh := l.blocks.cached(lease.BlockOf(addr)); fresh && e.Phase == PhaseRetained && b.Leased().Has(lease.Offset(addr)) && l.needsTakeOver(&b, addr, id) {
		l.changeEntryUnlessReassigned(&e, func() { l.journal.drop(addr) })
		return nil
	}
	return l.reconcileAddressLocked(ctx, e)
}

// reconcileAddressLocked does the work of [Lessee.reconcileAddress]. The caller holds the lock of
// [identityLocks.lock] for the entry.
func (l *Lessee) reconcileAddressLocked(ctx context.Context, e Entry) error {
	addr, id := e.Addr, e.Identity()
	b, err := l.blocks.read(ctx, lease.BlockOf(addr))
	if err != nil {
		return err
	}
	if !b.IsLeasedTo(l.node.UID, addr) {
		l.changeEntryUnlessReassigned(&e, func() { l.journal.drop(addr) })
		return nil
	}
	switch pin, pinned := b.PinAt(addr); {
	case id.Validate() != nil:
		e.Ahead, e.Evicted = false, false // An earlier release journaled this invalid identity: neither pin nor endpoint can exist.
	case !pinned && e.State == Placing:
		// The update that pins the address may still be in flight, so a second update makes the outcome
		// certain. A SpiderEndpoint that lists the address is ignored, because it dates from an earlier pin.
		err = l.blocks.update(ctx, b.Prefix(), func(b *lease.Block) error { return b.PinForFirstPod(l.node.UID, addr, id, e.podAsBearer()) })
		if err == nil {
			err = l.withdrawPin(ctx, addr, id)
		}
	case pinned && pin.Identity.Same(id):
		named := false
		if !e.isUnrequested() {
			named, err = l.isNamedByEndpoint(ctx, &e)
		}
		if err == nil && !named && !e.isUnrequested() && e.Traits().HasOwnName {
			return nil
		}
		if err == nil && !named {
			err = l.withdrawPin(ctx, addr, id)
		}
		if named {
			if e.State == Placing {
				e.Enter(PhaseRetainedUnconfirmed)
				e.Owner.PodUID = "" // The address of the other family may not be known.
			}
			l.changeEntryUnlessReassigned(&e, func() { l.journal.set(e) })
			return nil
		}
	}
	if err == nil && e.isUnrequested() {
		err = l.removeFromEndpoint(ctx, &e)
	}
	if err != nil {
		return fmt.Errorf("settle which identity owns %s: %w", addr, err)
	}
	l.changeEntryUnlessReassigned(&e, func() { l.journal.set(l.entryAfterUnpinning(&e)) })
	return nil
}

// changeEntryUnlessReassigned runs f with l.mu held. It does nothing if another call has reserved e's
// address, or the journal now shows another owner. That can happen as soon as the pin is removed.
func (l *Lessee) changeEntryUnlessReassigned(e *Entry, f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, ok := l.journal.entries[e.Addr]
	reassigned := ok && now.Identity() != e.Identity()
	if l.stock.isReserved(e.Addr) || reassigned {
		return
	}
	f()
}

// isNamedByEndpoint reports whether the pod's SpiderEndpoint lists the entry's address. If the entry lacks
// the pool, gateway and routes ([Entry.Detail]), they are copied from there. A missing SpiderEndpoint
// gives up no address that a pod may have had, unless the caller has found no pool with which to write it again.
func (l *Lessee) isNamedByEndpoint(ctx context.Context, e *Entry) (bool, error) {
	ep, err := l.cluster.Endpoint(ctx, e.Namespace, e.Pod)
	if errors.Is(err, lease.ErrNotFound) {
		mayBeWrittenAgain := e.PoolKnown() || l.now().Sub(e.Since) <= unfinishedPinGracePeriod
		return e.State != Placing && mayBeWrittenAgain, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the endpoint of %s/%s: %w", e.Namespace, e.Pod, err)
	}
	for _, a := range ep.Addresses {
		if a.Addr == e.Addr {
			if !e.PoolKnown() {
				e.Detail = a.Detail
			}
			return true, nil
		}
	}
	return false, nil
}

// withdrawPin removes the pin of an address that this node leases and no SpiderEndpoint lists. The first
// update marks the pin, and the second removes it. A node that needs the pin in between has to write the
// block. That write makes the removal fail, even if the response to the removal was lost.
//
// Pod and StatefulSet need no second check. Another node that finds the address in a SpiderEndpoint first
// takes the lease from this node. A call on this node waits for [identityLocks.lock].
func (l *Lessee) withdrawPin(ctx context.Context, addr netip.Addr, id lease.Identity) error {
	for _, step := range []func(*lease.Block, netip.Addr, lease.Identity) error{(*lease.Block).MarkReleasing, (*lease.Block).Unpin} {
		err := l.blocks.update(ctx, lease.BlockOf(addr), func(b *lease.Block) error {
			if !b.IsLeasedTo(l.node.UID, addr) {
				return lease.ErrNotLeased
			}
			if !b.IsPinnedTo(addr, id) {
				return nil // Another update has removed the pin.
			}
			if err := step(b, addr, id); err != nil { // The collector has cleared the mark, so the caller decides again.
				return fmt.Errorf("%w: %w", lease.ErrConflict, err)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("withdraw the pin of %s: %w", addr, err)
		}
	}
	return nil
}
