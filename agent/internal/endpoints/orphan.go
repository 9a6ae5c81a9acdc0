package endpoints

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// noteOrphaningOrAdoption updates the kind of owner in a SpiderEndpoint that outlives its pod, if the pod has
// lost or regained its owner. A controller that was down learns from this that the pod's StatefulSet was deleted
// with --cascade=orphan ([identity.RetainedAfter]). Any other change of the owner is not worth a write.
func noteOrphaningOrAdoption(e *lease.Endpoint, pod *corev1.Pod) {
	kind, _ := identity.TopOwner(pod)
	wasBare, isBare := e.OwnerKind == identity.OwnerKindOfBarePod, kind == identity.OwnerKindOfBarePod
	if wasBare != isBare && !identity.IsMachineEndpoint(e) {
		e.OwnerKind = kind
	}
}
