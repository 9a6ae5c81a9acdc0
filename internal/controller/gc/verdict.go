package gc

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// pinDecision is the decision whether to keep or remove a pin.
type pinDecision int

const (
	// keepPin means that a pod uses the pinned address, or that the next pod of the same name or virtual machine
	// will use it.
	keepPin pinDecision = iota
	// removePinAfterPodEnds means that the pin can be removed once the existing pod has ended.
	removePinAfterPodEnds
	// removePinNow means that the pin is removed now.
	removePinNow
)

// pinOwnerStatus holds the facts about the pod name or virtual machine that an address is pinned to. A pin is
// removed only on facts that come from quorum reads.
type pinOwnerStatus struct {
	// podExists is set if a pod of this name or virtual machine exists, in any phase. podUID is the pod's
	// UID, or empty if there are two pods. node is the pod's node, or empty if it is unknown.
	podExists bool
	podUID    string
	node      string
	// podStarted is set if the runtime has sent the CNI ADDs for all interfaces of the pod.
	podStarted bool
	// launcherPod is the name of a virtual machine's current pod. bearers holds the existing pods that got
	// the machine's addresses, according to its pins.
	launcherPod string
	bearers     map[lease.Bearer]lease.PodAt
	// wanted is set in any of three cases. The pod's ordinal is within its StatefulSet's replicas. Or another
	// owner of the pod's SpiderEndpoint has or will create the pod. Or the virtual machine exists.
	wanted bool
	// hasOrdinalName is set if the pod's name has the form STATEFULSET-ORDINAL. retention is that
	// StatefulSet's policy for the addresses of pods that it no longer wants.
	hasOrdinalName bool
	retention      identity.StatefulSetRetention
	// endpoint is the SpiderEndpoint of the pod name or virtual machine, reduced to its pinned addresses. It
	// is nil if there is no such endpoint. It is also nil if wanted is false and no policy can retain the
	// addresses.
	endpoint *lease.Endpoint
	// interfaces lists the interfaces that the pod requests, or is nil if they are unknown. They are read
	// only if the endpoint lacks a pinned address.
	interfaces []string
}

// mayRetainAddresses reports whether a StatefulSet's retention policy may keep the addresses of a pod that is
// gone. If so, the pod's SpiderEndpoint has to be read. An existing StatefulSet without a policy retains
// nothing.
func (s *pinOwnerStatus) mayRetainAddresses() bool {
	setDeletedOrHasPolicy := s.retention.UID == "" || s.retention.RetentionPolicy != identity.RetentionPolicy{}
	return s.hasOrdinalName && !s.podExists && setDeletedOrHasPolicy
}

// retainsAddress reports whether the retention policy keeps the address although the StatefulSet does not
// want the pod. Deleting the endpoint by hand ends the retention.
func (s *pinOwnerStatus) retainsAddress(addr netip.Addr) bool {
	return s.mayRetainAddresses() && s.endpointHasAddress(addr) && s.retention.KeepsRemovedPodAddresses(s.endpoint.RetainedAfter)
}

// endpointHasAddress reports whether the endpoint lists the address on any interface. The address may have
// moved away from the interface that its pin names.
func (s *pinOwnerStatus) endpointHasAddress(addr netip.Addr) bool {
	return s.endpoint != nil && s.endpoint.Has(addr)
}

// usesAnotherAddress reports whether the existing pod has another address of the same family on the
// interface. The agent writes the endpoint's pod UID and addresses together, so an endpoint with the pod's
// UID lists the addresses that this pod uses.
func (s *pinOwnerStatus) usesAnotherAddress(ifname string, addr netip.Addr) bool {
	if s.podUID == "" || s.endpoint == nil || s.endpoint.PodUID != s.podUID || s.endpointHasAddress(addr) {
		return false
	}
	for _, a := range s.endpoint.Of(ifname) {
		if a.Addr.Is4() == addr.Is4() {
			return true
		}
	}
	return false
}

// neverRequestsAddress reports whether the existing pod will never request the address. Two conditions must
// hold. First, the pod's agent has written the SpiderEndpoint without the address. Second, the pod has
// already started, or it lacks the interface because its StatefulSet has dropped that network.
func (s *pinOwnerStatus) neverRequestsAddress(ifname string, addr netip.Addr) bool {
	if s.podUID == "" || s.endpoint == nil || s.endpoint.PodUID != s.podUID || s.endpointHasAddress(addr) {
		return false
	}
	return s.podStarted || holder.LacksInterface(s.interfaces, ifname)
}

// isUsedByRecordedPod reports whether any pod recorded in the pin may still use the address. While the pin's
// virtual machine exists, two kinds of pods are ignored. The first kind has finished; KubeVirt does not
// delete such pods. The second kind has started without the address that was prepared for it.
func (s *pinOwnerStatus) isUsedByRecordedPod(pin lease.Pin) bool {
	return slices.ContainsFunc(pin.Bearers.All(), func(pod lease.Bearer) bool {
		at, exists := s.bearers[pod]
		without := at.Started && s.endpoint != nil && s.endpoint.PodUID == pod.UID && !s.endpointHasAddress(pin.Addr)
		unused := at.Finished || without
		ignored := s.wanted && unused
		return exists && !ignored
	})
}

// isLeasedToOtherNode reports whether the address is leased to a node other than the pod's, and is also missing
// from the pod's SpiderEndpoint. The pod never requests such an address, because its agent takes over only
// the addresses that the endpoint lists. This happens if a user deleted the endpoint, and the pod moved
// before the endpoint was recreated.
//
// If there is no endpoint at all, the result is false: the node that leases the address will recreate the
// endpoint.
func (s *pinOwnerStatus) isLeasedToOtherNode(lessee string, addr netip.Addr) bool {
	return s.podUID != "" && s.node != "" && s.node != lessee && s.endpoint != nil && !s.endpointHasAddress(addr)
}

// podIgnoresPin reports whether the existing pod neither uses the pinned address nor will request it.
func (s *pinOwnerStatus) podIgnoresPin(pin lease.Pin, lessee string) bool {
	ifname := pin.Identity.Interface
	return s.usesAnotherAddress(ifname, pin.Addr) || s.neverRequestsAddress(ifname, pin.Addr) || s.isLeasedToOtherNode(lessee, pin.Addr)
}

// decidePinRemoval decides whether to keep or remove a pin. lessee is the name of the node that leases the
// address, or empty if no node does.
//
// Some pins record all pods that got their address. Such a pin stays as long as any of these pods exists,
// even if their labels or owners have changed. A new pod has to be recorded in the block before it gets the
// address.
//
// While a pod exists, its pins stay even if its SpiderEndpoint lacks their addresses: the agent of a new pod
// pins an address before it writes the endpoint. There are three exceptions. The endpoint shows that the pod
// uses another address, as after a change of pools. Or the pod requests no address on the interface. Or
// another node leases the address.
//
// Without a pod, a pin that the endpoint does not list is removed, because no later pod on another node would
// find the address. An unlisted pin is also removed if its address has no lease. Only the lessee can be about
// to assign an address, and package fence ends a lease only if no pod of the node uses the address.
func decidePinRemoval(pin lease.Pin, lessee string, s pinOwnerStatus) pinDecision {
	switch {
	case s.wanted && s.endpointHasAddress(pin.Addr):
		return keepPin
	case s.isUsedByRecordedPod(pin):
		return removePinAfterPodEnds
	case pin.Bearers.Complete():
		return removePinNow
	case s.wanted && s.podIgnoresPin(pin, lessee):
		return removePinNow
	case s.wanted && lessee == "":
		return removePinNow
	case s.podExists && s.wanted:
		return keepPin
	case s.podExists:
		return removePinAfterPodEnds
	case s.retainsAddress(pin.Addr):
		return keepPin
	}
	return removePinNow
}
