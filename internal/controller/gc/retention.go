package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A StatefulSet's policy for the addresses of its pods has to outlive it. These steps keep it on
// the endpoints ([identity.RetentionNote]):
//
//	a StatefulSet, endpoint or pin changes   and the endpoint does not have the policy
//	reconciler.note                          writes it, in the version of the endpoint that it is for
//	reconciler.remember                      keeps the policy of a deleted StatefulSet until then
//	judge                                    goes by the StatefulSet, or by the endpoint if that is gone
//
// A policy that no controller has seen has no effect after the deletion. A StatefulSet without a
// policy costs no request.

// change is the new note of an endpoint about the policy.
type change struct {
	endpoint *holder.Endpoint
	is, next identity.RetentionNote
}

func changeOf(e *holder.Endpoint, ordinal int32, set Set) change {
	is := identity.RetentionNoteOf(e)
	return change{e, is, set.Others.Next(is, set.Wants(ordinal), time.Now())}
}

// ofStatefulSet reports whether an endpoint ends neither with its pod nor with another owner.
func ofStatefulSet(e *holder.Endpoint) bool {
	return e.Record.Sticky && e.Record.EndsWith == lease.Reference{}
}

// changes returns the endpoints of a StatefulSet, namespace/name, that do not have its policy.
func (r *reconciler) changes(key string) (changes []change) {
	if r.collector.Stateless {
		return nil
	}
	set, seen := r.cachedSet(key), map[string]bool{}
	for _, b := range r.Blocks.By(reconcile.IndexStatefulSet, key) {
		for _, p := range b.Block.Pins {
			pod := p.Identity.Namespace + "/" + p.Identity.Pod
			name, ordinal, _ := identity.SplitPodName(p.Identity.Pod)
			e, ok := r.Endpoints.Get(pod)
			if !ok || !ofStatefulSet(e) || seen[pod] || p.Identity.Kind != "" || p.Identity.Namespace+"/"+name != key {
				continue
			}
			seen[pod] = true
			if c := changeOf(e, ordinal, set); c.is != c.next {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// enqueuePolicy queues a StatefulSet whose endpoints do not have its policy, and a fault of the
// policy once.
func (r *reconciler) enqueuePolicy(was, is *appsv1.StatefulSet) {
	text, before := is.Annotations[identity.RetentionAnnotation], ""
	if was != nil {
		before = was.Annotations[identity.RetentionAnnotation]
	}
	if text == "" && before == "" {
		return
	}
	key := is.Namespace + "/" + is.Name
	if len(r.changes(key)) > 0 {
		r.queue.Add(item{set: key})
	}
	if text != before && r.faultOf(is) != nil {
		r.queue.Add(item{set: key, faulty: true})
	}
}

// enqueueNote queues the StatefulSet of an endpoint that does not have its policy.
func (r *reconciler) enqueueNote(e *holder.Endpoint) {
	name, ordinal, ok := identity.SplitPodName(e.Name)
	if !ok || r.collector.Stateless || !ofStatefulSet(e) {
		return
	}
	key := e.Namespace + "/" + name
	if c := changeOf(e, ordinal, r.cachedSet(key)); c.is != c.next {
		r.queue.Add(item{set: key})
	}
}

// enqueueNotes is enqueueNote for the pins of a block: a pin may come after its endpoint.
func (r *reconciler) enqueueNotes(b *ipblock.Object) {
	for _, p := range b.Block.Pins {
		if e, ok := r.Endpoints.Get(p.Identity.Namespace + "/" + p.Identity.Pod); ok && p.Identity.Kind == "" {
			r.enqueueNote(e)
		}
	}
}

// remember is called when a StatefulSet has been deleted.
func (r *reconciler) remember(was *appsv1.StatefulSet) {
	key := was.Namespace + "/" + was.Name
	if len(r.Blocks.By(reconcile.IndexStatefulSet, key)) > 0 {
		r.former.put(key, identity.RetentionOf(was).Deleted())
		r.queue.Add(item{set: key})
	}
}

// note writes the policy of a StatefulSet to its endpoints. again is set while a deleted StatefulSet
// has to be remembered.
func (r *reconciler) note(ctx context.Context, key string) (again bool, err error) {
	var errs []error
	for _, c := range r.changes(key) {
		errs = append(errs, r.write(ctx, c))
	}
	if err := errors.Join(errs...); err != nil {
		return false, err
	}
	was, ok := r.former.get(key)
	_, exists := r.StatefulSets.Get(key)
	if ok && !exists && !was.WhenDeleted && len(r.Blocks.By(reconcile.IndexStatefulSet, key)) > 0 {
		return true, nil
	}
	r.former.drop(key)
	return false, nil
}

// write changes nothing but the two annotations of an endpoint.
func (r *reconciler) write(ctx context.Context, c change) error {
	annotations := map[string]*string{identity.RetainedAfterAnnotation: &c.next.After, identity.RetainedSinceAnnotation: &c.next.Since}
	for key, value := range annotations {
		if *value == "" {
			annotations[key] = nil
		}
	}
	e := c.endpoint
	_, err := kube.Patch(ctx, r.cluster.Kinds().Endpoints(e.Namespace), e, "metadata.annotations", annotations)
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("note on endpoint %s/%s how long its addresses are kept: %w", e.Namespace, e.Name, reconcile.WriteError(err))
	}
	return nil
}

// errStateless is the fault of every policy where no StatefulSet owns addresses.
var errStateless = errors.New("has no effect, because pods of StatefulSets do not keep their addresses in this cluster (ipam.enableStatefulSet)")

// faultOf returns the fault in the policy of a StatefulSet.
func (r *reconciler) faultOf(set *appsv1.StatefulSet) error {
	p, err := identity.ParseRetention(set.Annotations[identity.RetentionAnnotation])
	if r.collector.Stateless && p != (identity.RetentionPolicy{}) {
		return errStateless
	}
	return err
}

// complain records an event that names the fault of a StatefulSet's policy. Its pods start all the
// same.
func (r *reconciler) complain(key string) {
	set, ok := r.StatefulSets.Get(key)
	if !ok {
		return
	}
	fault := r.faultOf(set)
	if fault == nil {
		return
	}
	about := &corev1.ObjectReference{APIVersion: "apps/v1", Kind: "StatefulSet", Namespace: set.Namespace, Name: set.Name, UID: set.UID}
	r.events.Eventf(about, corev1.EventTypeWarning, "AddressRetention", "annotation %s: %s", identity.RetentionAnnotation, fault)
}
