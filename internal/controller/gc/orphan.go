package gc

import (
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// rememberMissedOrphaning notices if the StatefulSet of an endpoint was deleted with --cascade=orphan while no
// controller ran. The agent of a running pod has recorded that in the pod's SpiderEndpoint. The record then also
// counts for the StatefulSet's other pods, which may have been absent, or on a node without an agent.
func (r *reconciler) rememberMissedOrphaning(e *holder.Endpoint) {
	name, _, ok := identity.SplitStatefulSetPodName(e.Name)
	recordedByAgent := e.Record.RetainedAfter == identity.AfterOrphaning && identity.RetentionAnnotationsOf(e).After == ""
	if !ok || !recordedByAgent {
		return
	}
	key := e.Namespace + "/" + name
	_, exists := r.StatefulSets.Get(key)
	if _, isRemembered := r.policies.get(key); !exists && !isRemembered {
		r.rememberDeletion(key, identity.StatefulSetRetention{RetentionPolicy: identity.RetentionPolicy{WhenOrphaned: true}})
	}
}
