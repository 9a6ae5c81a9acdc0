package poolstatus

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/lease"
)

// removeFinishedRenumberRequests removes a pool's requests for addresses that their holders no longer have, and
// returns the updated pool. A pending request costs no API request. A pin that is missing in the cache is
// looked up, because the cache may be older than the request.
func (r *reconciler) removeFinishedRenumberRequests(ctx context.Context, pool *v2beta1.SpiderIPPool) (*v2beta1.SpiderIPPool, error) {
	finished := map[string]*string{}
	for _, request := range renumber.RequestsIn(pool) {
		name := lease.Name(lease.BlockOf(request.Address))
		if cached, ok := r.Blocks.Get(name); ok && request.IsPending(&cached.Block) {
			continue
		}
		b, err := r.Cluster.Block(ctx, name)
		if err != nil && !errors.Is(err, lease.ErrNotFound) {
			return pool, fmt.Errorf("read block %s: %w", name, err)
		}
		if !request.IsPending(&b) {
			finished[request.Key()] = nil
		}
	}
	if len(finished) == 0 {
		return pool, nil
	}
	changed, err := kube.PatchField(ctx, r.Cluster.Kinds().IPPools(), pool, "metadata.annotations", finished)
	if err != nil {
		return pool, fmt.Errorf("remove finished requests to renumber from pool %s: %w", pool.Name, reconcile.WrapIfWriteConflict(err))
	}
	return changed, nil
}
