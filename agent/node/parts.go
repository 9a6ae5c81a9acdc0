package node

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

func isCut(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.PerNode != nil }

// isShared reports whether the pool's status says that nodes with one number share a part.
func isShared(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionPartsShared)
}

// local returns the spec of a pool on this node: for one with spec.perNode that of the node's part, which is
// empty if the node has none. The selection of pools tells the pod why.
func (p *pools) local(pool *v2beta1.SpiderIPPool) *v2beta1.IPPoolSpec {
	if !isCut(pool) {
		return &pool.Spec
	}
	if node := p.node(); node != nil {
		if part, err := pool.Spec.OnNode(node.Labels); err == nil {
			return part
		}
	}
	return &v2beta1.IPPoolSpec{Subnet: pool.Spec.Subnet}
}

// leaseParts has the node lease from its parts before any pod asks. The parts of eight nodes may share a
// block, and a job starts on all nodes at once.
func (a *Agent) leaseParts(node *corev1.Node, pools ...*v2beta1.SpiderIPPool) {
	for _, pool := range pools {
		if isCut(pool) && node != nil && selection.IsForNode(pool, node) {
			a.demand.use(pool.Name)
			a.leases.trigger()
		}
	}
}

// makeRoom frees an address in the node's part of exhausted pools: the one that has been retained for the
// longest, for a pod that is not on this node. Otherwise two workers that swap nodes would each wait for the
// address of the other. The absent pod loses its addresses of other exhausted parts with it, because the
// request for the next rail follows at once.
func (a *Agent) makeRoom(r *lease.Request, exhausted []string) {
	if !slices.ContainsFunc(exhausted, func(name string) bool { pool, ok := a.pools.Get(name); return ok && isCut(pool) }) {
		return
	}
	var absent []lease.Entry
	var oldest lease.Entry
	free := a.lessee.Free()
	for _, e := range a.lessee.Entries() {
		d, err := cluster.DecodeDetail(e.Detail)
		pool, ok := a.pools.Get(d.Pool)
		comesBack := e.State == lease.Cooling || e.GivenUp()
		if comesBack && slices.ContainsFunc(slices.Concat(r.Families...), func(p lease.Pool) bool { return slices.Contains(exhausted, p.Name) && p.Ranges.Contains(e.Addr) }) {
			return
		}
		if err != nil || !ok || !isCut(pool) || e.State != lease.Retained || e.Kind != "" || slices.ContainsFunc(free, d.Prefix.Contains) {
			continue
		}
		needed := slices.Contains(exhausted, d.Pool)
		// The pod that asks may have had the address on an interface that it has no more.
		own := needed && e.Namespace == r.Namespace && e.Pod == r.Pod && e.Owner.PodUID != r.Owner.PodUID
		if _, here := a.pods.cached(e.Namespace, e.Pod); here && !own {
			continue
		}
		absent = append(absent, e)
		if needed && (!oldest.Addr.IsValid() || e.Since.Before(oldest.Since)) {
			oldest = e
		}
	}
	for _, e := range absent {
		if e.Namespace == oldest.Namespace && e.Pod == oldest.Pod && a.lessee.Evict(e) {
			a.Log.Info("a pod that is away loses its address in an exhausted part", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			a.leases.trigger()
		}
	}
}

// inheritParts leases an address in the node's part of exhausted pools that was retained on a Node before this one. No
// journal has it, so no agent could evict it. If that fails, the pod's next ADD tries again.
func (a *Agent) inheritParts(ctx context.Context, r *lease.Request, exhausted []string) {
	for _, p := range slices.Concat(r.Families...) {
		if pool, ok := a.pools.Get(p.Name); !ok || !isCut(pool) || !slices.Contains(exhausted, p.Name) {
			continue
		}
		some, err := a.lessee.Inherit(ctx, p, func(ctx context.Context, pin lease.Pin) (bool, error) { return a.isAway(ctx, r, pin) })
		if err != nil && ctx.Err() == nil {
			a.Log.Warn("take over a retained address in an exhausted part", "pool", p.Name, "err", err)
		}
		if some && err == nil {
			a.makeRoom(r, exhausted)
		}
	}
}

// isAway reports, by quorum reads, whether the pod of a pin neither uses its address nor is about to ask this node for it.
func (a *Agent) isAway(ctx context.Context, r *lease.Request, pin lease.Pin) (bool, error) {
	id := pin.Identity
	at, err := a.Cluster.PodAt(ctx, id.Namespace, id.Pod)
	switch {
	case errors.Is(err, lease.ErrNotFound):
		return true, nil
	case err != nil:
		return false, err
	case !at.Started:
		return at.Node != a.node.Name || at.UID == r.Owner.PodUID, nil
	}
	e, err := a.Cluster.Endpoint(ctx, id.Namespace, id.Pod)
	return err == nil && e.PodUID == at.UID && !e.Has(pin.Addr), cluster.IgnoreNotFound(err)
}

// leaveFormerParts evicts the addresses that are retained in parts which the node had under another number. The node
// that has such a part now may need them, and no pod of this one can have them.
func (a *Agent) leaveFormerParts() {
	node := a.nodes.cached()
	for _, e := range a.lessee.Where(func(e *lease.Entry) bool { return e.State == lease.Retained && e.Kind == "" }) {
		_, name := recorded(lease.Kept{Detail: e.Detail})
		pool, ok := a.pools.Get(name)
		if !ok || node == nil || (&selection.Input{Node: node}).OutOfPart(pool, e.Addr) == "" || a.hasLivePod(&e) {
			continue
		}
		if a.lessee.Evict(e) {
			a.Log.Info("a pod that is away loses its address in a former part of this node", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			a.leases.trigger()
		}
	}
}
