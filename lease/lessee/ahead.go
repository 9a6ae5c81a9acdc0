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

// An early round makes an identity's requests after its pod is bound to this node, so that the ADD does not wait for
// the API server. It confirms or takes over the kept addresses, and leaves an interface alone for which the journal has
// an address of this very pod.
//
// With [Plan.PlaceAhead] it also assigns and pins ("places") the identity's first addresses. The caller
// cannot predict the whole ADD, so such an address belongs to the identity only once an ADD has asked for it
// ([Entry.Ahead]). Until then the address is given up
//
//   - if the ADD, or the next pod's, asks for other pools or not for its family;
//   - if the pod will not ask any more ([Lessee.GiveUp]);
//   - if no ADD has come within preparedAddrTimeout.
//
// The pin is then withdrawn although an endpoint names the address, because no pod ever received the address.
// If a pod of the identity on another node has found the address through the endpoint, that node has taken
// the lease over first.

// preparedAddrTimeout is how long an address that was pinned before its pod's ADD waits for that ADD. The runtime
// sends the ADD within seconds, unless something else delays the pod, such as a volume.
const preparedAddrTimeout = 5 * time.Minute

// mayPlaceAhead reports whether an early round may pin new addresses. It may not if the endpoint lists any for the
// interface, as after a restore, because giving the new ones up would remove those. Nor may it if the endpoint lists one
// that an earlier pod used on another interface, which the ADD may find to be in the requested network. A rebuilt journal
// cannot tell such an address from the pod's own.
func (l *Lessee) mayPlaceAhead(r *Round) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return r.PlaceAhead && !slices.ContainsFunc(r.Holdings.Endpoint.Addresses, func(a lease.EndpointAddress) bool {
		e := l.journal.entries[a.Addr]
		keptFromEarlierPod := e.Prepared() && !e.Ahead
		return a.Interface == r.Owner.Interface || e.Owner.PodUID != r.Owner.PodUID || keptFromEarlierPod || e.SandboxUnknown()
	})
}

// GiveUp undoes the early rounds of a pod that will send no further ADD. Addresses that were newly pinned
// for the pod are given up, and [Lessee.Tidy] later removes their pins. Addresses that the pod took over from
// an earlier pod are retained for the next pod. GiveUp reports whether it changed any address.
func (l *Lessee) GiveUp(podUID string) (anyChanged bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		awaitsAdd := e.Ahead || e.Prepared()
		if awaitsAdd && e.Owner.PodUID == podUID && !l.stock.isReserved(e.Addr) {
			l.takeBackPreparedAddr(e)
			anyChanged = true
		}
	}
	return anyChanged
}

// Evict gives up an address that no sandbox uses and that is only retained for a future pod. [Lessee.Tidy]
// later removes the pin, although the endpoint lists the address. Evict reports false and does nothing if the
// journal entry has changed since the caller read it, or another call is about to assign the address.
func (l *Lessee) Evict(retained Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.journal.entries[retained.Addr]
	if e.State != Retained || !sameEntry(&e, &retained) || l.stock.isReserved(e.Addr) {
		return false
	}
	e.Evicted = true
	l.markForUnpinning(e)
	return true
}

// markForUnpinning detaches an address from a pod whose ADD never asked for it, so that [Lessee.Tidy] removes the
// pin. It returns the new journal entry. The caller holds l.mu.
func (l *Lessee) markForUnpinning(e Entry) Entry {
	e.Enter(PhaseUnrequested)
	e.Owner.PodUID, e.Since = "", l.now()
	l.journal.set(e)
	return e
}

// takeBackPreparedAddr takes back an address that an early round assigned and no ADD asked for. A newly pinned
// address is given up. Any other address is retained for the next pod. The caller holds l.mu.
func (l *Lessee) takeBackPreparedAddr(e Entry) {
	if e.Ahead {
		l.markForUnpinning(e)
		return
	}
	e.Enter(PhaseRetainedUnconfirmed)
	e.Owner.PodUID = ""
	l.journal.set(e)
}

// expireAddrsAwaitingAdd gives up the addresses that have waited longer than preparedAddrTimeout for their
// pod's ADD.
func (l *Lessee) expireAddrsAwaitingAdd() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		if e.Ahead && e.Prepared() && !l.stock.isReserved(e.Addr) && l.now().Sub(e.Since) > preparedAddrTimeout {
			l.markForUnpinning(e)
		}
	}
}

// unpinUnrequestedAddrs unpins the addresses that were pinned in advance for the request's interface, but that the
// request does not ask for, and those that an external host uses. The caller holds the lock of [identityLocks.lock].
func (l *Lessee) unpinUnrequestedAddrs(ctx context.Context, r *Round) error {
	l.mu.Lock()
	var misplaced []Entry
	for _, e := range l.journal.entries {
		if e.isUnrequested() && e.Identity() == r.Identity() && (e.UsedBy != "" || !r.asksFor(e.Addr)) {
			misplaced = append(misplaced, l.markForUnpinning(e))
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

// asksFor reports whether addr is in one of the plan's pools, and the plan names no other static
// address of that family.
func (p *Plan) asksFor(addr netip.Addr) bool {
	return p.allowsAddr(addr) && anyPoolContains(p.Pools(), addr)
}

// removeFromEndpoint removes an entry's address from the SpiderEndpoint. The address's pin is already gone. No other
// writer removes it while the pod waits, so the entry has to stay until this succeeds.
func (l *Lessee) removeFromEndpoint(ctx context.Context, e *Entry) (err error) {
	for range maxPinningAttempts {
		var ep lease.Endpoint
		if ep, err = l.cluster.Endpoint(ctx, e.Namespace, e.Pod); errors.Is(err, lease.ErrNotFound) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the endpoint of %s/%s: %w", e.Namespace, e.Pod, err)
		}
		if ep.Node != l.node.Name || !ep.Has(e.Addr) {
			return nil // The endpoint of a later pod is written by that pod's node.
		}
		ep.Addresses = slices.DeleteFunc(slices.Clone(ep.Addresses), func(a lease.EndpointAddress) bool { return a.Addr == e.Addr })
		if _, err = l.cluster.PutEndpoint(ctx, ep); err == nil {
			return nil
		} else if !errors.Is(err, lease.ErrConflict) {
			break
		}
	}
	return fmt.Errorf("remove %s from the endpoint of %s/%s: %w", e.Addr, e.Namespace, e.Pod, err)
}
