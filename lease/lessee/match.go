package lessee

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// An address belongs to a network. The next pod of a StatefulSet or virtual machine may have that network on
// another interface, or not at all. The caller knows the networks, and rates how well each pinned address
// suits the requested interface ([Request.Match]). The interface gets the best address that no other
// interface of the pod has.

func (e *Entry) asMatchCandidate() lease.Kept {
	return lease.Kept{Addr: e.Addr, Interface: e.Owner.Interface, Network: e.Network, Detail: e.Detail}
}

func keptInEndpoint(a *lease.EndpointAddress) lease.Kept {
	return lease.Kept{Addr: a.Addr, Interface: a.Interface, Detail: a.Detail}
}

// matchLevelOf returns how well an address matches the request. A static address of the request matches best.
func (r *Request) matchLevelOf(k lease.Kept) lease.Match {
	switch {
	case slices.Contains(r.Chosen, k.Addr):
		return lease.SamePlace
	case r.Match != nil:
		return r.Match(k)
	case k.Interface == r.Owner.Interface:
		return lease.SamePlace
	}
	return lease.NoMatch
}

// isOnOtherInterface reports whether the request's pod has addr on an interface other than the requested one.
// The caller holds l.mu.
func (l *Lessee) isOnOtherInterface(r *Request, addr netip.Addr) bool {
	e := l.journal.entries[addr]
	return e.InUse() && e.Owner.PodUID == r.Owner.PodUID && e.Owner != r.Owner
}

// lastUseOfAddr returns where an address of a SpiderEndpoint was last used. If this node retains the address
// for the request's pod, the journal entry is the more recent source. Otherwise the SpiderEndpoint's data is
// returned. The caller holds l.mu.
func (l *Lessee) lastUseOfAddr(r *Request, a *lease.EndpointAddress) lease.Kept {
	if e := l.journal.entries[a.Addr]; e.State == Retained && e.PoolKnown() && e.Identity().Same(r.identity()) && l.cache.isLeased(a.Addr) {
		return e.asMatchCandidate()
	}
	return keptInEndpoint(a)
}

// isTie reports whether several addresses of the endpoint have the rating match, and the journal does not show that
// one of them was used by a later pod than the first. An interface's own address is in no tie.
func (l *Lessee) isTie(r *Request, ep *lease.Endpoint, pools []Pool, match lease.Match) bool {
	if match == lease.SamePlace {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	equals := l.matchingAddrs(r, ep.Addresses, pools, match)
	var first, last Entry
	for _, a := range equals {
		if e := l.journal.entries[a.Addr]; e.Sticky && e.Identity().Same(r.identity()) && !e.Prepared() {
			if !first.Addr.IsValid() {
				first = e
			}
			if enteredStateLater(&e, &last) {
				last = e
			}
		}
	}
	return len(equals) > 1 && first.Owner.PodUID == last.Owner.PodUID
}

// matchingAddrs returns the addresses of the pools' IP family that the requested interface may get, and that have the
// rating match. The caller holds l.mu.
func (l *Lessee) matchingAddrs(r *Request, list []lease.EndpointAddress, pools []Pool, match lease.Match) []lease.EndpointAddress {
	return slices.DeleteFunc(slices.Clone(list), func(a lease.EndpointAddress) bool {
		return !isFamilyOfPools(pools, a.Addr) || !l.isAllowedAtMatchLevel(r, l.lastUseOfAddr(r, &a), match)
	})
}

// refreshDisputedLeases reads the block of each address that the journal rates otherwise than an endpoint of another
// pod. The journal is the more recent source only while this node has the lease, and the cache may not show a
// take-over yet.
func (l *Lessee) refreshDisputedLeases(ctx context.Context, r *Request, ep *lease.Endpoint, pools []Pool) error {
	l.mu.Lock()
	disputed := slices.DeleteFunc(slices.Clone(ep.Addresses), func(a lease.EndpointAddress) bool {
		e := l.journal.entries[a.Addr]
		return !isFamilyOfPools(pools, a.Addr) || e.State != Retained || e.Owner.PodUID == ep.PodUID ||
			r.matchLevelOf(l.lastUseOfAddr(r, &a)) == r.matchLevelOf(keptInEndpoint(&a))
	})
	l.mu.Unlock()
	for _, a := range disputed {
		if _, err := l.blocks.read(ctx, lease.BlockOf(a.Addr)); err != nil {
			return err
		}
	}
	return nil
}

// mustKeep returns the error of [Request.MustKeep] for an address of the endpoint, unless a static address overrides it.
func (r *Request) mustKeep(a *lease.EndpointAddress) error {
	isOverridden := r.OnlyChosen && !r.allowsAddr(a.Addr)
	if r.MustKeep == nil || isOverridden {
		return nil
	}
	return r.MustKeep(keptInEndpoint(a))
}

// checkNoRequiredAddrIsReplaced fails if a new address of these families would replace one that the pod must keep.
func (l *Lessee) checkNoRequiredAddrIsReplaced(ctx context.Context, r *Request, families [][]Pool) error {
	ep, err := l.endpoints.fetch(ctx, r)
	for _, a := range ep.Addresses {
		refusal := r.mustKeep(&a)
		if refusal == nil || !slices.ContainsFunc(families, func(pools []Pool) bool { return isFamilyOfPools(pools, a.Addr) }) {
			continue
		}
		b, err := l.blocks.read(ctx, lease.BlockOf(a.Addr))
		if err != nil {
			return err
		}
		if pin, _ := b.PinAt(a.Addr); pin.Identity.Same(r.identity()) {
			return refusal
		}
	}
	return err
}
