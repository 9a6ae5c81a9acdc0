package lease

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
)

// An address belongs to a network. The next pod of a StatefulSet or virtual machine may have that network on
// another interface, or not at all. The caller knows the networks, and rates how well each pinned address
// suits the requested interface ([Request.Match]). The interface gets the best address that no other
// interface of the pod has.

// Kept describes an address that is already pinned for a pod, so that [Request.Match] can rate it.
type Kept struct {
	Addr netip.Addr
	// Interface is the name of the interface that had the address last.
	Interface string
	// Network is the name of the CNI network ([Entry.Network]). It is empty for an address that is known only
	// from a SpiderEndpoint.
	Network string
	Detail  json.RawMessage
}

// Match says how well an already pinned address suits an interface of the next pod.
type Match int

const (
	// NoMatch means that the interface does not get the address.
	NoMatch Match = iota
	// Usable means that the address works on this interface, and comes from an interface and a network that
	// the pod no longer has.
	Usable
	// SameInterface means that this interface had the address, but was attached to another network then.
	SameInterface
	// SameNetwork means that another interface had the address in this network.
	SameNetwork
	// SamePlace means that this interface had the address in this network.
	SamePlace
)

func (e *Entry) asMatchCandidate() Kept {
	return Kept{Addr: e.Addr, Interface: e.Owner.Interface, Network: e.Network, Detail: e.Detail}
}

func (a *EndpointAddress) asMatchCandidate() Kept {
	return Kept{Addr: a.Addr, Interface: a.Interface, Detail: a.Detail}
}

// matchLevelOf returns how well an address matches the request. A static address of the request matches best.
func (r *Request) matchLevelOf(k Kept) Match {
	switch {
	case slices.Contains(r.Chosen, k.Addr):
		return SamePlace
	case r.Match != nil:
		return r.Match(k)
	case k.Interface == r.Owner.Interface:
		return SamePlace
	}
	return NoMatch
}

// isOnOtherInterface reports whether the request's pod has addr on an interface other than the requested one.
// The caller holds l.mu.
func (l *Lessee) isOnOtherInterface(r *Request, addr netip.Addr) bool {
	e := l.journal.entries[addr]
	return e.InUse() && e.Owner.PodUID == r.Owner.PodUID && e.Owner != r.Owner
}

// displacedInterfacePrefix is prepended to the interface name of a parked address ([EndpointAddress.Parked]).
// No real interface has a colon in its name.
const displacedInterfacePrefix = "was:"

// Parked reports whether the address was displaced from its interface by another address. The endpoint keeps
// a parked address under a placeholder interface name, because a later interface of the pod may ask for it.
func (a *EndpointAddress) Parked() bool {
	return strings.HasPrefix(a.Interface, displacedInterfacePrefix)
}

// Park appends an address to a list, under an unused placeholder interface name ([EndpointAddress.Parked]). No address
// of the other IP family shares that name, because a SpiderEndpoint stores one network for each interface.
func Park(list []EndpointAddress, a EndpointAddress) []EndpointAddress {
	if !a.Parked() {
		a.Interface = displacedInterfacePrefix + a.Interface
	}
	for slices.ContainsFunc(list, func(b EndpointAddress) bool { return b.Interface == a.Interface }) {
		a.Interface += "+"
	}
	return append(list, a)
}

// SamePlace reports whether two addresses have the same interface and IP family. A SpiderEndpoint can store
// only one address per interface and family.
func (a *EndpointAddress) SamePlace(b EndpointAddress) bool {
	return a.Interface == b.Interface && a.Addr.Is4() == b.Addr.Is4()
}

// lastUseOfAddr returns where an address of a SpiderEndpoint was last used. If this node retains the address
// for the request's pod, the journal entry is the more recent source. Otherwise the SpiderEndpoint's data is
// returned. The caller holds l.mu.
func (l *Lessee) lastUseOfAddr(r *Request, a *EndpointAddress) Kept {
	if e := l.journal.entries[a.Addr]; e.State == Retained && e.PoolKnown() && e.Identity().Same(r.identity()) && l.cache.isLeased(a.Addr) {
		return e.asMatchCandidate()
	}
	return a.asMatchCandidate()
}

// isTie reports whether several addresses of the endpoint have the rating match, and the journal does not show that
// one of them was used by a later pod than the first. An interface's own address is in no tie.
func (l *Lessee) isTie(r *Request, ep *Endpoint, pools []Pool, match Match) bool {
	if match == SamePlace {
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
func (l *Lessee) matchingAddrs(r *Request, list []EndpointAddress, pools []Pool, match Match) []EndpointAddress {
	return slices.DeleteFunc(slices.Clone(list), func(a EndpointAddress) bool {
		return !isFamilyOfPools(pools, a.Addr) || !l.isAllowedAtMatchLevel(r, l.lastUseOfAddr(r, &a), match)
	})
}

// refreshDisputedLeases reads the block of each address that the journal rates otherwise than an endpoint of another
// pod. The journal is the more recent source only while this node has the lease, and the cache may not show a
// take-over yet.
func (l *Lessee) refreshDisputedLeases(ctx context.Context, r *Request, ep *Endpoint, pools []Pool) error {
	l.mu.Lock()
	disputed := slices.DeleteFunc(slices.Clone(ep.Addresses), func(a EndpointAddress) bool {
		e := l.journal.entries[a.Addr]
		return !isFamilyOfPools(pools, a.Addr) || e.State != Retained || e.Owner.PodUID == ep.PodUID ||
			r.matchLevelOf(l.lastUseOfAddr(r, &a)) == r.matchLevelOf(a.asMatchCandidate())
	})
	l.mu.Unlock()
	for _, a := range disputed {
		if _, err := l.blocks.read(ctx, BlockOf(a.Addr)); err != nil {
			return err
		}
	}
	return nil
}

// mustKeep returns the error of [Request.MustKeep] for an address of the endpoint, unless a static address overrides it.
func (r *Request) mustKeep(a *EndpointAddress) error {
	isOverridden := r.OnlyChosen && !r.allowsAddr(a.Addr)
	if r.MustKeep == nil || isOverridden {
		return nil
	}
	return r.MustKeep(a.asMatchCandidate())
}

// checkNoRequiredAddrIsReplaced fails if a new address of these families would replace one that the pod must keep.
func (l *Lessee) checkNoRequiredAddrIsReplaced(ctx context.Context, r *Request, families [][]Pool) error {
	ep, err := l.endpoints.fetch(ctx, r)
	for _, a := range ep.Addresses {
		refusal := r.mustKeep(&a)
		if refusal == nil || !slices.ContainsFunc(families, func(pools []Pool) bool { return isFamilyOfPools(pools, a.Addr) }) {
			continue
		}
		b, err := l.blocks.read(ctx, BlockOf(a.Addr))
		if err != nil {
			return err
		}
		if pin, _ := b.PinAt(a.Addr); pin.Identity.Same(r.identity()) {
			return refusal
		}
	}
	return err
}
