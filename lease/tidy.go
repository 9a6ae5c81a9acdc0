package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// placingGrace is how long the unfinished placement of a deleted sandbox is kept for
// the pod's next attempt. A pin that no endpoint names is kept as long, because the
// agent of the pod's node may write the endpoint again.
const placingGrace = time.Minute

// Tidy brings the journal up to date with the time and with the changes of other nodes.
// Addresses that have cooled down become free, yields are finished, entries without a
// lease are dropped, and identities without a pin lose their address. Tidy reads from
// the cluster only the blocks of addresses that seem to be lost. It returns the errors
// of what it could not finish, and the next call continues.
func (l *Lessee) Tidy(ctx context.Context) error {
	if !l.isStarted() {
		return ErrNotStarted
	}
	l.cool()
	l.expireAhead()
	err := l.flush()
	for _, addr := range l.doubtful() {
		err = errors.Join(err, l.settle(ctx, addr))
	}
	l.yieldHeld()
	return errors.Join(err, l.pinForeign(ctx), l.flush(), l.finishYields(ctx))
}

func (l *Lessee) isStarted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.started
}

// rest makes an address cool down for a time that begins now.
func (l *Lessee) rest(e *Entry, d time.Duration) {
	now := l.now()
	e.State, e.Began, e.Until, e.Since = Cooling, now, now.Add(d), now.Add(d-l.coolDown)
}

// FreeAt returns when the rest of a Cooling address ends. For any other state it
// returns the zero time.
func (l *Lessee) FreeAt(e *Entry) time.Time {
	if e.State != Cooling {
		return time.Time{}
	}
	if !e.Until.IsZero() {
		return e.Until
	}
	return e.Since.Add(l.coolDown)
}

// EndRest frees addresses before they have cooled down, because the caller has seen that the
// sandboxes in [Entry.Netns] are gone. It ignores entries that do not await that
// ([Entry.AwaitsSandbox]) or have changed since they were read.
func (l *Lessee) EndRest(entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	some := false
	for _, e := range entries {
		now := l.entries[e.Addr]
		if now.AwaitsSandbox() && now.Began.Equal(e.Began) && !l.busy[e.Addr] {
			l.drop(e.Addr)
			l.freed[e.Addr], some = l.now(), true
		}
	}
	if some {
		l.notifyFreed()
	}
}

// cool frees the addresses that have cooled down, and drops cooling ones whose lease is
// gone. It goes by the cached blocks, which are at least as new as this node's last
// write.
func (l *Lessee) cool() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	some := false
	for addr, e := range l.entries {
		switch {
		case l.busy[addr]:
		case e.State == Cooling && !now.Before(l.FreeAt(&e)):
			l.drop(addr)
			l.freed[addr], some = now, true
		case e.State == Cooling && !l.leased(addr):
			l.drop(addr)
		case e.State == Assigned && e.Moved == l.leased(addr):
			e.Moved = !e.Moved
			l.set(e)
		}
	}
	if some {
		l.notifyFreed()
	}
	for prefix, v := range l.blocks {
		_, queued := l.updates[prefix]
		if !queued && v.block.LeasedTo(l.node.UID) == 0 {
			l.uncache(prefix)
		}
	}
}

// doubtful returns the addresses, in order, for which cluster and journal may differ.
func (l *Lessee) doubtful() []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	var doubtful []netip.Addr
	for addr, e := range l.entries {
		if l.inDoubt(&e) {
			doubtful = append(doubtful, addr)
		}
	}
	for _, v := range l.blocks {
		for _, p := range v.block.Pins {
			if _, ok := l.entries[p.Addr]; !ok && l.leased(p.Addr) && p.Identity.Lasts() {
				doubtful = append(doubtful, p.Addr)
			}
		}
	}
	slices.SortFunc(doubtful, netip.Addr.Compare)
	return doubtful
}

// doubt returns the entry of an address and whether it is in doubt. For a pinned address
// without an entry it returns a Retained one: the journal was lost, or the node took
// the address over and then did not assign it.
func (l *Lessee) doubt(addr netip.Addr) (Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.entries[addr]; ok {
		return e, l.inDoubt(&e)
	}
	pin, ok := l.pinned(addr)
	id := pin.Identity
	return Entry{
		Addr: addr, State: Retained, Since: l.now(), Owner: Owner{Interface: id.Interface},
		Namespace: id.Namespace, Pod: id.Pod, Kind: id.Kind, Sticky: true,
	}, ok && l.leased(addr)
}

// inDoubt reports whether cluster and journal may differ about an entry:
//   - a Retained address has no lease or pin, or its pool is not known;
//   - the identity has another address instead;
//   - a placement was given up, and not continued for placingGrace, or was made ahead of an
//     ADD that will not come.
//
// The caller holds l.mu.
func (l *Lessee) inDoubt(e *Entry) bool {
	if e.State != Retained && e.State != Placing {
		return false
	}
	if l.isReplaced(e) {
		return true
	}
	if e.State == Placing {
		return e.GivenUp() && (e.Ahead && e.Owner.PodUID == "" || l.now().Sub(e.Since) > placingGrace)
	}
	pin, ok := l.pinned(e.Addr)
	return !e.PoolKnown() || !l.leased(e.Addr) || !ok || !pin.Identity.Same(e.Identity())
}

// isReplaced reports whether the identity has other addresses instead of this one:
// another one of the same family, or all those that its pod was answered with. The
// caller holds l.mu.
func (l *Lessee) isReplaced(e *Entry) bool {
	others, together := 0, 0
	for _, o := range l.entries {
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

// settle decides by quorum reads whether an address in doubt is still the identity's:
//
//  1. The address is not leased to this node: drop the entry.
//  2. An endpoint names the address, and it is pinned: retain it, unless it was placed ahead
//     of an ADD that has not come.
//  3. It is pinned to a virtual machine: leave it to the collector, which looks the bearers and the claims up.
//  4. Otherwise withdraw the pin, if there may be one, and let the address cool down.
func (l *Lessee) settle(ctx context.Context, addr netip.Addr) error {
	e, ok := l.doubt(addr)
	if !ok {
		return nil
	}
	judged := e.Identity()
	done, err := l.lockPins(ctx, judged)
	if err != nil {
		return err
	}
	defer done()
	if e, ok = l.doubt(addr); !ok || e.Identity() != judged {
		return nil
	}
	if e.State == Retained && e.Owner.PodUID != "" && l.isTakenOver(&e) {
		l.changeEntry(&e, func() { l.drop(addr) })
		return nil
	}
	return l.settleLocked(ctx, e)
}

// isTakenOver reports whether the watch has shown that another node leases the address of an identity. That needs
// no read: the cached block is at least as new as this node's last write. An entry without a pod's UID may be that
// of a take-over which is under way.
func (l *Lessee) isTakenOver(e *Entry) bool {
	b, ok := l.cached(BlockOf(e.Addr))
	return ok && b.Leased().Has(Offset(e.Addr)) && l.isElsewhere(&b, e.Addr, e.Identity())
}

// settleLocked is settle for an entry whose identity the caller has locked.
func (l *Lessee) settleLocked(ctx context.Context, e Entry) error {
	addr, judged := e.Addr, e.Identity()
	b, err := l.read(ctx, BlockOf(addr))
	if err != nil {
		return err
	}
	if !b.LeasedTo(l.node.UID).Has(Offset(addr)) {
		l.changeEntry(&e, func() { l.drop(addr) })
		return nil
	}
	switch pin, pinned := b.PinAt(addr); {
	case judged.Validate() != nil:
		e.Ahead = false // an earlier release has journaled it: neither a pin nor an endpoint can exist
	case !pinned && e.State == Placing:
		// The update that pins the address may still be under way. Another one settles
		// it. If an endpoint names the address, that is from an earlier pin.
		err = l.updateBlock(ctx, b.prefix, func(b *Block) error { return b.Pin(l.node.UID, addr, judged) })
		if err == nil {
			err = l.withdraw(ctx, &e)
		}
	case pinned && pin.Identity.Same(judged):
		named := false
		if !e.Ahead {
			named, err = l.namedByEndpoint(ctx, &e)
		}
		if err == nil && !named && !e.Ahead && judged.Kind != "" {
			return nil
		}
		if err == nil && !named {
			err = l.withdraw(ctx, &e)
		}
		if named {
			if e.State == Placing {
				e.Owner.PodUID = "" // the address of the other family may not be known
			}
			e.State = Retained
			l.changeEntry(&e, func() { l.set(e) })
			return nil
		}
	}
	if err == nil && e.Ahead {
		err = l.unname(ctx, &e)
	}
	if err != nil {
		return fmt.Errorf("settle which identity owns %s: %w", addr, err)
	}
	l.changeEntry(&e, func() {
		cooling := Entry{Addr: addr, Netns: e.Netns}
		l.rest(&cooling, l.coolDown)
		l.set(cooling)
	})
	return nil
}

// lockPins waits until no other call is under way for an identity, Adopt included.
func (l *Lessee) lockPins(ctx context.Context, id Identity) (done func(), err error) {
	adopted, err := l.adoptions.lock(ctx, id.name()) // first: no ADD waits for this one
	if err != nil {
		return nil, fmt.Errorf("addresses of %s are still being adopted: %w", id, err)
	}
	called, err := l.lockIdentity(ctx, id)
	if err != nil {
		adopted()
		return nil, err
	}
	return func() { called(); adopted() }, nil
}

// changeEntry runs f with l.mu held. It does nothing if the address is busy or has gone
// to another identity, which can happen as soon as its pin is withdrawn.
func (l *Lessee) changeEntry(e *Entry, f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, ok := l.entries[e.Addr]
	if l.busy[e.Addr] || ok && now.Identity() != e.Identity() {
		return
	}
	f()
}

// namedByEndpoint reports whether the identity's endpoint names the address. If the
// entry has no detail, it gets the endpoint's.
func (l *Lessee) namedByEndpoint(ctx context.Context, e *Entry) (bool, error) {
	ep, err := l.cluster.Endpoint(ctx, e.Namespace, e.Pod)
	if errors.Is(err, ErrNotFound) {
		return l.livesElsewhere(ctx, e)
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

// livesElsewhere reports whether a pod on another node may have the address although
// there is no endpoint. That happens if the endpoint was deleted by hand, and the lease
// came here after the pod had confirmed the address. The agent of that node writes the
// endpoint again within placingGrace. For an address that is being placed the answer is
// no, because no pod was ever answered with it.
func (l *Lessee) livesElsewhere(ctx context.Context, e *Entry) (bool, error) {
	if e.State == Placing || l.now().Sub(e.Since) > placingGrace {
		return false, nil
	}
	at, err := l.cluster.PodAt(ctx, e.Namespace, e.PodName())
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look %s/%s up: %w", e.Namespace, e.PodName(), err)
	}
	return at.Node != "" && at.Node != l.node.Name && !at.Finished, nil
}

// withdraw removes a pin in this node's lease that no endpoint names, in two updates.
// Between them the pin is marked. A node that needs the pin has to write the block, and
// the removal then fails even if its answer was lost. No second check for pod and
// StatefulSet is needed: a node that finds the address by an endpoint first takes the
// lease from this node, and a call on this node waits for the identity's lock.
func (l *Lessee) withdraw(ctx context.Context, e *Entry) error {
	for _, step := range []func(*Block, netip.Addr, Identity) error{(*Block).MarkReleasing, (*Block).Unpin} {
		err := l.updateBlock(ctx, BlockOf(e.Addr), func(b *Block) error {
			if !b.LeasedTo(l.node.UID).Has(Offset(e.Addr)) {
				return ErrNotLeased
			}
			if pin, ok := b.PinAt(e.Addr); !ok || !pin.Identity.Same(e.Identity()) {
				return nil // another update has removed it
			}
			return step(b, e.Addr, e.Identity())
		})
		if err != nil {
			return fmt.Errorf("withdraw the pin of %s: %w", e.Addr, err)
		}
	}
	return nil
}
