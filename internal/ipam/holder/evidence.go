package holder

import (
	"cmp"
	"encoding/json"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Evidence says who has an address, such as a pod or a virtual machine, and which API objects show that.
type Evidence struct {
	Addr   netip.Addr
	Holder lease.Holder
	// Unknown is the reason why the holder is not known, or empty.
	Unknown string
	// PodUID and Node identify the pod that has the address. They are empty if the pod is not known.
	PodUID, Node string
	// Detail holds the pool, gateway and routes that the SpiderEndpoint stores with the address. Pool is the
	// name of that pool. Both are empty without an endpoint.
	Detail json.RawMessage
	Pool   string
	// Retained is set if the holder may keep the address after its StatefulSet has dropped the pod.
	Retained bool

	// Pinned is set if a block pins the address to the holder.
	Pinned bool
	// PodEnded is set if the holder's pod has ended or does not exist.
	PodEnded bool
	// InStatus is set if the pod has a sandbox, and its status or Multus' annotation lists the address.
	InStatus bool
	// Unverified is set if only Multus' network-status annotation lists the address. A tenant can write that
	// annotation.
	Unverified bool
	// Version is the resourceVersion of the endpoint, or empty without an endpoint.
	Version string
}

// String describes who has the address, for a message.
func (e *Evidence) String() string {
	if e.Unknown != "" {
		return "unknown: " + e.Unknown
	}
	return e.Holder.String()
}

// HolderName returns the namespace/name of the pod or other object that has the address.
func (e *Evidence) HolderName() string { return e.Holder.Key() }

// IsParked reports whether the address is on no interface, and only kept for one that may ask for it ([lease.Park]).
func (e *Evidence) IsParked() bool {
	return (&lease.EndpointAddress{Interface: e.Holder.Interface}).Parked()
}

// IsConfirmedBy reports whether the block of an address agrees with the evidence from a SpiderEndpoint. An
// endpoint alone may be out of date, or may have taken the address over from a request or from another holder
// of its name. The zero Block confirms nothing.
//
// A block does not show which pod of a node has an unpinned address. That node's agent removes such an address
// from the endpoint when the pod loses it.
func (e *Evidence) IsConfirmedBy(b *lease.Block) bool {
	if !b.Prefix().Contains(e.Addr) {
		return false
	}
	pin, _ := b.PinAt(e.Addr)
	lessee, leased := b.LesseeOf(e.Addr)
	switch pinned := pin.Holder(); {
	case pinned.OutlivesPod(): // A pod that a StatefulSet has just adopted has its pin before its endpoint says so.
		return pinned.Key() == e.HolderName() && pinned.ObjectKind == e.Holder.ObjectKind
	case !leased: // On a leased address, such a pin may be that of a pod which only waits for it.
		return pinned.Kind == lease.HolderPod && pinned.Key() == e.HolderName()
	case pinned.EndsWithLease():
		return false
	}
	return !e.Holder.OutlivesPod() && lessee.Name == e.Node
}

// CompareCredibility orders the evidence for one address. The first in this order holds the address:
//
//  1. A pinned address belongs to the holder in its pin.
//  2. A record that no tenant can write outranks a record that a tenant can write.
//  3. A live pod outranks a pod that has ended.
//  4. A pod with a sandbox has the address that its status lists.
//  5. The newest endpoint outranks the others, because an endpoint may list an address after its release.
func CompareCredibility(x, y Evidence) int {
	return cmp.Or(
		-compareFalseFirst(x.Pinned, y.Pinned),
		compareFalseFirst(x.Unverified, y.Unverified),
		compareFalseFirst(x.PodEnded, y.PodEnded),
		-compareFalseFirst(x.InStatus, y.InStatus),
		-compareFalseFirst(lease.Newer(x.Version, y.Version), lease.Newer(y.Version, x.Version)),
		cmp.Compare(x.HolderName(), y.HolderName()))
}

func compareFalseFirst(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}

// EvidenceFromEndpoint returns one Evidence for each address of a SpiderEndpoint. Each names the endpoint's pod or
// virtual machine as the holder. An endpoint that awaits its first pod is a request, and no evidence.
func EvidenceFromEndpoint(e *lease.Endpoint) []Evidence {
	if cluster.AwaitsFirstPod(e) {
		return nil
	}
	all := make([]Evidence, 0, len(e.Addresses))
	for _, a := range e.Addresses {
		detail, _ := cluster.DecodeAddressConfig(a.Detail) // An error comes with the zero value.
		evidence := Evidence{
			Addr: a.Addr, Holder: identity.OfEndpoint(e, a.Interface).Holder(), PodUID: e.PodUID, Node: e.Node, Version: e.Version,
			Detail: a.Detail, Pool: detail.Pool, Retained: e.RetainedAfter != "" || e.EndsWith != lease.Reference{},
		}
		if !e.Sticky {
			evidence.Holder.Kind = lease.HolderPod
		}
		all = append(all, evidence)
	}
	return all
}

// JoinFirstNames joins the first names of a list for a message, and says how many more there are.
func JoinFirstNames(names []string, shown int) string {
	return bounded.JoinFirst(names, ", ", shown, "and %d more")
}
