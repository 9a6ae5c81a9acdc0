package endpoints

import (
	"errors"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// ownerOf returns the owner for the SpiderEndpoint of the pod, whose first address has this journal entry. That is
// the pod's present owner. But whether an address is pinned to a virtual machine or to a pod's name was decided at
// its ADD, and the endpoint has to agree with the pin whatever a tenant writes into the pod later.
func (f *facts) ownerOf(first *lessee.Entry) (kind, name string, endsWith lease.Reference) {
	kind, name = identity.TopOwner(f.pod)
	if !first.Sticky {
		return kind, name, lease.Reference{}
	}
	if identity.OfEndpoint(&lease.Endpoint{Sticky: true, OwnerKind: kind, EndsWith: f.id.EndsWith}, "").Kind == first.Kind {
		return kind, name, f.id.EndsWith
	}
	kind, name = workloadKindAndName(first)
	return kind, name, first.EndsWith
}

// workloadKindAndName returns the workload that a SpiderEndpoint names as the owner of a pinned address, such as
// a StatefulSet or a virtual machine.
func workloadKindAndName(e *lessee.Entry) (kind, name string) {
	switch {
	case e.Traits().HasOwnName:
		return e.Kind, e.Pod
	case e.EndsWith != lease.Reference{}:
		return e.EndsWith.Kind, e.EndsWith.Name
	}
	name, _, _ = identity.SplitStatefulSetPodName(e.Pod)
	return "StatefulSet", name
}

// errVirtualMachineMigrating means that a virtual machine is migrating, and that its endpoint belongs to the
// newer pod. The error lasts until one of the two pods has ended.
var errVirtualMachineMigrating = errors.New("the endpoint shows a later pod of the virtual machine")

// checkNoNewerVirtualMachinePod returns [errVirtualMachineMigrating] if the virtual machine's SpiderEndpoint
// names a pod that is newer than this node's pod and has not ended. The lease alone does not show which pod is
// current: if the machine migrates to different networks, the source and target nodes both have leases for
// it.
func (f *facts) checkNoNewerVirtualMachinePod(d *draft) error {
	others, err := f.machinePods.get()
	for _, other := range others {
		onlyOtherIsTarget := identity.IsMigrationTarget(&other) && !identity.IsMigrationTarget(f.pod)
		later := f.pod.CreationTimestamp.Before(&other.CreationTimestamp) || onlyOtherIsTarget
		if string(other.UID) == d.PodUID && later {
			return errVirtualMachineMigrating
		}
	}
	return err
}
