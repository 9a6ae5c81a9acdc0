package endpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// RewriteAfterEtcdRestore rewrites the SpiderEndpoints of all pinned addresses in the journal. The agent
// calls it after etcd was restored from a snapshot.
func (w *Writer) RewriteAfterEtcdRestore(ctx context.Context) error {
	of := map[types.NamespacedName][]lease.Entry{}
	for _, e := range w.Lessee.Entries() {
		owned := e.State == lease.Assigned || e.State == lease.Retained
		if e.Sticky && owned {
			name := types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}
			of[name] = append(of[name], e)
		}
	}
	var errs []error
	for name, entries := range of {
		if err := w.rewriteEndpointFromJournal(ctx, name, entries); err != nil {
			errs = append(errs, fmt.Errorf("endpoint %s/%s: %w", name.Namespace, name.Name, err))
		}
	}
	return errors.Join(errs...)
}

// rewriteEndpointFromJournal writes the pinned addresses of these journal entries to the named
// SpiderEndpoint. The next pod with that name may start on another node, which can find the addresses only
// through the SpiderEndpoint. Other nodes replay their journals into it too, in any order, so what it has of a later
// pod stays.
func (w *Writer) rewriteEndpointFromJournal(ctx context.Context, name types.NamespacedName, entries []lease.Entry) error {
	if entries = slices.DeleteFunc(entries, func(e lease.Entry) bool { return !e.PoolKnown() }); len(entries) == 0 {
		// A journal that was rebuilt from the pins knows less than any endpoint, and only replaces a missing one.
		return w.restoreEndpointOfRetainedAddresses(ctx, name.Namespace, name.Name)
	}
	old, err := w.View.Endpoint(ctx, name.Namespace, name.Name)
	if err != nil && cluster.IgnoreNotFound(err) != nil {
		return err
	}
	slices.SortStableFunc(entries, compareByUse)
	next, latest := old, &entries[len(entries)-1]
	next.Namespace, next.Pod = name.Namespace, name.Name
	newest := toEndpointAddress(latest)
	if len(ofLaterPods(old.Addresses, newest)) == 0 {
		next.PodUID, next.Sticky, next.EndsWith = latest.Owner.PodUID, true, cmp.Or(latest.EndsWith, old.EndsWith)
	}
	for _, e := range entries {
		next.Addresses = withAddressUnlessReplaced(next.Addresses, toEndpointAddress(&e))
	}
	// The same addresses are written for a later pod too, because another node may have those of a pod in between.
	isEarlier := func(a lease.EndpointAddress) bool { return podOrderOf(a).Before(podOrderOf(newest)) }
	isOfEarlierPod := old.PodUID != next.PodUID && slices.ContainsFunc(old.Addresses, isEarlier)
	if slices.Equal(sortedInterfaceAddresses(&old), sortedInterfaceAddresses(&next)) && !isOfEarlierPod && old.Sticky && old.EndsWith == next.EndsWith {
		return nil
	}
	if next.OwnerKind == "" || !old.Sticky {
		next.OwnerKind, next.OwnerName = workloadKindAndName(latest)
	}
	return w.putEndpoint(ctx, next)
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
func withAddress(list []lease.EndpointAddress, own lease.EndpointAddress) []lease.EndpointAddress {
	var next, displaced []lease.EndpointAddress
	for _, a := range list {
		switch {
		case a.Addr == own.Addr || a.SamePlace(own):
		case isAddressDisplaced([]lease.EndpointAddress{own}, &a):
			displaced = append(displaced, a)
		default:
			next = append(next, a)
		}
	}
	next = append(next, own)
	for _, a := range displaced {
		next = lease.Park(next, a)
	}
	return next
}

// compareByUse puts retained addresses before assigned ones, and each by their time. The journal may still have an
// address that was replaced, and the last entry of an interface counts unless the order of their pods says otherwise.
func compareByUse(x, y lease.Entry) int {
	switch {
	case x.State == y.State:
		return x.Since.Compare(y.Since)
	case x.State == lease.Retained:
		return -1
	}
	return 1
}

// workloadKindAndName returns the workload that a SpiderEndpoint names as the owner of a pinned address, such as
// a StatefulSet or a virtual machine.
func workloadKindAndName(e *lease.Entry) (kind, name string) {
	switch {
	case e.BelongsToVirtualMachine():
		return e.Kind, e.Pod
	case e.EndsWith != lease.Reference{}:
		return e.EndsWith.Kind, e.EndsWith.Name
	}
	name, _, _ = identity.SplitStatefulSetPodName(e.Pod)
	return "StatefulSet", name
}
