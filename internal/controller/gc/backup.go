package gc

import (
	"context"
	"fmt"
	"log/slog"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// RestoreErasedStatuses writes the status of a SpiderEndpoint again if applying an export has erased it, until ctx
// ends. kubectl replace does that, and so does a server-side apply to an endpoint without managed fields.
func RestoreErasedStatuses(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) {
	queue := reconcile.NewQueue[*holder.Endpoint]("erased")
	err := caches.Endpoints.On(func(was, is *holder.Endpoint) {
		if was != nil && was.Record.Sticky && was.Record.Node != "" && was.UID == is.UID && cluster.AwaitsFirstPod(&is.Record) {
			queue.Add(was)
		}
	}, func(*holder.Endpoint) {})
	if err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	queue.RunWorkers(ctx, queueWorkerCount, log, func(ctx context.Context, was *holder.Endpoint) (bool, error) {
		is, err := c.Endpoint(ctx, was.Namespace, was.Name)
		if err != nil || !cluster.AwaitsFirstPod(&is) {
			return false, cluster.IgnoreNotFound(err)
		}
		next := was.Record
		next.Version = is.Version
		if after := was.Annotations[identity.RetainedAfterAnnotation]; after != "" {
			// The annotation comes first, because the collector would release the addresses without it.
			at := &metav1.ObjectMeta{Name: was.Name, ResourceVersion: is.Version}
			stored, err := kube.PatchField(ctx, c.Kinds().Endpoints(was.Namespace), at, "metadata.annotations",
				map[string]string{identity.RetainedAfterAnnotation: after})
			if err != nil {
				return false, reconcile.WrapIfWriteConflict(err)
			}
			next.Version = stored.ResourceVersion
		}
		_, err = c.PutEndpoint(ctx, next)
		return false, err
	})
}

// CopyAddressesForBackups sets spec.backup of the SpiderEndpoints that agents of earlier releases have written, until
// ctx ends. Current agents write that field together with the status, so their endpoints cost no request.
func CopyAddressesForBackups(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) {
	queue := reconcile.NewQueue[string]("backups")
	err := caches.Endpoints.On(func(was, is *holder.Endpoint) {
		// A resync is skipped, because the CRD of an earlier release would drop the field each time.
		resynced := was != nil && was.ResourceVersion == is.ResourceVersion
		if is.MissingBackup != nil && !resynced {
			queue.AddAfter(is.Namespace+"/"+is.Name, unneededAddressCheckDelay)
		}
	}, func(*holder.Endpoint) {})
	if err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	queue.RunWorkers(ctx, 1, log, func(ctx context.Context, key string) (bool, error) {
		e, ok := caches.Endpoints.Get(key)
		if !ok || e.MissingBackup == nil {
			return false, nil
		}
		_, err := kube.PatchField(ctx, c.Kinds().Endpoints(e.Namespace), e, "spec.backup", e.MissingBackup)
		if err != nil && !apierrors.IsNotFound(err) {
			return false, fmt.Errorf("copy the addresses of endpoint %s for backups: %w", key, reconcile.WrapIfWriteConflict(err))
		}
		return false, nil
	})
}
