package lease

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
)

// An address belongs to a network, and the next pod of an identity may have that network on another interface, or
// not at all. The caller knows the networks, and says how well each address of the identity matches the interface of
// a request ([Request.Match]). The interface gets the best one that no other interface of the pod has.

// Kept is an address that an identity has.
type Kept struct {
	Addr netip.Addr
	// Interface is the one that had the address last.
	Interface string
	// Network is [Entry.Network], empty for an address that only an endpoint names.
	Network string
	Detail  json.RawMessage
}

// Match says how well an address of an identity matches an interface.
type Match int

const (
	// NoMatch: the interface does not get the address.
	NoMatch Match = iota
	// Usable: the address is from another interface and network, which the pod has both lost, and works here.
	Usable
	// SameInterface: the interface had the address, in a network that its present one has replaced.
	SameInterface
	// SameNetwork: another interface had the address in this network.
	SameNetwork
	// SamePlace: the interface had the address in this network.
	SamePlace
)

func (e *Entry) kept() Kept {
	return Kept{Addr: e.Addr, Interface: e.Owner.Interface, Network: e.Network, Detail: e.Detail}
}

func (a *EndpointAddress) kept() Kept {
	return Kept{Addr: a.Addr, Interface: a.Interface, Detail: a.Detail}
}

// match returns how well an address matches the request. One that the request chooses matches best.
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

// usedElsewhere reports whether the pod of a request has an address on another interface. The caller holds l.mu.
func (l *Lessee) usedElsewhere(r *Request, addr netip.Addr) bool {
	e := l.entries[addr]
	return e.State == Assigned && !e.Prepared() && e.Owner.PodUID == r.Owner.PodUID && e.Owner != r.Owner
}

// parkedPrefix begins the interface of a parked address. No link has a colon in its name.
const parkedPrefix = "was:"

// Parked reports whether the interface of an address has got another one. An endpoint goes on naming the address
// while a later interface of the pod may ask for it.
func (a *EndpointAddress) Parked() bool { return strings.HasPrefix(a.Interface, parkedPrefix) }

// Park adds an address to a list as a parked one.
func Park(list []EndpointAddress, a EndpointAddress) []EndpointAddress {
	if !a.Parked() {
		a.Interface = parkedPrefix + a.Interface
	}
	for slices.ContainsFunc(list, a.SamePlace) {
		a.Interface += "+"
	}
	return append(list, a)
}

// SamePlace reports whether two addresses are of one interface and family. An endpoint has room for one of them.
func (a *EndpointAddress) SamePlace(b EndpointAddress) bool {
	return a.Interface == b.Interface && a.Addr.Is4() == b.Addr.Is4()
}

// newest returns the latest record of an address that an endpoint names: that of the journal, if this node keeps the
// address for the identity. The caller holds l.mu.
func (l *Lessee) newest(r *Request, a *EndpointAddress) Kept {
	if e := l.entries[a.Addr]; e.State == Retained && e.PoolKnown() && e.Identity().Same(r.identity()) && l.leased(a.Addr) {
		return e.kept()
	}
	return a.kept()
}
