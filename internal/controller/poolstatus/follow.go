package poolstatus

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// concurrentEndpoints is how many endpoints are written at once after a change of pools.
	concurrentEndpoints = 4
	// maxBlockLookups is the number of blocks in a /16 of IPv4.
	maxBlockLookups = 4096
)

// follower keeps the name of the pool right in each endpoint.
type follower struct {
	reconcile.Term
	queue reconcile.Queue[string]
}

// FollowAddresses is the duty that writes into each SpiderEndpoint the pool that has its address now
// ([selection.PoolNow]). The pools' status and metrics, and all commands, take it from there.
func FollowAddresses(ctx context.Context, t reconcile.Term) reconcile.Duty {
	f := &follower{Term: t, queue: reconcile.NewQueue[string](ctx, "follow")}
	poolChanged := func(was, is *v2beta1.SpiderIPPool) {
		if was == nil || was.UID != is.UID || was.Generation != is.Generation || !was.DeletionTimestamp.Equal(is.DeletionTimestamp) {
			f.enqueueEndpointsNear(is)
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Pools, t.Endpoints},
		Begin: func() error {
			return errors.Join(t.Pools.OnChange(poolChanged, f.enqueueEndpointsNear), t.Endpoints.On(func(_, is *holder.Endpoint) { f.enqueueIfOutdated(is) }, nil))
		},
		Work: f.queue.Workers(concurrentEndpoints, t.Log, f.rewrite),
	}
}

// enqueueEndpointsNear looks at the endpoints whose addresses a pool may have got or lost.
func (f *follower) enqueueEndpointsNear(pool *v2beta1.SpiderIPPool) {
	endpoints := f.Endpoints.By(reconcile.IndexEndpointsByPool, pool.Name)
	if addrs, err := pool.Spec.Addresses(); err == nil {
		for _, name := range f.blocksThatMayHaveEndpoints(addrs) {
			endpoints = append(endpoints, f.Endpoints.By(reconcile.IndexEndpointsByBlock, name)...)
		}
	}
	for _, e := range endpoints {
		f.enqueueIfOutdated(e)
	}
}

// blocksThatMayHaveEndpoints returns the names of the blocks of some addresses. Of too many, it returns those that
// endpoints name, for which it looks at the whole cluster's.
func (f *follower) blocksThatMayHaveEndpoints(addrs *netipx.IPSet) (names []string) {
	for prefix := range ipblock.BlocksOverlapping(addrs) {
		if names = append(names, lease.Name(prefix)); len(names) > maxBlockLookups {
			return slices.DeleteFunc(f.Endpoints.GetIndexer().ListIndexFuncValues(reconcile.IndexEndpointsByBlock), func(name string) bool {
				prefix, err := lease.ParseName(name)
				return err != nil || !addrs.OverlapsPrefix(prefix)
			})
		}
	}
	return names
}

func (f *follower) enqueueIfOutdated(e *holder.Endpoint) {
	if slices.ContainsFunc(e.Evidence, func(has holder.Evidence) bool { return f.newPoolOf(&e.Record, has.Addr, has.Pool) != "" }) {
		f.queue.Add(e.Namespace + "/" + e.Name)
	}
}

// newPoolOf returns the name of the pool that has taken an address over, or "". An automatic pool counts its addresses as
// its application's, so it takes only those.
func (f *follower) newPoolOf(e *lease.Endpoint, addr netip.Addr, recordedName string) string {
	recorded, _ := f.Pools.Get(recordedName)
	now := selection.PoolNow(addr, recorded, func() []*v2beta1.SpiderIPPool { return f.Pools.Overlapping(netip.PrefixFrom(addr, addr.BitLen())) })
	if now == recorded || application.IsAutomatic(now) && !application.KeyOfPool(now).Application.MayOwn(e.OwnerKind, e.Namespace, e.Pod) {
		return ""
	}
	return now.Name
}

func (f *follower) rewrite(ctx context.Context, key string) (again bool, err error) {
	e, ok := f.Endpoints.Get(key)
	if !ok || len(e.Evidence) == 0 || e.DeletionTimestamp != nil {
		return false, nil
	}
	next, changed := e.Record, false
	next.Addresses = slices.Clone(next.Addresses)
	for i, a := range next.Addresses {
		config, err := cluster.DecodeAddressConfig(a.Detail)
		if config.Pool = f.newPoolOf(&next, a.Addr, config.Pool); err == nil && config.Pool != "" {
			next.Addresses[i].Detail, _ = config.Encode() // What was decoded can be encoded.
			changed = true
		}
	}
	if !changed {
		return false, nil
	}
	if _, err := f.Cluster.PutEndpoint(ctx, next); err != nil {
		return false, fmt.Errorf("write the pools of endpoint %s: %w", key, err)
	}
	return false, nil
}
