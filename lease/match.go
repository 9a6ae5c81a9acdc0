package lease

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
)

// An address belongs to a network, and the next pod of an identity may have that network on another
// interface, or not at all. The caller knows the networks, and says how well each address of the identity
// matches the interface of a request ([Request.Match]). The interface gets the best one that no other
// interface of the pod has.

// Kept describes an address that an identity already owns, for [Request.Match].
type Kept struct {
	Addr netip.Addr
	// Interface is the name of the interface that had the address last.
	Interface string
	// Network is the name of the CNI network ([Entry.Network]). It is empty for an address that only an
	// endpoint names.
	Network string
	Detail  json.RawMessage
}

// Match says how well an address of an identity matches an interface.
type Match int

const (
	// NoMatch means that the interface does not get the address.
	NoMatch Match = iota
	// Usable means that the address works on this interface, and comes from an interface and a network that
	// the pod no longer has.
	Usable
	// SameInterface means that this interface had the address, but in the network that it was attached to
	// before.
	SameInterface
	// SameNetwork means that another interface had the address in this network.
	SameNetwork
	// SamePlace means that this interface had the address in this network.
	SamePlace
)

func (e *Entry) asKept() Kept {
	return Kept{Addr: e.Addr, Interface: e.Owner.Interface, Network: e.Network, Detail: e.Detail}
}

func (a *EndpointAddress) asKept() Kept {
	return Kept{Addr: a.Addr, Interface: a.Interface, Detail: a.Detail}
}

// match returns how well an address matches the request. A static address of the request matches best.
func (r *Request) match(k Kept) Match {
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

// isOnOtherInterface reports whether the pod of a request has an address on another interface. The caller
// holds l.mu.
func (l *Lessee) isOnOtherInterface(r *Request, addr netip.Addr) bool {
	e := l.entries[addr]
	return e.State == Assigned && !e.Prepared() && e.Owner.PodUID == r.Owner.PodUID && e.Owner != r.Owner
}

// parkedPrefix is prepended to the interface name of a parked address ([EndpointAddress.Parked]). No real
// interface has a colon in its name.
const parkedPrefix = "was:"

// Parked reports whether the address was displaced from its interface by another address. The endpoint keeps
// a parked address under a placeholder interface name, because a later interface of the pod may ask for it.
func (a *EndpointAddress) Parked() bool { return strings.HasPrefix(a.Interface, parkedPrefix) }

// Park appends an address to a list, under an unused placeholder interface name ([EndpointAddress.Parked]).
func Park(list []EndpointAddress, a EndpointAddress) []EndpointAddress {
	if !a.Parked() {
		a.Interface = parkedPrefix + a.Interface
	}
	for slices.ContainsFunc(list, a.SamePlace) {
		a.Interface += "+"
	}
	return append(list, a)
}

// SamePlace reports whether two addresses have the same interface and IP family. An endpoint can store only
// one of two such addresses.
func (a *EndpointAddress) SamePlace(b EndpointAddress) bool {
	return a.Interface == b.Interface && a.Addr.Is4() == b.Addr.Is4()
}

// latestRecord returns the latest record of an address that an endpoint names: the journal entry if this node
// retains the address for the identity, or else the endpoint's record. The caller holds l.mu.
func (l *Lessee) latestRecord(r *Request, a *EndpointAddress) Kept {
	if e := l.entries[a.Addr]; e.State == Retained && e.PoolKnown() && e.Identity().Same(r.identity()) && l.isLeased(a.Addr) {
		return e.asKept()
	}
	return a.asKept()
}
