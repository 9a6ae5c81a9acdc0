package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// A pod may ask for a static address ([Request.Chosen]). If the address is free, its node leases
// it and assigns it like any other. Another node may lease it, though, as part of a reserve or for
// a pod, and only that node's journal knows which. So the address is pinned to the pod
// ([KindPod]): no node assigns it to another pod from then on, and its lessee yields it once it is
// free there (yieldHeld). The pod's node then takes the lease over and removes the pin.

// TakenError means that a chosen address is in use, or kept for an identity.
type TakenError struct {
	Addr netip.Addr
	// Holder is the identity that the address is pinned to. It has the zero value if there is
	// none. A holder of [KindPod] had the address before, or waits for it.
	Holder Identity
	// Node is the node that leases the address, the zero value for none.
	Node Node
	// Entry is the journal's entry of the address. Its Addr is not valid if this node does not
	// lease the address.
	Entry Entry
}

// Error says what is known of the holder.
func (e *TakenError) Error() string {
	foreign, isForeign := e.Holder.Foreign()
	switch {
	case isForeign:
		return fmt.Sprintf("%s is taken by %s", e.Addr, foreign)
	case e.Entry.Addr.IsValid() && e.Entry.Pod != "":
		return fmt.Sprintf("%s is taken: pod %s/%s has it", e.Addr, e.Entry.Namespace, e.Entry.PodName())
	case e.Holder.Kind == KindPod:
		return fmt.Sprintf("%s is taken: it is kept for pod %s/%s", e.Addr, e.Holder.Namespace, e.Holder.Pod)
	case e.Holder != Identity{}:
		return fmt.Sprintf("%s is taken: it belongs to %s/%s (%s)", e.Addr, e.Holder.Namespace, e.Holder.Pod, e.Holder.Interface)
	case e.Node != Node{}:
		return fmt.Sprintf("%s is taken: node %s leases it", e.Addr, e.Node.Name)
	}
	return fmt.Sprintf("%s is taken", e.Addr)
}

// InConflict reports whether an external host uses the address, so that waiting
// for a moment cannot help.
func (e *TakenError) InConflict() bool { return e.Holder.Kind == KindForeign || e.Entry.InConflict() }

// chosenIn returns the address that a request chooses of the family of pools.
func (r *Request) chosenIn(pools []Pool) (netip.Addr, bool) {
	for _, addr := range r.Chosen {
		if familyIs(pools, addr) {
			return addr, true
		}
	}
	return netip.Addr{}, false
}

// leavesRoomFor reports whether a request does not choose another address of the same family.
func (r *Request) leavesRoomFor(addr netip.Addr) bool {
	return !slices.ContainsFunc(r.Chosen, func(c netip.Addr) bool { return c.Is4() == addr.Is4() && c != addr })
}

// lacksChoice reports whether an identity that has to have its chosen addresses lacks one.
func (r *Request) lacksChoice(found []Entry) bool {
	return r.OnlyChosen && slices.ContainsFunc(r.Chosen, func(c netip.Addr) bool {
		return !slices.ContainsFunc(found, func(e Entry) bool { return e.Addr == c })
	})
}

// findsOwnPin reports whether err says that a chosen address is pinned to the request's own identity.
// Its endpoint was deleted then, and a lessee may not write it again. The next attempt takes that address over.
func (r *Request) findsOwnPin(err error, families [][]Pool) bool {
	taken, ok := errors.AsType[*TakenError](err)
	if !ok || !taken.Holder.Same(r.identity()) {
		return false
	}
	for _, p := range slices.Concat(families...) {
		if p.Ranges.Contains(taken.Addr) {
			r.unnamed = append(r.unnamed, EndpointAddress{Interface: r.Owner.Interface, Addr: taken.Addr, Detail: p.Detail(taken.Addr)})
			return true
		}
	}
	return false
}

// singlePod is the identity that a chosen address is pinned to while its pod waits for it.
func (r *Request) singlePod() Identity {
	return cmp.Or(r.HeldFor, Identity{Namespace: r.Namespace, Pod: cmp.Or(r.Bearer, r.Pod), Interface: r.Owner.Interface, Kind: KindPod})
}

// pickChosen marks a chosen address busy. If it is not free, it fails with a [*TakenError].
func (l *Lessee) pickChosen(ctx context.Context, r *Request, pools []Pool, addr netip.Addr) (Entry, error) {
	i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(addr) })
	if i < 0 {
		return Entry{}, fmt.Errorf("no pool of the request has %s", addr)
	}
	if pools[i].Unsurveyed {
		return Entry{}, fmt.Errorf("pool %q: %w", pools[i].Name, ErrUnsurveyed)
	}
	l.cool()
	if !l.reserveFree(addr) {
		if err := l.claimChosen(ctx, r, addr); err != nil {
			return Entry{}, err
		}
	}
	return r.entry(addr, "", time.Time{}, pools[i].Detail(addr)), nil
}

// claimChosen leases a static address and marks it busy, or pins it to the pod that waits for it.
// Such a pin stays until the pod has an address of each family ([Lessee.unhold]).
func (l *Lessee) claimChosen(ctx context.Context, r *Request, addr netip.Addr) error {
	done, err := l.lockTakeOvers(ctx, BlockOf(addr))
	if err != nil {
		return err
	}
	defer done()
	entry, unused := l.reserveUnused(addr)
	taken := &TakenError{Addr: addr, Entry: entry}
	got := false
	err = l.updateBlock(ctx, BlockOf(addr), func(b *Block) error {
		got = b.Choose(l.node, addr, r.singlePod(), unused)
		pin, _ := b.PinAt(addr)
		taken.Holder = pin.Identity
		taken.Node, _ = b.LesseeOf(addr)
		return nil
	})
	if got && err == nil {
		return nil
	}
	if unused {
		l.unreserve([]Entry{{Addr: addr}})
	}
	if err != nil {
		return fmt.Errorf("claim %s: %w", addr, err)
	}
	if taken.Holder == r.singlePod() {
		taken.Holder = Identity{}
	}
	return taken
}

// unhold removes the pin by which the pod of a request has waited for a busy address, if there is one.
func (l *Lessee) unhold(ctx context.Context, r *Request, addr netip.Addr) error {
	l.mu.Lock()
	pin, _ := l.pinned(addr)
	l.mu.Unlock()
	if pin.Identity != r.singlePod() {
		return nil
	}
	return l.removePins(ctx, []Pin{pin})
}

// reserveUnused marks an address busy that has no entry, whether it is leased or not. Otherwise it
// returns the entry.
func (l *Lessee) reserveUnused(addr netip.Addr) (e Entry, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.entries[addr]; ok || l.busy[addr] {
		return e, false
	}
	l.busy[addr] = true
	return Entry{}, true
}

// yieldHeld gives up the leases of free addresses that are pinned to single pods. No pod of this
// node can get them.
func (l *Lessee) yieldHeld() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range l.blocks {
		for _, p := range v.block.Pins {
			if _, used := l.entries[p.Addr]; p.Identity.Kind == KindPod && !used && !l.busy[p.Addr] && l.leased(p.Addr) {
				l.set(Entry{Addr: p.Addr, State: Yielding, Since: l.now()})
			}
		}
	}
}

// leave ends the placement of an address that is pinned to another pod. No pod was answered with it.
func (l *Lessee) leave(addr netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drop(addr)
}
