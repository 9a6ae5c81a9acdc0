// Package keep decides whether an address that is pinned to a pod's name or a virtual machine is still kept.
// [Decide] is the only function that does so. Collector, webhook, agent and kubectl plugin differ only in where they get
// the [Facts] from.
package keep

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Verdict says why an address is kept, or that it is not.
type Verdict int

const (
	// Wanted means that the present or the next pod of the name gets the address.
	Wanted Verdict = iota
	// Awaited means that an endpoint from an export or a backup requests the address for its first pod.
	Awaited
	// Retained means that no pod is wanted, and that the StatefulSet's policy keeps the address.
	Retained
	// UntilPodEnds means that only a pod which may still use the address keeps it. The caller asks again later.
	UntilPodEnds
	// Released means that nothing keeps the address.
	Released
)

// Lasts reports whether the address stays until a user changes something.
func (v Verdict) Lasts() bool { return v < UntilPodEnds }

// Decide says whether a pinned address is still kept. lessee is the name of the node that leases it, or empty.
//
// A pin that records all its bearers stays as long as one of them may use the address, whatever their labels and owners say.
// Another pin stays as long as the pod of its name may use it, even if the endpoint lacks the address: an agent pins an
// address before it writes the endpoint. Only the lessee can be about to do so, and package fence ends a lease only if
// no pod of the node uses the address.
func Decide(pin lease.Pin, lessee string, f Facts) Verdict {
	wanted, listed := f.IsWanted(pin.Identity.Pod), f.Lists(pin)
	switch {
	case f.isDeclined(pin):
		return Released
	case listed && cluster.AwaitsFirstPod(f.Endpoint) && f.Stage(pin.Identity.Pod) >= f.Request:
		return Awaited
	case wanted && listed, wanted && f.MayBePlacing:
		return Wanted
	case f.isUsedByBearer(pin, wanted):
		return UntilPodEnds
	case pin.Bearers.Complete():
		return Released
	case f.Pod == nil && listed && f.Set != nil && f.Set.Retention.KeepsRemovedPodAddresses(f.Endpoint.RetainedAfter):
		return Retained
	case wanted && f.Endpoint == nil && f.Set != nil && lessee != "":
		return Wanted // A missing endpoint gives nothing up, and the lessee writes it again.
	case f.Pod == nil, f.isGivenUp(pin):
		return Released
	case !wanted:
		return UntilPodEnds
	case lessee == "" || f.isOutOfReach(lessee):
		return Released
	case f.Endpoint != nil:
		return UntilPodEnds // The start or end of a pod releases the address, and may change no other object.
	}
	return Wanted
}

// isDeclined reports whether the present pod of a name keeps no addresses, and does not have this one.
func (f *Facts) isDeclined(pin lease.Pin) bool {
	if f.Pod == nil || !f.Pod.Declines || pin.Holder().Kind != lease.HolderPodName {
		return false
	}
	if f.isEndpointOfPod() {
		return !f.Endpoint.Has(pin.Addr)
	}
	return f.Pod.HasNoKeptAddress
}

// isEndpointOfPod reports whether the agent of the present pod has written the endpoint.
func (f *Facts) isEndpointOfPod() bool {
	return f.Pod.UID != "" && f.Endpoint != nil && f.Endpoint.PodUID == f.Pod.UID
}

// isGivenUp reports whether the agent of the present pod has written the endpoint without an address, and no ADD of that
// pod can ask for it any more: the pod has started, or lacks the interface, or has another address there.
func (f *Facts) isGivenUp(pin lease.Pin) bool {
	if !f.isEndpointOfPod() || f.Endpoint.Has(pin.Addr) {
		return false
	}
	pinned := lease.EndpointAddress{Interface: pin.Identity.Interface, Addr: pin.Addr}
	return f.Pod.Started || holder.LacksInterface(f.Pod.Interfaces, pinned.Interface) || slices.ContainsFunc(f.Endpoint.Addresses, pinned.SamePlace)
}

// isOutOfReach reports whether the present pod cannot get an address that its endpoint lacks. Its agent takes over only
// listed addresses from other nodes. An endpoint that does not exist will be written again.
func (f *Facts) isOutOfReach(lessee string) bool {
	return f.Pod.UID != "" && f.Pod.Node != "" && f.Pod.Node != lessee && f.Endpoint != nil
}

// isUsedByBearer reports whether a pod that the pin records may still use the address. While the virtual machine is
// wanted, two kinds of pods do not count: finished ones, which KubeVirt does not delete, and one that has started without the
// address that was prepared for it.
func (f *Facts) isUsedByBearer(pin lease.Pin, wanted bool) bool {
	return slices.ContainsFunc(pin.Bearers.All(), func(pod lease.Bearer) bool {
		at, exists := f.Bearers[pod]
		without := at.Started && f.Endpoint != nil && f.Endpoint.PodUID == pod.UID && !f.Lists(pin)
		unused := at.Finished || without
		ignored := wanted && unused
		return exists && !ignored
	})
}
