package endpoints

import (
	"cmp"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// isPinnedHere reports whether a journal entry has an address that is kept for its name.
func isPinnedHere(e *lessee.Entry) bool {
	return e.Sticky && (e.State == lessee.Assigned || e.State == lessee.Retained)
}

// replayJournal writes the pinned addresses of the name into an endpoint that etcd has restored. The next pod with that
// name may start on another node, which can find the addresses only through the SpiderEndpoint. Other nodes replay
// their journals into it too, in any order, so what it has of a later pod stays.
func (f *facts) replayJournal(d *draft) error {
	entries := f.where(func(e *lessee.Entry) bool {
		return isPinnedHere(e) && e.Namespace == f.namespace && e.Pod == f.name && e.PoolKnown()
	})
	if len(entries) == 0 {
		// A journal that was rebuilt from the pins knows less than any endpoint, and only replaces a missing one.
		return f.listRetained(d)
	}
	if err := f.requireRead(); err != nil {
		return err
	}
	slices.SortStableFunc(entries, compareByUse)
	old, latest := d.Endpoint, &entries[len(entries)-1]
	d.Namespace, d.Pod = f.namespace, f.name
	newest := toEndpointAddress(latest)
	if len(ofLaterPods(old.Addresses, newest)) == 0 {
		d.PodUID, d.Sticky, d.EndsWith = latest.Owner.PodUID, true, cmp.Or(latest.EndsWith, old.EndsWith)
	}
	for _, e := range entries {
		d.Addresses = withAddressUnlessReplaced(d.Addresses, toEndpointAddress(&e))
	}
	if d.OwnerKind == "" || !old.Sticky {
		d.OwnerKind, d.OwnerName = workloadKindAndName(latest)
	}
	// The same addresses are written for a later pod too, because another node may have those of a pod in between.
	isEarlier := func(a lease.EndpointAddress) bool { return podOrderOf(a).Before(podOrderOf(newest)) }
	isOfEarlierPod := old.PodUID != d.PodUID && slices.ContainsFunc(old.Addresses, isEarlier)
	if !slices.Equal(addressesOf(&old), addressesOf(&d.Endpoint)) || isOfEarlierPod || !old.Sticky || old.EndsWith != d.EndsWith {
		d.action = put
	}
	return nil
}

// podOrderOf returns the place of the last pod that is known to have had an address.
func podOrderOf(a lease.EndpointAddress) cluster.PodOrder {
	d, _ := cluster.DecodeAddressConfig(a.Detail) // Stored settings that cannot be decoded count as empty.
	return d.PodOrder
}

// ofLaterPods returns the addresses of a list that a later pod had than the pod of own.
func ofLaterPods(list []lease.EndpointAddress, own lease.EndpointAddress) []lease.EndpointAddress {
	order := podOrderOf(own)
	return slices.DeleteFunc(slices.Clone(list), func(a lease.EndpointAddress) bool { return !order.Before(podOrderOf(a)) })
}

// withAddressUnlessReplaced is [withAddress], but own treats the addresses of later pods as if they were added after it.
func withAddressUnlessReplaced(list []lease.EndpointAddress, own lease.EndpointAddress) []lease.EndpointAddress {
	isOwn := func(a lease.EndpointAddress) bool { return a.Addr == own.Addr }
	switch later := ofLaterPods(list, own); {
	case slices.ContainsFunc(later, isOwn), slices.ContainsFunc(later, own.SamePlace):
		return list
	case isAddressDisplaced(later, &own):
		return lease.Park(slices.DeleteFunc(slices.Clone(list), isOwn), own)
	}
	return withAddress(list, own)
}

// withAddress returns a copy of a list in which an address has its place. An address of the other IP family that the
// interface had in another network is parked, because the next pod may be in that network.
func withAddress(list []lease.EndpointAddress, own lease.EndpointAddress) (merged []lease.EndpointAddress) {
	others := slices.DeleteFunc(slices.Clone(list), func(a lease.EndpointAddress) bool { return a.Addr == own.Addr || a.SamePlace(own) })
	sift(&merged, append(others, own), func(a *lease.EndpointAddress) fate {
		if a.Addr != own.Addr && isAddressDisplaced([]lease.EndpointAddress{own}, a) {
			return parked
		}
		return stays
	})
	return merged
}

// compareByUse puts retained addresses before assigned ones, and each by their time. The journal may still have an
// address that was replaced, and the last entry of an interface counts unless the order of their pods says otherwise.
func compareByUse(x, y lessee.Entry) int {
	switch {
	case x.State == y.State:
		return x.Since.Compare(y.Since)
	case x.State == lessee.Retained:
		return -1
	}
	return 1
}
