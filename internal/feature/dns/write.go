package dns

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
)

// writeSlices makes wanted the only slices of the Service with this namespace/name. It deletes slices last, so that a
// name keeps resolving while its address passes from one slice to another. A failed write does not stop the others.
func (r *reconciler) writeSlices(ctx context.Context, key string, wanted map[string]*discoveryv1.EndpointSlice) error {
	var failures []error
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		failures = append(failures, r.putSlice(ctx, wanted[name]))
	}
	for _, stored := range r.ownSlices.By(indexByService, key) {
		if wanted[stored.Name] == nil {
			failures = append(failures, r.deleteSlice(ctx, &stored.ObjectMeta))
		}
	}
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("write the EndpointSlices of Service %s: %w", key, err)
	}
	return nil
}

// putSlice creates a slice, or updates it if it differs. An update keeps the annotations and finalizers of others.
func (r *reconciler) putSlice(ctx context.Context, wanted *discoveryv1.EndpointSlice) error {
	client := r.Kube.EndpointSlices(wanted.Namespace)
	stored, cached := r.ownSlices.Get(wanted.Namespace + "/" + wanted.Name)
	if !cached {
		_, err := client.Create(ctx, wanted, metav1.CreateOptions{})
		if !apierrors.IsAlreadyExists(err) {
			return err
		}
		// The cache lags, or someone has removed the label by which it selects the slice.
		current, err := client.Get(ctx, wanted.Name, metav1.GetOptions{})
		if err != nil {
			return reconcile.WrapIfWriteConflict(err)
		}
		stored = decodeWrittenSlice(current)
	}
	if stored.digest == digestOf(wanted) {
		return nil
	}
	next := *wanted
	next.ObjectMeta = stored.ObjectMeta
	next.Labels, next.OwnerReferences = wanted.Labels, wanted.OwnerReferences
	_, err := client.Update(ctx, &next, metav1.UpdateOptions{})
	if isRefusal(err) {
		return errors.Join(err, r.deleteIfAddressIsUnwanted(ctx, wanted))
	}
	return reconcile.WrapIfWriteConflict(err)
}

// isRefusal reports whether the API server would refuse the same write again.
func isRefusal(err error) bool {
	return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsRequestEntityTooLargeError(err)
}

// deleteIfAddressIsUnwanted deletes a slice that cannot be updated, if it lists an address that wanted lacks. A tenant
// could otherwise keep a released address published, by making each update invalid.
func (r *reconciler) deleteIfAddressIsUnwanted(ctx context.Context, wanted *discoveryv1.EndpointSlice) error {
	stored, err := r.Kube.EndpointSlices(wanted.Namespace).Get(ctx, wanted.Name, metav1.GetOptions{})
	if err != nil {
		return reconcile.WrapIfWriteConflict(err)
	}
	addresses := sets.New[string]()
	for _, e := range wanted.Endpoints {
		addresses.Insert(e.Addresses...)
	}
	if slices.ContainsFunc(stored.Endpoints, func(e discoveryv1.Endpoint) bool { return !addresses.HasAll(e.Addresses...) }) {
		return r.deleteSlice(ctx, &stored.ObjectMeta)
	}
	return nil
}

// deleteSlice deletes a slice, unless it has changed since it was cached.
func (r *reconciler) deleteSlice(ctx context.Context, stored *metav1.ObjectMeta) error {
	unchanged := &metav1.Preconditions{UID: &stored.UID, ResourceVersion: &stored.ResourceVersion}
	err := r.Kube.EndpointSlices(stored.Namespace).Delete(ctx, stored.Name, metav1.DeleteOptions{Preconditions: unchanged})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return reconcile.WrapIfWriteConflict(err)
}
