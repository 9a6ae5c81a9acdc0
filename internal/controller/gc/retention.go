package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The retention policy of a StatefulSet must still apply after the StatefulSet is deleted. So the controller
// copies the policy to annotations of the pods' SpiderEndpoints ([identity.EndpointRetentionAnnotations]). When a
// StatefulSet, endpoint or pin changes, each outdated endpoint is patched, if its resourceVersion is
// unchanged. The decision on a pin uses the StatefulSet's policy. After the deletion it uses [policyMemory]
// for a while, and then the copy.
//
// If a StatefulSet is deleted before any controller has seen its policy, the policy has no effect. A
// StatefulSet without a policy costs no request, unless it orphans its pods. The retention of orphaned pods expires
// at a resync of their endpoints.

// retentionAnnotationUpdate holds the current and the desired copy of the policy in a SpiderEndpoint.
type retentionAnnotationUpdate struct {
	endpoint      *holder.Endpoint
	current, next identity.EndpointRetentionAnnotations
}

func planRetentionAnnotationUpdate(e *holder.Endpoint, ordinal int32, set keep.StatefulSet) retentionAnnotationUpdate {
	is := identity.RetentionAnnotationsOf(e)
	if keep.HasOwner(&e.Record) { // That owner decides, also if the pod seemed a StatefulSet's orphan before it was adopted.
		return retentionAnnotationUpdate{endpoint: e, current: is}
	}
	known := is
	known.After = e.Record.RetainedAfter // This value includes an orphaning that only the agent has recorded.
	if known.After != is.After {
		known.Since = "" // The time is that of an earlier retention.
	}
	next := set.Retention.DesiredAnnotations(known, set.Wants(ordinal), time.Now())
	if next.Orphan = ""; next.Since != "" {
		next.Orphan = identity.OrphanNote(e.Record.OwnerKind, e.Record.PodUID)
	}
	return retentionAnnotationUpdate{e, is, next}
}

// pendingRetentionUpdates returns a change for each outdated SpiderEndpoint of the StatefulSet with this namespace/name.
func (r *reconciler) pendingRetentionUpdates(key string) (changes []retentionAnnotationUpdate) {
	if r.collector.Stateless {
		return nil
	}
	set, seen := r.cachedStatefulSet(key), map[string]bool{}
	for _, b := range r.Blocks.By(reconcile.IndexBlocksByStatefulSet, key) {
		for _, p := range b.Block.Pins {
			pod := p.Identity.Namespace + "/" + p.Identity.Pod
			name, ordinal, _ := identity.SplitStatefulSetPodName(p.Identity.Pod)
			e, ok := r.Endpoints.Get(pod)
			if !ok || !e.Record.Sticky || seen[pod] || p.Holder().Kind != lease.HolderPodName || p.Identity.Namespace+"/"+name != key {
				continue
			}
			seen[pod] = true
			if c := planRetentionAnnotationUpdate(e, ordinal, set); c.current != c.next {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// enqueueRetentionPolicy queues a StatefulSet if its address retention policy has to be copied to the
// SpiderEndpoints of its pods. It also queues a warning when the policy changes to an invalid value.
func (r *reconciler) enqueueRetentionPolicy(was, is *reconcile.StatefulSet) {
	if was == nil {
		was = &reconcile.StatefulSet{}
	}
	hasChanged := is.Policy != was.Policy || is.PolicyFault != was.PolicyFault
	// A new StatefulSet may find the endpoints of orphaned pods.
	isNewOrDeleted := was.UID != is.UID || is.DeletionTimestamp != nil
	if is.Policy == (identity.RetentionPolicy{}) && !hasChanged && !isNewOrDeleted {
		return
	}
	key := is.Namespace + "/" + is.Name
	if len(r.pendingRetentionUpdates(key)) > 0 {
		r.queue.Add(copyRetentionPolicy(key))
	}
	if hasChanged && r.retentionPolicyFault(is) != "" {
		r.queue.Add(warnOfRetentionPolicy(key))
	}
}

// enqueueIfRetentionOutdated queues the StatefulSet of a SpiderEndpoint whose copy of the policy is outdated.
func (r *reconciler) enqueueIfRetentionOutdated(e *holder.Endpoint) {
	name, ordinal, ok := identity.SplitStatefulSetPodName(e.Name)
	if !ok || r.collector.Stateless || !e.Record.Sticky {
		return
	}
	key := e.Namespace + "/" + name
	if c := planRetentionAnnotationUpdate(e, ordinal, r.cachedStatefulSet(key)); c.current != c.next {
		r.queue.Add(copyRetentionPolicy(key))
	}
}

// copyRetentionPolicy is the task that copies the retention policy of the StatefulSet with this namespace/name to the
// SpiderEndpoints of its pods. If the StatefulSet is deleted, it then forgets the policy: one that retains addresses
// after [policyMemoryPeriod], and any other when no pin is left. It is repeated until then.
type copyRetentionPolicy string

func (t copyRetentionPolicy) do(ctx context.Context, r *reconciler) (again bool, err error) {
	key := string(t)
	var errs []error
	for _, c := range r.pendingRetentionUpdates(key) {
		errs = append(errs, r.annotateEndpoint(ctx, c.endpoint, c.next.Patch()))
	}
	if err := errors.Join(errs...); err != nil {
		return false, err
	}
	was, _ := r.policies.get(key)
	switch left := policyMemoryPeriod - time.Since(was.deletedAt); {
	case was.deletedAt.IsZero():
	case was.retains() && left > 0:
		r.queue.AddAfter(copyRetentionPolicy(key), left)
	case !was.retains() && len(r.Blocks.By(reconcile.IndexBlocksByStatefulSet, key)) > 0:
		return true, nil
	default:
		r.policies.CompareAndDelete(key, was) // Another policy may have replaced it.
	}
	return false, nil
}

// annotateEndpoint patches annotations of an endpoint, if it is unchanged.
func (r *reconciler) annotateEndpoint(ctx context.Context, e *holder.Endpoint, annotations map[string]*string) error {
	_, err := kube.PatchField(ctx, r.Cluster.Kinds().Endpoints(e.Namespace), e, "metadata.annotations", annotations)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("note on endpoint %s/%s how long its addresses are kept: %w", e.Namespace, e.Name, reconcile.WrapIfWriteConflict(err))
	}
	return nil
}

// retentionPolicyFault says why the retention policy of a StatefulSet is invalid or has no effect, or returns "".
func (r *reconciler) retentionPolicyFault(set *reconcile.StatefulSet) string {
	if r.collector.Stateless && set.Policy != (identity.RetentionPolicy{}) {
		return "has no effect, because pods of StatefulSets do not keep their addresses in this cluster (ipam.enableStatefulSet)"
	}
	return set.PolicyFault
}

// warnOfRetentionPolicy is the task that records a warning event about the invalid retention policy of the StatefulSet
// with this namespace/name. The pods of the StatefulSet start regardless.
type warnOfRetentionPolicy string

func (key warnOfRetentionPolicy) do(_ context.Context, r *reconciler) (again bool, err error) {
	if set, ok := r.StatefulSets.Get(string(key)); ok && r.retentionPolicyFault(set) != "" {
		about := &corev1.ObjectReference{APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: set.Namespace, Name: set.Name, UID: set.UID}
		r.Events.Eventf(about, corev1.EventTypeWarning, "AddressRetention", "annotation %s: %s", identity.RetentionAnnotation, r.retentionPolicyFault(set))
	}
	return false, nil
}
