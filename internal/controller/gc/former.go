package gc

import (
	"context"
	"net/netip"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func (r *reconciler) enqueueExpiry(b *ipblock.Object) {
	if at, ok := b.Block.NextExpiry(); ok {
		r.queue.AddAfter(forgetFormers(b.Block.Prefix()), time.Until(at))
	}
}

// forgetFormers is the task that drops the expired records of a block's former holders ([lease.Former]).
type forgetFormers netip.Prefix

func (prefix forgetFormers) do(ctx context.Context, r *reconciler) (again bool, err error) {
	cached, ok := r.Blocks.Get(lease.Name(netip.Prefix(prefix)))
	if !ok {
		return false, nil
	}
	if at, ok := cached.Block.NextExpiry(); !ok || time.Now().Before(at) { // The record that was due has ended otherwise.
		r.enqueueExpiry(cached)
		return false, nil
	}
	return false, cluster.UpdateBlock(ctx, r.Cluster, netip.Prefix(prefix), func(b *lease.Block) bool { return b.ForgetExpired(time.Now()) })
}
