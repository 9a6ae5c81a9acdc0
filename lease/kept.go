package lease

import (
	"encoding/json"
	"net/netip"
)

// Kept describes an address that is already pinned for a pod, so that [lessee.Request.Match] can rate it.
type Kept struct {
	Addr netip.Addr
	// Interface is the name of the interface that had the address last.
	Interface string
	// Network is the name of the CNI network ([lessee.Entry.Network]). It is empty for an address that is known only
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
