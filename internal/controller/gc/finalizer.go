package gc

import (
	"context"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// RemoveEndpointFinalizers is the duty that removes Spiderpool's finalizer from endpoints that are being deleted.
// Every endpoint created by Spiderpool has this finalizer. Such an endpoint would otherwise stay
// permanently, and its addresses would count as in use.
func RemoveEndpointFinalizers(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[string](ctx, "finalizers")
	changed := func(_, is *holder.Endpoint) {
		if cluster.IsBlockedBySpiderpoolFinalizer(toSpiderEndpoint(is)) {
			queue.Add(is.Namespace + "/" + is.Name)
		}
	}
	finalize := func(ctx context.Context, name string) (again bool, err error) {
		e, ok := t.Endpoints.Get(name)
		if !ok {
			return false, nil
		}
		gone, err := t.Cluster.FinalizeEndpoint(ctx, toSpiderEndpoint(e))
		if gone {
			t.Log.Debug("removed Spiderpool's finalizer from the endpoint of a deleted pod", "pod", name)
		}
		return false, err
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Endpoints},
		Begin: func() error { return t.Endpoints.On(changed, nil) },
		Work:  queue.Workers(queueWorkerCount, t.Log, finalize),
	}
}

// toSpiderEndpoint converts a cached endpoint to a SpiderEndpoint that has only the metadata.
func toSpiderEndpoint(e *holder.Endpoint) *v2beta1.SpiderEndpoint {
	return &v2beta1.SpiderEndpoint{ObjectMeta: e.ObjectMeta}
}
