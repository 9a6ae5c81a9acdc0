package poolstatus

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// A pool that pods have used has a finalizer. After its deletion it stays until the last of them has gone, as a
// volume does. New pods get no address of it, and the others are served as before.
//
// Nothing is lost where a pool goes earlier: blocks and endpoints say which address each pod has, and a pool that is
// created anew finds them.

const (
	// definition is the CustomResourceDefinition of pools. Its deletion waits for all pools, also for those in use.
	definition = "spiderippools.spiderpool.spidernet.io"
	// definitionPeriod is how often it is looked at while a deleted pool stays.
	definitionPeriod = 5 * time.Second
)

// hold sets the finalizer of a pool that is in use, before its status says so, and returns the pool as it is then.
func (r *reconciler) hold(ctx context.Context, pool *v2beta1.SpiderIPPool) (*v2beta1.SpiderIPPool, error) {
	if slices.Contains(pool.Finalizers, v2beta1.Finalizer) || len(r.allocationsOf(pool)) == 0 {
		return pool, nil
	}
	held, err := setFinalizers(ctx, r.kinds, pool, append(slices.Clone(pool.Finalizers), v2beta1.Finalizer))
	if err != nil {
		return pool, err
	}
	return held, nil
}

// isUsed reports whether a pod has an address of the pool. One that only has an address which another pool has too
// does not count: a pool that overlaps by mistake can be deleted.
func (r *reconciler) isUsed(pool *v2beta1.SpiderIPPool) bool {
	for addr, of := range r.allocationsOf(pool) {
		e, ok := r.Endpoints.Get(of.Pod)
		named := ok && slices.ContainsFunc(e.Claims, func(c holder.Claim) bool { return c.Addr == addr && c.Pool == pool.Name })
		if named || !slices.ContainsFunc(r.pools.All(), func(other *v2beta1.SpiderIPPool) bool {
			addrs, err := r.addresses(other)
			return other.Name != pool.Name && other.DeletionTimestamp == nil && err == nil && addrs.Contains(addr)
		}) {
			return true
		}
	}
	return false
}

// end brings a deleted pool with the finalizer to its end, unless it has to stay.
func (r *reconciler) end(ctx context.Context, pool *v2beta1.SpiderIPPool) (stays bool, err error) {
	keep := pool.Annotations[admission.AnnotationKeepPool] == "true"
	if !keep && pool.Annotations[admission.AnnotationDeleteInUse] != "true" && r.isUsed(pool) {
		if ends, err := r.definitionEnds(ctx); err != nil || !ends {
			r.queue.AddAfter(pool.Name, definitionPeriod)
			return true, err
		}
	}
	stays, err = EndDeletion(ctx, r.kinds, pool, r.log)
	if stays && err != nil {
		r.events.Event(referenceTo(pool), corev1.EventTypeWarning, "PoolNotKept", err.Error())
		r.queue.AddAfter(pool.Name, definitionPeriod)
		return true, nil
	}
	return stays, err
}

// EndDeletion lets a deleted pool go, and creates it again if the deletion was taken back. Such a pool stays as long as it
// could not be created: it has other finalizers, or the webhook would refuse it.
func EndDeletion(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, log *slog.Logger) (stays bool, err error) {
	others := slices.DeleteFunc(slices.Clone(pool.Finalizers), func(f string) bool { return f == v2beta1.Finalizer })
	if pool.Annotations[admission.AnnotationKeepPool] != "true" {
		_, err := setFinalizers(ctx, kinds, pool, others)
		return false, err
	}
	if len(others) > 0 {
		return true, nil
	}
	again := &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: pool.Name, Labels: pool.Labels, Annotations: maps.Clone(pool.Annotations)}, Spec: pool.Spec}
	delete(again.Annotations, admission.AnnotationKeepPool)
	// The API server asks the webhooks before it finds that the name is taken.
	if _, err := kinds.IPPools().Create(ctx, again, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err != nil && !apierrors.IsAlreadyExists(err) {
		return true, fmt.Errorf("the deletion of pool %s cannot be taken back yet: %w", pool.Name, err)
	}
	return false, recreate(ctx, kinds, pool, again, log)
}

// recreate replaces a deleted pool by a new one. Kubernetes takes no deletion back.
func recreate(ctx context.Context, kinds *crds.Clients, deleted, again *v2beta1.SpiderIPPool, log *slog.Logger) error {
	manifest, err := json.Marshal(again)
	if err != nil {
		return fmt.Errorf("create pool %s again: %w", again.Name, err)
	}
	log.Info("creating a deleted pool again", "pool", again.Name, "manifest", string(manifest))
	refused := func(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) }
	replace := func(ctx context.Context) (done bool, err error) {
		_, err = kube.Patch(ctx, kinds.IPPools(), deleted, "metadata.finalizers", []string{})
		switch {
		case apierrors.IsConflict(err) || refused(err):
			return false, reconcile.WriteError(err)
		case err != nil && !apierrors.IsNotFound(err):
			return false, nil // the pool may be gone, and only this process knows it then
		}
		if _, err = kinds.IPPools().Create(ctx, again, metav1.CreateOptions{}); refused(err) {
			return false, err
		}
		return err == nil || apierrors.IsAlreadyExists(err), nil
	}
	if err := wait.PollUntilContextCancel(ctx, reconcile.FirstPause, true, replace); err != nil {
		return fmt.Errorf("create pool %s again: %w", again.Name, err)
	}
	return nil
}

// definitionEnds reports whether the kind is being deleted, with all its objects.
func (r *reconciler) definitionEnds(ctx context.Context) (bool, error) {
	raw, err := r.kube.REST().Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).
		SetHeader("Accept", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	var found metav1.PartialObjectMetadata
	if err == nil {
		err = json.Unmarshal(raw, &found)
	}
	if err != nil {
		return false, fmt.Errorf("read CustomResourceDefinition %s: %w", definition, err)
	}
	return found.DeletionTimestamp != nil, nil
}

// setFinalizers writes the finalizers of a pool in the version that was read.
func setFinalizers(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, finalizers []string) (*v2beta1.SpiderIPPool, error) {
	changed, err := kube.Patch(ctx, kinds.IPPools(), pool, "metadata.finalizers", finalizers)
	if err != nil {
		return nil, fmt.Errorf("write the finalizers of pool %s: %w", pool.Name, reconcile.WriteError(err))
	}
	return changed, nil
}
