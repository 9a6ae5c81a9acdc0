package named

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Each operator has its own kind, and its own field for its pods' annotations. So the list of such an owner is read from
// its latest pod, whenever one of the endpoints changes that end with the owner, and at each resync. It holds while there
// is no pod, and ends with the last endpoint.

// maxPodReads limits the pods that are tried for one owner.
const maxPodReads = 4

type operators struct {
	reconcile.Term
	sources *sources
	queue   reconcile.Queue[lease.Workload]
	// isRead has the owners of which a pod has been read.
	isRead sync.Map
}

func (o *operators) watch() error {
	enqueue := func(e *holder.Endpoint) {
		if e != nil && e.Record.EndsWith.Kind != "" {
			o.queue.Add(reconcile.StableOwnerOf(e))
		}
	}
	return o.Endpoints.On(func(was, is *holder.Endpoint) { enqueue(was); enqueue(is) }, enqueue)
}

func (o *operators) endpointsOf(owner lease.Workload) []*holder.Endpoint {
	return o.Endpoints.By(reconcile.IndexEndpointsByStableOwner, owner.String())
}

// isUnread reports whether a workload is an operator's, and its list is not known.
func (o *operators) isUnread(owner lease.Workload) bool {
	_, isRead := o.isRead.Load(owner)
	return !isRead && len(o.endpointsOf(owner)) > 0
}

func (o *operators) read(ctx context.Context, owner lease.Workload) (again bool, err error) {
	endpoints := o.endpointsOf(owner)
	if len(endpoints) == 0 {
		o.put(owner, nil)
		o.isRead.Delete(owner)
	}
	slices.SortFunc(endpoints, func(x, y *holder.Endpoint) int {
		if lease.Newer(x.ResourceVersion, y.ResourceVersion) {
			return -1
		}
		return 1
	})
	for _, e := range endpoints[:min(len(endpoints), maxPodReads)] {
		switch pod, err := o.Cluster.Pod(ctx, e.Namespace, e.Name); {
		case errors.Is(err, lease.ErrNotFound):
		case err != nil:
			return false, fmt.Errorf("read the static addresses of %s: %w", owner, err)
		default:
			o.put(owner, naming.SourceOfOperator(e.Record.EndsWith, pod))
			return false, nil
		}
	}
	return false, nil
}

func (o *operators) put(owner lease.Workload, source *naming.Source) {
	o.sources.put(sourceKey{"pods of " + owner.Kind, owner.Namespace, owner.Name}, source)
	if _, wasRead := o.isRead.Swap(owner, true); !wasRead {
		for _, b := range o.Blocks.By(reconcile.IndexBlocksByWorkload, owner.String()) {
			o.sources.changed(b.Prefix())
		}
	}
}
