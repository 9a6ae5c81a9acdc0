package admission

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// judgeNamedByOthers finds the addresses of a workload that are kept for other workloads. That is no reason to refuse it: a
// copy of a namespace has to apply, and so has a successor whose predecessor is deleted next. A read that fails finds nothing.
func (h *Handler) judgeNamedByOthers(ctx context.Context, w *forecast.Workload, facts *forecast.Facts) []forecast.Finding {
	model := w.Pods[0]
	pod, asked := selection.DecodePod(model, facts.Keeping), staticAddresses{}
	for _, addr := range naming.NamedByTemplate(w.Kind, pod).Addrs {
		asked[addr] = ""
	}
	if len(asked) == 0 || model.Spec.HostNetwork {
		return nil
	}
	_ = asked.keepCheckedBlocks() // The controller's event tells of the others.
	blocks, _ := h.reader.fetchBlocks(ctx, holder.PoolScope{Addresses: asked.set()})
	own := workloadsOf(w, facts)
	var taken []string
	for _, b := range blocks {
		for _, n := range b.Block.Namings {
			if _, isAsked := asked[n.Addr]; isAsked && !n.Workload.IsAmong(own) {
				taken = append(taken, fmt.Sprintf("%s is kept for %s", n.Addr, n.Workload))
			}
		}
	}
	if len(taken) == 0 {
		return nil
	}
	return []forecast.Finding{{
		Reason: forecast.NamedByOther, Cause: joinFirstNames(taken),
		Cure: fmt.Sprintf("%s waits for an address as long as the other workload names it: name another one in either of them", w),
	}}
}

// countNamedForOthers counts the addresses of a pool that no pod of a workload can get, because others name them. It reads
// blocks only for a small pool whose status shows too few other addresses, and counts none if a read fails.
func (h *Handler) countNamedForOthers(ctx context.Context, w *forecast.Workload, facts *forecast.Facts, pool *v2beta1.SpiderIPPool) (n int64) {
	addrs, err := pool.Spec.Addresses()
	if err != nil || pool.Status.AllocatedIPCount == nil {
		return 0
	}
	if size := v2beta1.Count(addrs); size > bounded.CheckedBlocks || size-*pool.Status.AllocatedIPCount > w.Replicas {
		return 0
	}
	blocks, _ := h.reader.fetchBlocks(ctx, holder.PoolScope{Addresses: addrs})
	own := workloadsOf(w, facts)
	for _, b := range blocks {
		for _, named := range b.Block.Namings {
			if addrs.Contains(named.Addr) && !named.Workload.IsAmong(own) {
				n++
			}
		}
	}
	return n
}

func workloadsOf(w *forecast.Workload, facts *forecast.Facts) []lease.Workload {
	networks := selection.NamedNetworks(w.Pods[0], facts.Settings.ClusterNetwork)
	return naming.WorkloadsOf(selection.DecodePod(w.Pods[0], facts.Keeping), slices.Collect(maps.Values(networks))...)
}
