package gc

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// verdict is what happens to a pin.
type verdict int

const (
	// keep: the pod uses the address, or the next pod of the identity will.
	keep verdict = iota
	// wait: the pin goes when the pod that exists has ended.
	wait
	// release: the pin goes.
	release
)

// ownerState is the state of the identity that a pin is held for. Every field comes
// from a quorum read.
type ownerState struct {
	// exists is set if there is a pod of the identity, in whatever phase. podUID is
	// its UID, empty if there are two. node is its node, empty if that is not known.
	exists bool
	podUID string
	node   string
	// started is set if all ADDs of the pod have come.
	started bool
	// bearer is the name of a virtual machine's pod, and bearers has the pods of its pins that exist.
	bearer  string
	bearers map[lease.Bearer]lease.PodAt
	// wanted is set if the pod's StatefulSet wants its ordinal, if its endpoint ends with another
	// owner that has the pod, or if the virtual machine exists.
	wanted bool
	// named is set if a StatefulSet may have a pod of this name. others is what it says of pods
	// that it does not want.
	named  bool
	others identity.Retention
	// endpoint is that of the identity, with the addresses that are pinned. It is nil
	// if there is none, or if the identity is neither wanted nor may keep its addresses.
	endpoint *lease.Endpoint
	// interfaces are those that the pod asks for. They are read only if the endpoint lacks an address, and
	// nil if they are not known.
	interfaces []string
}

// mayRetain reports whether the addresses may be kept without a pod, so that the endpoint has to be
// read. They are not kept by a StatefulSet without a policy.
func (s *ownerState) mayRetain() bool {
	return s.named && !s.exists && (s.others.UID == "" || s.others.RetentionPolicy != identity.RetentionPolicy{})
}

// retains reports whether the identity keeps the address although its StatefulSet does not want
// it. If the endpoint was deleted by hand, it does not.
func (s *ownerState) retains(addr netip.Addr) bool {
	return s.mayRetain() && s.hasAddress(addr) && s.others.Keeps(s.endpoint.RetainedAfter)
}

// hasAddress reports whether the endpoint has the address. It may have moved to another interface than that of its pin.
func (s *ownerState) hasAddress(addr netip.Addr) bool {
	return s.endpoint != nil && s.endpoint.Has(addr)
}

// usesAnother reports whether the pod that exists has another address of the same
// family on the interface. Its agent writes UID and addresses of the endpoint together,
// so an endpoint with the pod's UID has the addresses that this pod uses.
func (s *ownerState) usesAnother(ifname string, addr netip.Addr) bool {
	if s.podUID == "" || s.endpoint == nil || s.endpoint.PodUID != s.podUID || s.hasAddress(addr) {
		return false
	}
	for _, a := range s.endpoint.Of(ifname) {
		if a.Addr.Is4() == addr.Is4() {
			return true
		}
	}
	return false
}

// isWithout reports whether the pod that exists never asks for the address: it has started, or its StatefulSet has no such
// network any more. The agent of the pod has written the endpoint without it.
func (s *ownerState) isWithout(ifname string, addr netip.Addr) bool {
	return s.podUID != "" && s.endpoint != nil && s.endpoint.PodUID == s.podUID && !s.hasAddress(addr) &&
		(s.started || holder.Lacks(s.interfaces, ifname))
}

// isBorne reports whether a pod that a pin records may use its address. KubeVirt leaves the finished pods of a machine
// that exists. A pod is also recorded for an address that was prepared for it, and may have started without.
func (s *ownerState) isBorne(pin lease.Pin) bool {
	return slices.ContainsFunc(pin.Bearers.All(), func(pod lease.Bearer) bool {
		at, exists := s.bearers[pod]
		without := at.Started && s.endpoint != nil && s.endpoint.PodUID == pod.UID && !s.hasAddress(pin.Addr)
		return exists && !(s.wanted && (at.Finished || without))
	})
}

// leasedElsewhere reports whether another node than the pod's leases the address and
// the endpoint does not have it. The pod never asks for such an address: its agent takes
// over from other nodes only what the endpoint has. That happens if the endpoint was
// deleted by hand and the pod moved before it was written again. Without any endpoint
// the address is kept: its lessee writes the endpoint again.
func (s *ownerState) leasedElsewhere(lessee string, addr netip.Addr) bool {
	return s.podUID != "" && s.node != "" && s.node != lessee && s.endpoint != nil && !s.hasAddress(addr)
}

// judge decides about a pin. lessee is the name of the node that leases the address,
// empty for none.
//
// A pin that records all its pods stays as long as one of them, whatever their labels and owners are by now. A further
// pod has to write the block before it gets the address.
//
// While the pod exists, its pins stay, also those that its endpoint does not have: the
// agent of a new pod pins an address before it writes the endpoint. Such a pin goes only
// if the endpoint shows that the pod uses another address, as after a change of pools,
// if the pod asks for no address on the interface, or if the address is leased elsewhere.
//
// Without a pod, a pin that the endpoint does not have goes as well, because no later pod
// on another node would find the address. So does one on an address without lease: only
// the node that leases an address can be about to assign it, and the fencer has made sure
// that no pod of a fenced node uses it.
func judge(pin lease.Pin, lessee string, s ownerState) verdict {
	id := pin.Identity
	switch {
	case s.wanted && s.hasAddress(pin.Addr):
		return keep
	case s.isBorne(pin):
		return wait
	case pin.Bearers.Complete():
		return release
	case s.wanted && (s.usesAnother(id.Interface, pin.Addr) || s.isWithout(id.Interface, pin.Addr) || s.leasedElsewhere(lessee, pin.Addr)):
		return release
	case s.wanted && lessee == "":
		return release
	case s.exists && s.wanted:
		return keep
	case s.exists:
		return wait
	case s.retains(pin.Addr):
		return keep
	}
	return release
}
