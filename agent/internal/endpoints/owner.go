package endpoints

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// endpointOwner is the owner that a SpiderEndpoint names.
type endpointOwner struct {
	kind, name string
	endsWith   lease.Reference
}

// ownerOf returns the owner for the SpiderEndpoint of a pod, whose first address has this journal entry. That is
// the pod's present owner. But whether an address is pinned to a virtual machine or to a pod's name was decided at
// its ADD, and the endpoint has to agree with the pin whatever a tenant writes into the pod later.
func (w *Writer) ownerOf(pod *corev1.Pod, first *lease.Entry) (o endpointOwner) {
	o.kind, o.name = identity.TopOwner(pod)
	if !first.Sticky {
		return o
	}
	o.endsWith = w.Identities.IdentityOf(pod).EndsWith
	isMachine := identity.IsMachineEndpoint(&lease.Endpoint{Sticky: true, OwnerKind: o.kind, EndsWith: o.endsWith})
	if isMachine != first.BelongsToVirtualMachine() {
		o.kind, o.name = workloadKindAndName(first)
		o.endsWith = first.EndsWith
	}
	return o
}

// noteOrphaningOrAdoption updates the kind of owner in a SpiderEndpoint that outlives its pod, if the pod has
// lost or regained its owner. A controller that was down learns from this that the pod's StatefulSet was deleted
// with --cascade=orphan ([identity.RetainedAfter]). Any other change of the owner is not worth a write.
func noteOrphaningOrAdoption(e *lease.Endpoint, kind string) {
	wasBare, isBare := e.OwnerKind == identity.OwnerKindOfBarePod, kind == identity.OwnerKindOfBarePod
	if wasBare != isBare {
		e.OwnerKind = kind
	}
}
