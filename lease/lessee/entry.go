package lessee

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// State is the state of an address that the node leases. An address without a journal entry is free, unless
// it is pinned: it then counts as Retained.
//
// [Phase] divides the states further.
type State string

const (
	// Assigned means that a pod has the address.
	Assigned State = "assigned"
	// Placing means that the address is being pinned to a StatefulSet pod's name or a virtual machine for the
	// first time. The writes of the pin and the SpiderEndpoint may be unsent, or in flight.
	Placing State = "placing"
	// Retained means that no sandbox has the address, but it stays pinned for the next pod.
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
	Addr netip.Addr `json:"addr"`
	// Phase and State change only together, by [Entry.Enter].
	Phase Phase `json:"phase,omitempty"`
	State State `json:"state"`
	// Since is when the state began, by the node's wall clock. For a Cooling address it is Until minus the
	// normal cool-down, because earlier releases of Holdfast compute the end of the cool-down from Since.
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
	// Earlier names the pods of those sandboxes that belong to a predecessor, which was deleted by force.
	Earlier []Use `json:"earlier,omitempty"`
	// Netns maps the container IDs in Container and Others to their network namespaces, as far as the caller
	// could see them ([Request.Netns]). For a Cooling or Retained address it covers all sandboxes that had
	// the address last.
	Netns map[string]string `json:"netns,omitempty"`
	// Sticky is set if the address is pinned to a StatefulSet pod's name or a virtual machine
	// ([Entry.Identity]).
	Sticky bool `json:"sticky,omitempty"`
	// Origin decides whether the pod gets another address after a conflict ([Entry.Replaceable]).
	Origin Origin `json:"origin,omitempty"`
	// Ahead is set if an early round has newly pinned the address in advance, and no ADD has asked for it
	// yet.
	Ahead bool `json:"ahead,omitempty"`
	// Evicted is set if [Lessee.Evict] or [Lessee.SetAside] has given the address up.
	Evicted bool `json:"evicted,omitempty"`
	// Unsearched is set for a Cooling address that a sandbox may have which the journal does not know. It cools down
	// until [Lessee.Search] has not found it.
	Unsearched bool `json:"unsearched,omitempty"`
	// Pinning is set while [Lessee.Adopt] pins the address to the name of its pod. The pin may or may not
	// exist yet.
	Pinning bool `json:"pinning,omitempty"`
	// Moved is set while an assigned address is no longer leased to this node: the pod's successor runs on
	// another node, which has taken the lease over.
	Moved bool `json:"moved,omitempty"`
	// Kind is the kind of object that owns the address, such as a virtual machine, and is empty for a
	// StatefulSet's pod. If Kind is set, Pod holds the object's name and Bearer holds the pod's name
	// ([Entry.PodName]).
	Kind   string `json:"kind,omitempty"`
	Bearer string `json:"bearer,omitempty"`
	// EndsWith is the object whose deletion ends the SpiderEndpoint: a copy of [lease.Endpoint.EndsWith].
	EndsWith lease.Reference `json:"endsWith,omitzero"`
	// OwnerKind and OwnerName name the pod's top-level owner, for the log ([Request.OwnerKind]). They are empty
	// if the agent that wrote the entry did not record them.
	OwnerKind string `json:"ownerKind,omitempty"`
	OwnerName string `json:"ownerName,omitempty"`
	// Together is the number of addresses that the ADD for this interface returned, this address included. It
	// is 0 before the first ADD. It is also 0 if the agent that wrote the entry did not record the number.
	Together int `json:"together,omitempty"`
	// UsedBy is the MAC address of the external host that uses the
	// address ([Entry.InConflict]), if it is known.
	UsedBy string `json:"usedBy,omitempty"`
	// Detail holds the pool, gateway, routes and whatever else an ADD returns with the address. This package
	// stores it for the caller and does not read it. See [Entry.PoolKnown].
	Detail json.RawMessage `json:"detail,omitempty"`
}

// Identity returns the owner of the address's pin, such as a StatefulSet pod's name. The pin exists only if
// Sticky is set.
func (e *Entry) Identity() lease.Identity {
	return lease.Identity{Namespace: e.Namespace, Pod: e.Pod, Interface: e.Owner.Interface, Kind: e.Kind}
}

// Traits says what the entry's identity is like.
func (e *Entry) Traits() lease.Traits { return lease.TraitsOf(e.Kind) }

// PodName returns the name of the pod that has or had the address. If the address belongs to an object such
// as a virtual machine, and the pod is not known, PodName returns the object's name.
func (e *Entry) PodName() string { return cmp.Or(e.Bearer, e.Pod) }

// SandboxUnknown reports whether the address was in use when the journal was lost ([UnknownSandbox]). Such an
// address is released when its pod ends, and not by a DEL.
func (e *Entry) SandboxUnknown() bool { return e.Container == UnknownSandbox }

// PoolKnown reports whether the entry stores the pool, gateway and routes of the address ([Entry.Detail]). An
// ADD cannot be answered without them.
func (e *Entry) PoolKnown() bool { return e.Detail != nil }

// isRebuiltWithoutPool reports whether a rebuilt journal has an address, but no record of its pool.
func (e *Entry) isRebuiltWithoutPool() bool { return e.SandboxUnknown() && !e.PoolKnown() }

// mayBeCopy reports whether no pin confirms such an address either. It may come from the network status that a pod was
// restored with.
func (e *Entry) mayBeCopy() bool { return e.isRebuiltWithoutPool() && !e.Sticky }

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

func (e *Entry) hasSandbox(container string) bool {
	return e.Container == container || slices.Contains(e.Others, container)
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
