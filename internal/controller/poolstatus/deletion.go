package poolstatus

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// A pool that pods have used has a finalizer. Like a PersistentVolume, a deleted pool stays until its last
// pod is gone. New pods get no address from it, and existing pods are served as before.
//
// Nothing is lost if a pool is removed while pods still use it. IPBlocks and SpiderEndpoints record each
// pod's address, and a recreated pool finds these records.

const (
	// poolCRDName names the CustomResourceDefinition of pools. Deleting the CRD blocks until all pools are
	// gone, including pools in use.
	poolCRDName = "spiderippools.spiderpool.spidernet.io"
	// deletedPoolPollInterval is how often the controller checks whether it can remove the finalizer of a
	// deleted pool. Each check also finds out whether the CRD of pools is being deleted.
	deletedPoolPollInterval = 5 * time.Second
)

// addFinalizerIfUsed adds the finalizer to a pool whose addresses pods use, and returns the updated pool. It
// runs before the pool's status lists these pods.
func (r *reconciler) addFinalizerIfUsed(ctx context.Context, pool *v2beta1.SpiderIPPool) (*v2beta1.SpiderIPPool, error) {
	if slices.Contains(pool.Finalizers, v2beta1.Finalizer) || len(r.allocationsOf(pool)) == 0 {
		return pool, nil
	}
	return r.setFinalizers(ctx, pool, append(slices.Clone(pool.Finalizers), v2beta1.Finalizer))
}

// isDeletionCanceled reports whether a pool is deleted, and the user wants to keep it.
func isDeletionCanceled(pool *v2beta1.SpiderIPPool) bool {
	return pool.DeletionTimestamp != nil && pool.Annotations[admission.AnnotationKeepPool] == "true"
}

// deletionTopic groups the lasting events about the deletion of a pool.
func deletionTopic(pool string) string { return "deletion of " + pool }

// reconcileDeletion removes the finalizer from a deleted pool if possible. stays is true if the pool remains,
// for example because pods still use it. An event then gives the reason, because tools such as Argo CD do not
// show the webhook's warning.
func (r *reconciler) reconcileDeletion(ctx context.Context, pool *v2beta1.SpiderIPPool) (stays bool, err error) {
	keep, topic := isDeletionCanceled(pool), deletionTopic(pool.Name)
	if !keep && !slices.Contains(pool.Finalizers, v2beta1.Finalizer) {
		r.lastingEvents.Set(topic)
		return true, nil
	}
	if !keep && pool.Annotations[admission.AnnotationDeleteInUse] != "true" && r.isPoolInUse(pool) {
		if deleted, err := r.isCRDDeleted(ctx); err != nil || !deleted {
			r.lastingEvents.Set(topic, reconcile.Warning(*reconcile.PoolReference(pool), "DeletionWaits", fmt.Sprintf(
				"the pool is deleted, and stays while its addresses are in use or retained (kubectl holdfast show pool/%[1]s). New pods get none, "+
					"also if the pool is applied again. To move kept addresses to another pool: kubectl holdfast renumber pool/%[1]s --pool OTHER. To take the deletion back: kubectl annotate spiderippool %[1]s %[2]s=true. "+
					"To complete it at once, annotate the pool with %[3]s=true", pool.Name, admission.AnnotationKeepPool, admission.AnnotationDeleteInUse)))
			r.queue.AddAfter(pool.Name, deletedPoolPollInterval)
			return true, err
		}
	}
	stays, err = r.finishOrCancelDeletion(ctx, pool)
	if stays && err != nil {
		r.lastingEvents.Set(topic, reconcile.Warning(*reconcile.PoolReference(pool), "PoolNotKept", err.Error()))
		r.queue.AddAfter(pool.Name, deletedPoolPollInterval)
		return true, nil
	}
	return stays, err
}

// finishOrCancelDeletion removes the finalizer from a deleted pool. If the user has canceled the deletion, it then
// recreates the pool. That is impossible while the pool has other finalizers or the webhook would reject it. In that
// case the finalizer remains, stays is true, and the error gives the reason.
func (r *reconciler) finishOrCancelDeletion(ctx context.Context, pool *v2beta1.SpiderIPPool) (stays bool, err error) {
	others := slices.DeleteFunc(slices.Clone(pool.Finalizers), func(f string) bool { return f == v2beta1.Finalizer })
	if !isDeletionCanceled(pool) {
		_, err := r.setFinalizers(ctx, pool, others)
		return false, err
	}
	if len(others) > 0 {
		return true, fmt.Errorf("the deletion of pool %s cannot be taken back yet: wait until the finalizer %s is removed, or remove it",
			pool.Name, strings.Join(others, " and "))
	}
	again := copyOfDeletedPool(pool)
	// A dry run shows whether the webhooks would accept the copy. The API server calls them before it finds
	// that the name is still taken.
	dryRun := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
	if _, err := r.Cluster.Kinds().IPPools().Create(ctx, again, dryRun); err != nil && !apierrors.IsAlreadyExists(err) {
		return true, fmt.Errorf("the deletion of pool %s cannot be taken back yet: %w", pool.Name, err)
	}
	if err := r.replacePool(ctx, pool, again); err != nil {
		return false, fmt.Errorf("create pool %s again: %w", pool.Name, err)
	}
	return false, nil
}

// copyOfDeletedPool returns the pool that replaces a pool whose deletion is canceled.
func copyOfDeletedPool(pool *v2beta1.SpiderIPPool) *v2beta1.SpiderIPPool {
	again := &v2beta1.SpiderIPPool{
		Name: pool.Name, Labels: pool.Labels, Annotations: maps.Clone(pool.Annotations),
		Spec: pool.Spec,
	}
	delete(again.Annotations, admission.AnnotationKeepPool)
	return again
}

// recreatePoolIfKept recreates a pool that is gone although its deletion was canceled. That happens if only
// another program's finalizer held the pool: the API server refuses new finalizers on a deleted object.
func (r *reconciler) recreatePoolIfKept(ctx context.Context, name string) error {
	r.mu.Lock()
	deleted := r.poolsToRecreate[name]
	r.mu.Unlock()
	if deleted == nil {
		return nil
	}
	_, err := r.Cluster.Kinds().IPPools().Create(ctx, copyOfDeletedPool(deleted), metav1.CreateOptions{})
	switch {
	case isRefused(err):
		r.Events.Eventf(reconcile.PoolReference(deleted), corev1.EventTypeWarning, "PoolNotKept", "pool %s is gone, and has to be applied again: %v", name, err)
	case err != nil && !apierrors.IsAlreadyExists(err):
		return fmt.Errorf("create pool %s again: %w", name, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.poolsToRecreate[name] == deleted {
		delete(r.poolsToRecreate, name)
	}
	return nil
}

// replacePool replaces a deleted pool with a copy, because Kubernetes cannot undo a deletion.
func (r *reconciler) replacePool(ctx context.Context, deleted, replacement *v2beta1.SpiderIPPool) error {
	manifest, err := json.Marshal(replacement)
	if err != nil {
		return err
	}
	r.Log.Info("creating a deleted pool again", "pool", replacement.Name, "manifest", string(manifest))
	pools := r.Cluster.Kinds().IPPools()
	return wait.PollUntilContextCancel(ctx, reconcile.InitialRetryDelay, true, func(ctx context.Context) (done bool, err error) {
		_, err = kube.PatchField(ctx, pools, deleted, "metadata.finalizers", []string{})
		switch {
		case apierrors.IsConflict(err) || isRefused(err):
			return false, reconcile.WrapIfWriteConflict(err)
		case err != nil && !apierrors.IsNotFound(err):
			return false, nil // The pool may be gone and only this process has a copy, so keep retrying.
		}
		if _, err = pools.Create(ctx, replacement, metav1.CreateOptions{}); isRefused(err) {
			return false, err
		}
		return err == nil || apierrors.IsAlreadyExists(err), nil
	})
}

func isRefused(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) }

// isCRDDeleted reports whether the CustomResourceDefinition of pools is gone or being deleted.
func (r *reconciler) isCRDDeleted(ctx context.Context) (bool, error) {
	raw, err := r.Cluster.Kube().REST().Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", poolCRDName).
		SetHeader("Accept", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	var found metav1.PartialObjectMetadata
	if err == nil {
		err = json.Unmarshal(raw, &found)
	}
	if err != nil {
		return false, fmt.Errorf("read CustomResourceDefinition %s: %w", poolCRDName, err)
	}
	return found.DeletionTimestamp != nil, nil
}

// setFinalizers writes a pool's finalizers, unless the pool has changed since it was read. After an error, it returns
// the pool as it was.
func (r *reconciler) setFinalizers(ctx context.Context, pool *v2beta1.SpiderIPPool, finalizers []string) (*v2beta1.SpiderIPPool, error) {
	changed, err := kube.PatchField(ctx, r.Cluster.Kinds().IPPools(), pool, "metadata.finalizers", finalizers)
	if err != nil {
		return pool, fmt.Errorf("write the finalizers of pool %s: %w", pool.Name, reconcile.WrapIfWriteConflict(err))
	}
	return changed, nil
}
