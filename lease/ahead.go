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
// ([Request.PlaceAhead]), so that the ADD does not wait for the API server. The caller cannot predict the
// whole ADD, so such an address belongs to the identity only once an ADD has asked for it ([Entry.Ahead]).
// Until then the address is given up
//
//   - if the ADD, or the next pod's, asks for other pools or not for its family;
//   - if the pod will not ask any more ([Lessee.GiveUp]);
//   - if no ADD has come within aheadTimeout.
//
// The pin is then withdrawn although an endpoint names the address, because no pod ever received the address.
// If a pod of the identity on another node has found the address through the endpoint, that node has taken
// the lease over first.

// aheadTimeout is how long an address that was placed in advance waits for its pod's ADD. The runtime sends
// the ADD within seconds, unless something else delays the pod, such as a volume.
const aheadTimeout = 5 * time.Minute

// placeAhead assigns an identity its first addresses before the ADD, if the identity has no address of any
// family. If the endpoint names addresses that have no pin, as after a restore, placeAhead leaves the
// decision to the ADD: giving such addresses up later would remove them from the endpoint.
func (l *Lessee) placeAhead(ctx context.Context, r Request, families [][]Pool) error {
	if ep, err := l.fetchEndpoint(ctx, &r); err != nil || len(ep.Of(r.Owner.Interface)) > 0 || l.mayReuseEarlierAddr(&r, &ep) {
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
		l.Forget(r.Owner.PodUID) // The ADD continues the placement, and reads the endpoint again.
	}
	return err
}

// mayReuseEarlierAddr reports whether the endpoint has an address that an earlier pod used on another
// interface. The ADD may find that this address is in the requested network, and reuse it.
func (l *Lessee) mayReuseEarlierAddr(r *Request, ep *Endpoint) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(ep.Addresses, func(a EndpointAddress) bool {
		e := l.entries[a.Addr]
		keptFromEarlierPod := e.Prepared() && !e.Ahead
		return e.Owner.PodUID != r.Owner.PodUID || keptFromEarlierPod
	})
}

// GiveUp gives up the addresses that were placed before a pod's ADD, and retains the other addresses that
// were prepared for the pod. It reports whether there were any of either kind. Call it when the pod will not
// ask for an address any more. [Lessee.Tidy] then withdraws the pins of the addresses that were given up.
func (l *Lessee) GiveUp(podUID string) (some bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		awaitsAdd := e.Ahead || e.Prepared()
		if awaitsAdd && e.Owner.PodUID == podUID && !l.busy[e.Addr] {
			l.undoPrepare(e)
			some = true
		}
	}
	return some
}

// Evict takes a retained address away from its identity, unless the entry has changed since the caller read
// it. No sandbox uses the address, so it is given up like an address that was placed for an ADD that never
// came.
func (l *Lessee) Evict(retained Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[retained.Addr]
	if e.State != Retained || !sameEntry(&e, &retained) || l.busy[e.Addr] {
		return false
	}
	e.Ahead = true
	l.markGivenUp(e)
	return true
}

// markGivenUp detaches an address that was placed before its ADD from the pod, so that [Lessee.Tidy]
// withdraws the pin. It returns the new entry. The caller holds l.mu.
func (l *Lessee) markGivenUp(e Entry) Entry {
	e.State, e.Owner.PodUID, e.Since = Placing, "", l.now()
	l.setEntry(e)
	return e
}

// undoPrepare takes a prepared address away from a pod that has not asked for it. The address is given up if
// it was newly placed, and retained otherwise. The caller holds l.mu.
func (l *Lessee) undoPrepare(e Entry) {
	if e.Ahead {
		l.markGivenUp(e)
		return
	}
	e.State, e.Owner.PodUID = Retained, ""
	l.setEntry(e)
}

// expirePlacedAhead gives up the addresses that have waited longer than aheadTimeout for their pod's ADD.
func (l *Lessee) expirePlacedAhead() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Ahead && e.Prepared() && !l.busy[e.Addr] && l.now().Sub(e.Since) > aheadTimeout {
			l.markGivenUp(e)
		}
	}
}

// dropMisplaced withdraws the addresses that were placed for an identity before its ADD, if the request does
// not ask for them. The caller has locked the identity.
func (l *Lessee) dropMisplaced(ctx context.Context, r *Request) error {
	l.mu.Lock()
	var misplaced []Entry
	for _, e := range l.entries {
		if e.Ahead && e.Identity() == r.identity() && !r.asksFor(e.Addr) {
			misplaced = append(misplaced, l.markGivenUp(e))
		}
	}
	l.mu.Unlock()
	for _, e := range misplaced {
		if err := l.reconcileAddressLocked(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// asksFor reports whether addr is in one of the request's pools, and the request names no other static
// address of that family.
func (r *Request) asksFor(addr netip.Addr) bool {
	return r.allowsAddr(addr) && slices.ContainsFunc(r.Families, func(pools []Pool) bool { return anyPoolContains(pools, addr) })
}

// hasPlacedAhead reports whether an identity has addresses that no ADD has asked for.
func (l *Lessee) hasPlacedAhead(id Identity) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Ahead && e.Identity() == id {
			return true
		}
	}
	return false
}

// removeFromEndpoint removes an address from its identity's endpoint, after the address's pin has been
// withdrawn.
func (l *Lessee) removeFromEndpoint(ctx context.Context, e *Entry) error {
	ep, err := l.cluster.Endpoint(ctx, e.Namespace, e.Pod)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the endpoint of %s/%s: %w", e.Namespace, e.Pod, err)
	}
	if ep.Node != l.node.Name {
		return nil // The endpoint belongs to a later pod, whose node writes it.
	}
	named := len(ep.Addresses)
	ep.Addresses = slices.DeleteFunc(slices.Clone(ep.Addresses), func(a EndpointAddress) bool { return a.Addr == e.Addr })
	if len(ep.Addresses) == named {
		return nil
	}
	if _, err := l.cluster.PutEndpoint(ctx, ep); err != nil && !errors.Is(err, ErrConflict) {
		return fmt.Errorf("remove %s from the endpoint of %s/%s: %w", e.Addr, e.Namespace, e.Pod, err)
	}
	return nil // After a conflict, the collector removes the address.
}
