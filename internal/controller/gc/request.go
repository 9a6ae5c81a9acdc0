package gc

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An endpoint from an export or a backup waits for its workload without a limit. Once that workload has come, the request
// ends as a kept address does: by a scale-down or a deletion, unless the StatefulSet retains addresses.

func (r *reconciler) enqueueRequestsOf(set *reconcile.StatefulSet) {
	for _, e := range r.Endpoints.By(reconcile.IndexRequestsByStatefulSet, set.Namespace+"/"+set.Name) {
		r.enqueueRequest(e)
	}
}

func (r *reconciler) enqueueRequest(e *holder.Endpoint) {
	if cluster.AwaitsFirstPod(&e.Record) {
		r.queue.Add(followRequest(e.Namespace + "/" + e.Name))
	}
}

// followRequest is the task that notes the stage of the request with this namespace/name, or deletes its endpoint if the
// request has ended. The pins then go as after a user's deletion. It is repeated while only a pod keeps the request.
type followRequest string

func (key followRequest) do(ctx context.Context, r *reconciler) (again bool, err error) {
	e, ok := r.Endpoints.Get(string(key))
	if !ok || !cluster.AwaitsFirstPod(&e.Record) {
		return false, nil
	}
	first := e.Record.Addresses[0]
	pin := lease.Pin{Addr: first.Addr, Identity: identity.OfEndpoint(&e.Record, first.Interface)}
	f := r.cachedFacts(pin.Identity)
	if pin.Holder().IsObject() {
		owner, err := r.collector.findOwner(ctx, pin.Holder(), false)
		if err != nil {
			return false, err
		}
		f.OwnerWants = owner.Wanted
	}
	if f.Request = keep.NotedStage(e); f.Stage(e.Name) == f.Request || keep.Decide(pin, "", f) == keep.Retained {
		return false, nil
	}
	found := r.collector.lookUpPinOwners(ctx, []lease.Pin{pin})[0]
	found.Endpoint, found.Request = &e.Record, f.Request // Both writes name the version of this endpoint.
	switch verdict := keep.Decide(pin, "", found.Facts); {
	case found.err != nil:
		return false, found.err
	case found.Stage(e.Name) > found.Request:
		return false, r.noteRequestStage(ctx, e, &found.Facts)
	case verdict != keep.Released:
		return verdict == keep.UntilPodEnds, nil
	}
	if err := r.Cluster.DeleteEndpoint(ctx, e.Record); err != nil {
		return false, fmt.Errorf("end the request of endpoint %s: %w", key, err)
	}
	about := &corev1.ObjectReference{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderEndpoint", Namespace: e.Namespace, Name: e.Name, UID: e.UID}
	for _, a := range e.Record.Addresses {
		r.Events.Eventf(about, corev1.EventTypeWarning, "AddressNotRestored",
			"%s is no longer kept for %s of %s: its workload was deleted or scaled down before a pod used the address", a.Addr, a.Interface, e.Name)
	}
	return false, nil
}

// noteRequestStage writes the present stage together with the StatefulSet's policy, which decides from then on.
func (r *reconciler) noteRequestStage(ctx context.Context, e *holder.Endpoint, f *keep.Facts) error {
	annotations := map[string]*string{}
	if _, ordinal, _ := identity.SplitStatefulSetPodName(e.Name); f.Set != nil {
		annotations = planRetentionAnnotationUpdate(e, ordinal, *f.Set).next.Patch()
	}
	annotations[keep.RequestStageAnnotation] = new(f.Stage(e.Name).Note(e))
	return r.annotateEndpoint(ctx, e, annotations)
}
