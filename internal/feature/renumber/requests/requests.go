// Package requests removes the requests to renumber that are done.
package requests

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// RemoveFinished is the duty that removes a pool's requests for addresses that their holders no longer have.
func RemoveFinished(ctx context.Context, t reconcile.Term) reconcile.Duty {
	queue := reconcile.NewQueue[string](ctx, "renumber")
	poolChanged := func(_, pool *v2beta1.SpiderIPPool) {
		if len(renumber.RequestsIn(pool)) > 0 {
			queue.Add(pool.Name)
		}
	}
	blockChanged := func(b *ipblock.Object) {
		for _, pool := range t.Pools.Overlapping(b.Prefix()) {
			poolChanged(nil, pool)
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Pools, t.Blocks},
		Begin: func() error {
			return errors.Join(t.Pools.On(poolChanged, nil), t.Blocks.OnChange(func(_, is *ipblock.Object) { blockChanged(is) }, blockChanged))
		},
		Work: queue.Workers(1, t.Log, func(ctx context.Context, name string) (again bool, err error) {
			if pool, ok := t.Pools.Get(name); ok {
				err = removeFinished(ctx, t, pool)
			}
			return false, err
		}),
	}
}

// removeFinished makes no API request for a pending request. A pin that is missing in the cache is looked up, because
// the cache may be older than the request.
func removeFinished(ctx context.Context, t reconcile.Term, pool *v2beta1.SpiderIPPool) error {
	finished := map[string]*string{}
	for _, request := range renumber.RequestsIn(pool) {
		name := lease.Name(lease.BlockOf(request.Address))
		if cached, ok := t.Blocks.Get(name); ok && request.IsPending(&cached.Block) {
			continue
		}
		b, err := t.Cluster.Block(ctx, name)
		if err != nil && !errors.Is(err, lease.ErrNotFound) {
			return fmt.Errorf("read block %s: %w", name, err)
		}
		if !request.IsPending(&b) {
			finished[request.Key()] = nil
		}
	}
	if len(finished) == 0 {
		return nil
	}
	if _, err := kube.PatchField(ctx, t.Cluster.Kinds().IPPools(), pool, "metadata.annotations", finished); err != nil {
		return fmt.Errorf("remove finished requests to renumber from pool %s: %w", pool.Name, reconcile.WrapIfWriteConflict(err))
	}
	return nil
}
