// Package backups has the controller's duties for exports and backups. It copies each endpoint's addresses to where a
// backup finds them, writes a status again that an applied export has erased, and pins the addresses that endpoints
// request for their first pods (awaited.go). Package onnode gives these addresses to the pods.
package backups

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// RestoreErasedStatuses is the duty that writes the status of a SpiderEndpoint again if applying an export has erased
// it. kubectl replace does that, and so does a server-side apply to an endpoint without managed fields.
func RestoreErasedStatuses(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[*holder.Endpoint](ctx, "erased")
	changed := func(was, is *holder.Endpoint) {
		if was != nil && was.Record.Sticky && was.Record.Node != "" && was.UID == is.UID && cluster.AwaitsFirstPod(&is.Record) {
			queue.Add(was)
		}
	}
	return reconcile.Duty{
		Begin: func() error { return t.Endpoints.On(changed, nil) },
		Work: queue.Workers(4, t.Log, func(ctx context.Context, was *holder.Endpoint) (bool, error) {
			return false, restoreErasedStatus(ctx, t.Cluster, t.Caches, was)
		}),
	}
}

// restoreErasedStatus gives an endpoint the status of its previous state, unless it has a status again. If that state is
// incomplete, it leaves the endpoint of an existing pod to the pod's agent.
func restoreErasedStatus(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, was *holder.Endpoint) error {
	if gc.OmitsPinnedAddress(caches, &was.Record) {
		if exists, err := gc.IsPodAlive(ctx, c, &was.Record); err != nil || exists {
			return err
		}
	}
	is, err := c.Endpoint(ctx, was.Namespace, was.Name)
	if err != nil || !cluster.AwaitsFirstPod(&is) {
		return cluster.IgnoreNotFound(err)
	}
	next := was.Record
	next.Version = is.Version
	if after := was.Annotations[identity.RetainedAfterAnnotation]; after != "" {
		// The annotation comes first, because the collector would release the addresses without it.
		at := &metav1.ObjectMeta{Name: was.Name, ResourceVersion: is.Version}
		stored, err := kube.PatchField(ctx, c.Kinds().Endpoints(was.Namespace), at, "metadata.annotations",
			map[string]string{identity.RetainedAfterAnnotation: after})
		if err != nil {
			return reconcile.WrapIfWriteConflict(err)
		}
		next.Version = stored.ResourceVersion
	}
	_, err = c.PutEndpoint(ctx, next)
	return err
}

// copyDelay is how long changes of endpoints are gathered.
const copyDelay = 3 * time.Second

// oldCRDRetryDelay is how often the controller checks whether the CRD of SpiderEndpoints has got spec.backup.
const oldCRDRetryDelay = 10 * time.Minute

// CopyAddressesForBackups is the duty that sets spec.backup of the SpiderEndpoints that lack it, as
// those of Spiderpool do. Agents write that field together with the status, so their endpoints cost no request.
func CopyAddressesForBackups(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[struct{}](ctx, "backups")
	queue.MinRequeueDelay = oldCRDRetryDelay
	changed := func(was, is *holder.Endpoint) {
		resynced := was != nil && was.ResourceVersion == is.ResourceVersion
		if is.MissingBackup != nil && !resynced {
			queue.AddAfter(struct{}{}, copyDelay)
		}
	}
	return reconcile.Duty{
		Begin: func() error { return t.Endpoints.On(changed, nil) },
		Work: queue.Workers(1, t.Log, func(ctx context.Context, _ struct{}) (bool, error) {
			return copyMissingBackups(ctx, t.Cluster, t.Caches, t.Log)
		}),
	}
}

// copyMissingBackups sets spec.backup wherever it is outdated. It stops at the first endpoint whose copy the API server
// prunes, because Spiderpool's CRD would prune all the others too.
func copyMissingBackups(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) (pruned bool, firstErr error) {
	for _, e := range endpointsWithoutBackup(caches) {
		stored, err := kube.PatchField(ctx, c.Kinds().Endpoints(e.Namespace), e, "spec.backup", e.MissingBackup)
		switch {
		case err == nil && stored.Spec == nil:
			log.Warn("a backup would lack the addresses of SpiderEndpoints, because their CRD has no spec: apply the CRDs of this release")
			return true, nil
		case err != nil && !apierrors.IsNotFound(err) && firstErr == nil:
			firstErr = fmt.Errorf("copy the addresses of endpoint %s/%s for backups: %w", e.Namespace, e.Name, reconcile.WrapIfWriteConflict(err))
		}
	}
	return false, firstErr
}

func endpointsWithoutBackup(caches *reconcile.Caches) []*holder.Endpoint {
	return slices.DeleteFunc(caches.Endpoints.All(), func(e *holder.Endpoint) bool { return e.MissingBackup == nil })
}
