package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// Prepare may place the first addresses of an identity before the pod's ADD asks for them
// ([Request.PlaceAhead]), so that the ADD waits for no request. The caller does not know all
// that the ADD will say. So such an address is the identity's only when an ADD has asked for it
// ([Entry.Ahead]). Until then it is given up
//
//   - if the ADD, or the next pod's, asks for other pools or not for its family;
//   - if the pod will not ask any more ([Lessee.GiveUp]);
//   - if no ADD has come for aheadFor.
//
// The pin is withdrawn then although an endpoint names the address, because no pod was ever
// answered with it. If another node's pod of the identity has found the address by the endpoint,
// its node has taken the lease over first.

// aheadFor is how long an address waits for its ADD. The runtime sends it within seconds, unless
// something else delays the pod, such as a volume.
const aheadFor = 5 * time.Minute

// placeAhead assigns an identity its first addresses, if it has none of any family. If an
// endpoint names some without a pin, as after a restore, the ADD decides about them: giving them
// up would take the name away.
func (l *Lessee) placeAhead(ctx context.Context, r Request, families [][]Pool) error {
	if ep, err := l.endpoint(ctx, &r); err != nil || len(ep.Of(r.Owner.Interface)) > 0 || l.mayInherit(&r, &ep) {
		return err
	}
	if !r.OnlyFrom {
		found, _, err := l.findPinned(ctx, &r, bothFamilies())
		l.unreserve(found)
		if err != nil || len(found) > 0 {
			return err
		}
	}
	r.ahead = true
	placed, err := l.placeNew(ctx, &r, families)
	defer l.unreserve(placed)
	if err == nil {
		_, err = l.assign(&r, slices.Clone(placed))
	}
	if err != nil {
		l.Forget(r.Owner.PodUID) // the ADD goes on, and reads the endpoint again
	}
	return err
}

// mayInherit reports whether an endpoint has an address from another interface of an earlier pod. The ADD may
// find that it is in the same network.
func (l *Lessee) mayInherit(r *Request, ep *Endpoint) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(ep.Addresses, func(a EndpointAddress) bool {
		e := l.entries[a.Addr]
		return e.Owner.PodUID != r.Owner.PodUID || e.Prepared() && !e.Ahead
	})
}

// GiveUp gives up the addresses that were placed ahead for a pod, and retains the others that were prepared for it.
// Call it when the pod will not ask for an address any more. [Lessee.Tidy] does the rest. It reports whether there
// are any.
func (l *Lessee) GiveUp(podUID string) (some bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if (e.Ahead || e.Prepared()) && e.Owner.PodUID == podUID && !l.busy[e.Addr] {
			l.unprepare(e)
			some = true
		}
	}
	return some
}

// Evict takes a retained address from its identity, unless its entry has changed. No sandbox has the address, so
// it goes the way of one that was placed ahead for an ADD that did not come.
func (l *Lessee) Evict(retained Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[retained.Addr]
	if e.State != Retained || !sameEntry(&e, &retained) || l.busy[e.Addr] {
		return false
	}
	e.Ahead = true
	l.giveUp(e)
	return true
}

// giveUp makes an address that was placed ahead one that no pod waits for. The caller holds
// l.mu.
func (l *Lessee) giveUp(e Entry) Entry {
	e.State, e.Owner.PodUID, e.Since = Placing, "", l.now()
	l.set(e)
	return e
}

// unprepare takes an address from the pod that has not asked for it. The caller holds l.mu.
func (l *Lessee) unprepare(e Entry) {
	if e.Ahead {
		l.giveUp(e)
		return
	}
	e.State, e.Owner.PodUID = Retained, ""
	l.set(e)
}

// expireAhead gives up the addresses whose ADD does not come.
func (l *Lessee) expireAhead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Ahead && e.Prepared() && !l.busy[e.Addr] && l.now().Sub(e.Since) > aheadFor {
			l.giveUp(e)
		}
	}
}

// dropMisplaced withdraws the addresses that were placed ahead for an identity and are not what
// the request asks for. The caller has locked the identity.
func (l *Lessee) dropMisplaced(ctx context.Context, r *Request) error {
	l.mu.Lock()
	var misplaced []Entry
	for _, e := range l.entries {
		if e.Ahead && e.Identity() == r.identity() && !r.asksFor(e.Addr) {
			misplaced = append(misplaced, l.giveUp(e))
		}
	}
	l.mu.Unlock()
	for _, e := range misplaced {
		if err := l.settleLocked(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// asksFor reports whether one of the request's pools has the address, and no other one is chosen.
func (r *Request) asksFor(addr netip.Addr) bool {
	return r.leavesRoomFor(addr) && slices.ContainsFunc(r.Families, func(pools []Pool) bool { return inSome(pools, addr) })
}

// anyAhead reports whether an identity has addresses that no ADD has asked for.
func (l *Lessee) anyAhead(id Identity) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Ahead && e.Identity() == id {
			return true
		}
	}
	return false
}

// unname removes an address from the identity's endpoint whose pin has been withdrawn.
func (l *Lessee) unname(ctx context.Context, e *Entry) error {
	ep, err := l.cluster.Endpoint(ctx, e.Namespace, e.Pod)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the endpoint of %s/%s: %w", e.Namespace, e.Pod, err)
	}
	if ep.Node != l.node.Name {
		return nil // it is that of a later pod, and its node writes it
	}
	named := len(ep.Addresses)
	ep.Addresses = slices.DeleteFunc(slices.Clone(ep.Addresses), func(a EndpointAddress) bool { return a.Addr == e.Addr })
	if len(ep.Addresses) == named {
		return nil
	}
	if _, err := l.cluster.PutEndpoint(ctx, ep); err != nil && !errors.Is(err, ErrConflict) {
		return fmt.Errorf("remove %s from the endpoint of %s/%s: %w", e.Addr, e.Namespace, e.Pod, err)
	}
	return nil // after a conflict, the collector removes the address
}
