package gc

import (
	"context"
	"log/slog"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// RemoveEndpointFinalizers removes Spiderpool's finalizer from endpoints that are being deleted, until ctx
// ends. Every endpoint created by Spiderpool has this finalizer. Such an endpoint would otherwise stay
// permanently, and its addresses would count as in use.
func RemoveEndpointFinalizers(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) {
	queue := reconcile.NewQueue[string](ctx, "finalizers")
	defer queue.ShutDown()
	if !watch.WaitForCacheSync(ctx, caches.Endpoints) {
		return
	}
	err := caches.Endpoints.On(
		func(_, is *holder.Endpoint) {
			if cluster.IsBlockedBySpiderpoolFinalizer(toSpiderEndpoint(is)) {
				queue.Add(is.Namespace + "/" + is.Name)
			}
		},
		func(*holder.Endpoint) {})
	if err != nil {
		reconcile.Abandon(ctx, log, err)
		return
	}
	queue.RunWorkers(ctx, queueWorkerCount, log, func(ctx context.Context, name string) (again bool, err error) {
		e, ok := caches.Endpoints.Get(name)
		if !ok {
			return false, nil
		}
		gone, err := c.FinalizeEndpoint(ctx, toSpiderEndpoint(e))
		if gone {
			log.Debug("removed Spiderpool's finalizer from the endpoint of a deleted pod", "pod", name)
		}
		return false, err
	})
}

// toSpiderEndpoint converts a cached endpoint to a SpiderEndpoint that has only the metadata.
func toSpiderEndpoint(e *holder.Endpoint) *v2beta1.SpiderEndpoint {
	return &v2beta1.SpiderEndpoint{ObjectMeta: e.ObjectMeta}
}
