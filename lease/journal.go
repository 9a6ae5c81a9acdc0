package lease

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"time"
)

// State is the state of an address that the node leases. An address without a
// journal entry is free, or retained if a pin marks it.
//
// [Entry.Phase] divides the states further.
type State string

const (
	// Assigned means that a pod has the address.
	Assigned State = "assigned"
	// Placing means that an identity's pod is getting the address for the first time. The updates that write
	// its pin and endpoint may not have been sent, or may be in flight.
	Placing State = "placing"
	// Retained means that no sandbox has the address, but its identity still owns it.
	Retained State = "retained"
	// Cooling means that the address is in its cool-down between two pods ([Lessee.FreeAt]).
	Cooling State = "cooling"
	// Yielding means that an update which ends the lease may be in flight. The address is not used until the
	// outcome of that update is known.
	Yielding State = "yielding"
)

// Owner is one interface of one pod. The same owner always gets the same
// addresses.
type Owner struct {
	PodUID    string `json:"podUID"`
	Interface string `json:"interface"`
}

// Entry is the journal's record of one leased address.
type Entry struct {
	Addr  netip.Addr `json:"addr"`
	State State      `json:"state"`
	// Since is when the state began, by the node's wall clock. For a Cooling address it is Until minus the
	// normal cool-down, because earlier releases compute the end of the cool-down from Since.
	Since time.Time `json:"since"`
	// Began and Until are when the cool-down of a Cooling address begins and ends. They are zero in all other
	// states, and in entries that an earlier release has written.
	Began time.Time `json:"began,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Ended is when the latest DEL came for an earlier sandbox that had this address.
	Ended time.Time `json:"ended,omitzero"`
	// Owner, Container (the sandbox), Namespace and Pod identify the pod that
	// has the address or, if it is Cooling or Retained, had it last. Network is
	// the name of the CNI network.
	Owner     Owner  `json:"owner"`
	Container string `json:"container,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Pod       string `json:"pod,omitempty"`
	Network   string `json:"network,omitempty"`
	// Others are the container IDs of the pod's other sandboxes that have asked for the address and have not
	// released it: earlier sandboxes, or sandboxes whose ADD came late.
	Others []string `json:"others,omitempty"`
	// Netns maps the container IDs in Container and Others to their network namespaces, as far as the caller
	// could see them ([Request.Netns]). For a Cooling or Retained address it covers all sandboxes that had
	// the address last.
	Netns map[string]string `json:"netns,omitempty"`
	// Sticky is set if the address is pinned to an identity ([Entry.Identity]).
	Sticky bool `json:"sticky,omitempty"`
	// Ahead is set if [Lessee.Prepare] has placed the address for an identity that had none,
	// and no ADD has asked for it yet.
	Ahead bool `json:"ahead,omitempty"`
	// Pinning is set while [Lessee.Adopt] pins the address of a pod to the pod's
	// identity. The pin may exist or not.
	Pinning bool `json:"pinning,omitempty"`
	// Moved is set while an assigned address is no longer leased to this node: the identity's next pod runs
	// on another node, which has taken the lease over.
	Moved bool `json:"moved,omitempty"`
	// Kind is the kind of the identity, empty for a StatefulSet's pod. If Kind is
	// set, Pod is the identity's name (a virtual machine's, for example) and
	// Bearer is the pod's: see [Entry.PodName].
	Kind   string `json:"kind,omitempty"`
	Bearer string `json:"bearer,omitempty"`
	// EndsWith is a copy of [Endpoint.EndsWith] of the identity's endpoint.
	EndsWith Reference `json:"endsWith,omitzero"`
	// Together is the number of addresses that the owner's ADD returned, this one included. It is 0 before
	// the first ADD, and if the agent that wrote the entry did not record the number.
	Together int `json:"together,omitempty"`
	// UsedBy is the MAC address of the external host that uses the
	// address ([Entry.InConflict]), if it is known.
	UsedBy string `json:"usedBy,omitempty"`
	// Detail belongs to the caller and is returned unchanged: the pool and
	// everything else that an ADD answers with the address. See [Entry.PoolKnown].
	Detail json.RawMessage `json:"detail,omitempty"`
}

// Identity returns the identity that the address is pinned to, if Sticky.
func (e *Entry) Identity() Identity {
	return Identity{Namespace: e.Namespace, Pod: e.Pod, Interface: e.Owner.Interface, Kind: e.Kind}
}

// IsOfMachine reports whether the entry belongs to a virtual machine, or to another object whose pods have
// names of their own.
func (e *Entry) IsOfMachine() bool { return e.Kind != "" }

// PodName returns the name of the pod that has or had the address. For an
// identity with a Kind whose pod is not known, it returns the identity's name.
func (e *Entry) PodName() string { return cmp.Or(e.Bearer, e.Pod) }

// SandboxUnknown reports whether the address was in use when the journal was lost ([UnknownSandbox]). Such an
// address is released when its pod ends, and not by a DEL.
func (e *Entry) SandboxUnknown() bool { return e.Container == UnknownSandbox }

// PoolKnown reports whether the entry has a Detail. An ADD cannot be answered
// with an address that has none, because its gateway and routes are not known.
func (e *Entry) PoolKnown() bool { return e.Detail != nil }

// UnknownSandbox stands for the sandbox of an address that was in use when the
// journal was lost. It is not a valid container ID (CNI spec, "Parameters").
const UnknownSandbox = "?"

// isContainerID reports whether an entry's Container names a sandbox.
func isContainerID(container string) bool { return container != "" && container != UnknownSandbox }

// sandboxesExcept returns the container IDs of the sandboxes that have the address, except container.
func (e *Entry) sandboxesExcept(container string) []string {
	var others []string
	for _, c := range append([]string{e.Container}, e.Others...) {
		if c != "" && c != container {
			others = append(others, c)
		}
	}
	return others
}

// Sandboxes returns the sandboxes that have the address.
func (e *Entry) Sandboxes() []string { return e.sandboxesExcept("") }

// netnsOf returns the entries of Netns for the given sandboxes, or nil if there are none.
func (e *Entry) netnsOf(sandboxes []string) map[string]string {
	var of map[string]string
	for _, c := range sandboxes {
		if netns, ok := e.Netns[c]; ok {
			of = withNetns(of, c, netns)
		}
	}
	return of
}

// withNetns returns a copy of m with the network namespace of one more sandbox. Copies of an Entry share its
// Netns map, so the map is never changed in place.
func withNetns(m map[string]string, container, netns string) map[string]string {
	if netns == "" {
		return m
	}
	m = maps.Clone(m)
	if m == nil {
		m = map[string]string{}
	}
	m[container] = netns
	return m
}

// Disk stores the journal. The real implementation is a bbolt file; the fake in leasetest can lose writes
// that were not synced.
type Disk interface {
	// Load returns all entries, in any order.
	Load() ([]Entry, error)
	// Write stores puts and removes the entries of the addresses in drops, all
	// of them or none, and returns when the change is durable. After an error
	// either may be the case. Write may be called from many goroutines.
	Write(puts []Entry, drops []netip.Addr) error
}
