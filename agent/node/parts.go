package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// isPoolSplitPerNode reports whether the pool is divided into one subnet for each node (spec.perNode). Such a
// subnet is called the node's part.
func isPoolSplitPerNode(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.PerNode != nil }

// nodesShareSubnetOfPool reports whether the status of a pool with spec.perNode says that several nodes share one
// subnet. That happens if their labels give them the same node number.
func nodesShareSubnetOfPool(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionPartsShared)
}

// poolSpecForThisNode returns the spec of a pool as it applies to this node. For a pool with spec.perNode,
// the spec covers only this node's subnet. If the node has no such subnet, the spec lists no addresses; pool
// selection then tells the pod why.
func (p *poolCache) poolSpecForThisNode(pool *v2beta1.SpiderIPPool) *v2beta1.IPPoolSpec {
	if !isPoolSplitPerNode(pool) {
		return &pool.Spec
	}
	if node := p.node(); node != nil {
		if part, err := pool.Spec.OnNode(node.Labels); err == nil {
			return part
		}
	}
	return &v2beta1.IPPoolSpec{Subnet: pool.Spec.Subnet}
}

// startLeasingPerNodePools makes the node lease addresses from its subnets of per-node pools before any pod
// requests an address. Otherwise nodes would contend for IPBlocks: the subnets of eight nodes may share an
// IPBlock, and a job starts on all nodes at once.
func (a *Agent) startLeasingPerNodePools(node *corev1.Node, pools ...*v2beta1.SpiderIPPool) {
	for _, pool := range pools {
		if isPoolSplitPerNode(pool) && node != nil && selection.IsForNode(pool, node) {
			a.demand.markPoolUsed(pool.Name)
			a.leaseLoop.triggerReconcile()
		}
	}
}

// evictLongestRetainedAddress frees an address when this node's subnet of a per-node pool is exhausted. It
// picks the address that has been kept longest for a pod that is not on this node. Without this, two pods
// that swap nodes would each wait for the other's address. The absent pod also loses its addresses in this
// node's other exhausted subnets, because the CNI ADD for the next interface follows at once.
func (a *Agent) evictLongestRetainedAddress(r *lease.Request, exhausted []string) {
	if !slices.ContainsFunc(exhausted, func(name string) bool { pool, ok := a.pools.Get(name); return ok && isPoolSplitPerNode(pool) }) {
		return
	}
	var absent []lease.Entry
	var oldest lease.Entry
	free := a.lessee.Free()
	for _, e := range a.lessee.Entries() {
		d, err := cluster.DecodeAddressConfig(e.Detail)
		pool, ok := a.pools.Get(d.Pool)
		freeSoon := e.State == lease.Cooling || e.GivenUp()
		inExhaustedPool := func(p lease.Pool) bool { return slices.Contains(exhausted, p.Name) && p.Ranges.Contains(e.Addr) }
		if freeSoon && slices.ContainsFunc(slices.Concat(r.Families...), inExhaustedPool) {
			return
		}
		if err != nil || !ok || !isPoolSplitPerNode(pool) || e.State != lease.Retained || e.BelongsToVirtualMachine() || slices.ContainsFunc(free, d.Prefix.Contains) {
			continue
		}
		needed := slices.Contains(exhausted, d.Pool)
		// The requesting pod may have had the address on an interface that it no longer has.
		own := needed && e.Namespace == r.Namespace && e.Pod == r.Pod && e.Owner.PodUID != r.Owner.PodUID
		if _, here := a.pods.cached(e.Namespace, e.Pod); here && !own {
			continue
		}
		absent = append(absent, e)
		isOldest := !oldest.Addr.IsValid() || e.Since.Before(oldest.Since)
		if needed && isOldest {
			oldest = e
		}
	}
	for _, e := range absent {
		if e.Namespace == oldest.Namespace && e.Pod == oldest.Pod && a.lessee.Evict(e) {
			a.Log.Info("a pod that is away loses its address in an exhausted part", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			a.leaseLoop.triggerReconcile()
		}
	}
}

// inheritAddressOfEarlierNode is called when this node's subnet of a per-node pool is exhausted. It leases an
// address of that subnet that an earlier Node had kept for an absent pod. The address is in no journal, so no
// agent could otherwise free it. After a failure, the requesting pod's next CNI ADD tries again.
func (a *Agent) inheritAddressOfEarlierNode(ctx context.Context, r *lease.Request, exhausted []string) {
	for _, p := range slices.Concat(r.Families...) {
		if pool, ok := a.pools.Get(p.Name); !ok || !isPoolSplitPerNode(pool) || !slices.Contains(exhausted, p.Name) {
			continue
		}
		some, err := a.lessee.Inherit(ctx, p, func(ctx context.Context, pin lease.Pin) (bool, error) {
			return a.isPinnedAddressUnneededHere(ctx, r, pin)
		})
		if err != nil && ctx.Err() == nil {
			a.Log.Warn("take over a retained address in an exhausted part", "pool", p.Name, "err", err)
		}
		if some && err == nil {
			a.evictLongestRetainedAddress(r, exhausted)
		}
	}
}

// isPinnedAddressUnneededHere reports whether a pinned address can be taken from its pod: the pod neither uses the
// address nor is about to request it from this node. It uses quorum reads.
func (a *Agent) isPinnedAddressUnneededHere(ctx context.Context, r *lease.Request, pin lease.Pin) (bool, error) {
	id := pin.Identity
	pod, err := a.Cluster.Pod(ctx, id.Namespace, id.Pod)
	switch {
	case errors.Is(err, lease.ErrNotFound):
		return true, nil
	case err != nil:
		return false, err
	}
	at := cluster.PodAtOf(pod)
	if !at.Started {
		return at.Node != a.node.Name || at.UID == r.Owner.PodUID, nil
	}
	e, err := a.Cluster.Endpoint(ctx, id.Namespace, id.Pod)
	if err != nil {
		return false, cluster.IgnoreNotFound(err)
	}
	isGivenUp := keep.Decide(pin, "", keep.Facts{Pod: &keep.Pod{PodAt: at}, Endpoint: &e}) == keep.Released
	return isGivenUp || at.Node != a.node.Name && runsWithoutUnleasedAddress(pod, &e, pin.Addr), nil
}

// runsWithoutUnleasedAddress reports whether a running pod does not use an address that its endpoint lists and no node
// leases, as after a start without Multus. An address from Holdfast is leased while a pod uses it. One from another
// IPAM is not, and has no record of its network.
func runsWithoutUnleasedAddress(pod *corev1.Pod, e *lease.Endpoint, addr netip.Addr) bool {
	isFromHoldfast := slices.ContainsFunc(e.Addresses, func(a lease.EndpointAddress) bool {
		d, err := cluster.DecodeAddressConfig(a.Detail)
		return a.Addr == addr && err == nil && d.Network != ""
	})
	reported := lease.Endpoint{Addresses: cluster.ReportedAddresses(pod)}
	return isFromHoldfast && !reported.Has(addr) && !cluster.ReportsTooManyAddresses(pod)
}

// evictAddressesInFormerSubnets frees addresses that this node keeps for absent pods in its former subnets of
// per-node pools. A node gets different subnets when its node number changes. The new owner of a subnet may
// need the addresses, and no pod of this node can use them.
func (a *Agent) evictAddressesInFormerSubnets() {
	node := a.ownNode.cached()
	for _, e := range a.lessee.Where(func(e *lease.Entry) bool { return e.State == lease.Retained && !e.BelongsToVirtualMachine() }) {
		name := poolStoredWith(&e)
		pool, ok := a.pools.Get(name)
		if !ok || node == nil || a.pods.hasLivePod(&e) {
			continue
		}
		if reason := selection.MayHave(&selection.Input{Node: node}, selection.Kept, pool, e.Addr); reason != "" && a.lessee.Evict(e) {
			a.Log.Info("a pod that is away loses its address in a former part of this node", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			a.warnAboutEvictedAddress(&e, "pool "+name+" "+reason)
			a.leaseLoop.triggerReconcile()
		}
	}
}
