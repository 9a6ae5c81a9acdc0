package gc

import (
	"context"
	"fmt"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// policyMemoryPeriod is how long the policy of a deleted StatefulSet is remembered, if it retains addresses. The
// caches may not show all its pins and endpoints yet. A watch that has stalled ends within ten minutes.
const policyMemoryPeriod = 15 * time.Minute

// errDeletionUnseen means that a StatefulSet is gone, and the watch has not said so yet. Only the watch brings its
// last state, which may retain addresses.
var errDeletionUnseen = fmt.Errorf("%w: the cache still has the deleted StatefulSet", lease.ErrConflict)

// policyMemory holds, by namespace/name, what the event handlers know of each StatefulSet: that it exists, or its
// last retention policy if it was deleted recently. Each value is a [rememberedPolicy].
type policyMemory struct{ sync.Map }

type rememberedPolicy struct {
	identity.StatefulSetRetention
	// deletedAt is zero while the StatefulSet exists.
	deletedAt time.Time
}

func (p rememberedPolicy) retains() bool { return p.WhenDeleted || p.WhenOrphaned }

func (m *policyMemory) get(key string) (policy rememberedPolicy, ok bool) {
	stored, _ := m.Load(key)
	policy, ok = stored.(rememberedPolicy)
	return policy, ok
}

// followDeletionsOfStatefulSets keeps [policyMemory] current, and queues what a deleted StatefulSet leaves behind. It
// must be called before the caches are filled, because a handler that is added later learns of no earlier deletion.
func (r *reconciler) followDeletionsOfStatefulSets() error {
	return r.StatefulSets.On(
		func(_, is *reconcile.StatefulSet) {
			r.policies.Store(is.Namespace+"/"+is.Name, rememberedPolicy{StatefulSetRetention: is.Retention})
		},
		func(was *reconcile.StatefulSet) {
			r.rememberDeletion(was.Namespace+"/"+was.Name, was.Retention.AfterStatefulSetDeletion())
			r.enqueueRequestsOf(was)
			r.enqueueBlocksOfObject(reconcile.IndexBlocksByStatefulSet, was, 0)
		})
}

// fetchStatefulSet is [Collector.StatefulSet]. For a recently deleted StatefulSet it returns the remembered policy.
func (r *reconciler) fetchStatefulSet(ctx context.Context, namespace, name string) (keep.StatefulSet, error) {
	set, err := r.Cluster.Kube().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		return keep.StatefulSetOf(set), nil
	}
	if !apierrors.IsNotFound(err) {
		return keep.StatefulSet{}, err
	}
	key := namespace + "/" + name
	_, isCached := r.StatefulSets.Get(key)
	switch was, isKnown := r.policies.get(key); {
	case isCached, isKnown && was.deletedAt.IsZero():
		return keep.StatefulSet{}, errDeletionUnseen
	case isKnown:
		return keep.StatefulSet{Retention: was.StatefulSetRetention}, nil
	}
	return keep.StatefulSet{}, lease.ErrNotFound
}

// cachedStatefulSet is fetchStatefulSet for the cache. For an unknown StatefulSet it returns the zero value.
func (r *reconciler) cachedStatefulSet(key string) keep.StatefulSet {
	if set, ok := r.StatefulSets.Get(key); ok {
		return keep.StatefulSet{StatefulSetOrdinals: set.Ordinals, Retention: set.Retention, Exists: true}
	}
	was, _ := r.policies.get(key)
	return keep.StatefulSet{Retention: was.StatefulSetRetention}
}

// rememberDeletion keeps the retention policy of a deleted StatefulSet, and queues the update of its endpoints.
func (r *reconciler) rememberDeletion(key string, policy identity.StatefulSetRetention) {
	r.policies.Store(key, rememberedPolicy{policy, time.Now()})
	r.queue.Add(copyRetentionPolicy(key))
}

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
		r.rememberDeletion(key, identity.StatefulSetRetention{WhenOrphaned: true})
	}
}
