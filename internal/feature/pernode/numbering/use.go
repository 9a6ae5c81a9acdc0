package numbering

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// addressOnNode is an address of a part that a node leases, or that a SpiderEndpoint places on the node.
type addressOnNode struct {
	addr   netip.Addr
	pool   string
	number int
	// Either lesseeUID names the Node with the lease, or podUID names the pod of the SpiderEndpoint.
	lesseeUID, podUID string
}

// countPartUses adds to the plan which parts the nodes use. It does nothing if no number can change.
func (r *reconciler) countPartUses(ctx context.Context, plan *numberPlan) error {
	mayChange := map[string]bool{}
	for _, node := range plan.nodes {
		waitsForPart := hasAssignedNumber(node) && plan.countMissingParts(node, plan.numbers[node.Name]) > 0
		if waitsForPart || lacksNumberLabel(node) {
			mayChange[node.Name] = true
		}
	}
	if len(mayChange) == 0 {
		return nil
	}
	addresses := map[string][]addressOnNode{}
	for _, pool := range plan.pools {
		r.collectLeasedAddresses(pool, addresses)
		r.collectEndpointAddresses(pool, mayChange, addresses)
	}
	for node, its := range addresses {
		plan.addUses(node, its)
	}
	for node := range mayChange {
		if len(addresses[node]) == 0 || !plan.dependsOnPods(node) {
			continue
		}
		pods, err := cluster.ListPodsOnNode(ctx, r.Cluster.Kube(), node)
		if err != nil {
			return fmt.Errorf("list the pods of node %s before its number is set: %w", node, err)
		}
		plan.addUsesOfLivePods(node, addresses[node], pods)
	}
	return nil
}

// showsPartOfNode reports whether the address of such a holder comes from the part of the node that has it. A
// virtual machine keeps its address wherever it runs, and the addresses of hosts are not assigned at all.
func showsPartOfNode(holder lease.HolderKind) bool {
	return slices.Contains([]lease.HolderKind{lease.HolderPodName, lease.HolderPod, lease.HolderSeveralPods}, holder)
}

func (r *reconciler) collectLeasedAddresses(pool pernode.Pool, byNode map[string][]addressOnNode) {
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		return // An invalid pool assigns no address.
	}
	for _, b := range r.Blocks.Overlapping(addrs.Prefixes()...) {
		for _, l := range b.Block.Leases {
			for offset := range l.Addrs.Offsets() {
				addr := b.Block.Addr(offset)
				if pin, pinned := b.Block.PinAt(addr); pinned && !showsPartOfNode(pin.Holder().Kind) {
					continue
				}
				if number, ok := pool.NumberOf(addr); ok && addrs.Contains(addr) {
					byNode[l.Node.Name] = append(byNode[l.Node.Name], addressOnNode{addr: addr, pool: pool.Name, number: number, lesseeUID: l.Node.UID})
				}
			}
		}
	}
}

// collectEndpointAddresses adds to byNode the addresses of a pool that SpiderEndpoints place on the given nodes.
func (r *reconciler) collectEndpointAddresses(pool pernode.Pool, nodes map[string]bool, byNode map[string][]addressOnNode) {
	for _, endpoint := range r.Endpoints.By(reconcile.IndexEndpointsByPool, pool.Name) {
		for _, e := range endpoint.Evidence {
			if !nodes[e.Node] || e.Pool != pool.Name || !showsPartOfNode(e.Holder.Kind) {
				continue
			}
			if number, ok := pool.NumberOf(e.Addr); ok {
				byNode[e.Node] = append(byNode[e.Node], addressOnNode{addr: e.Addr, pool: pool.Name, number: number, podUID: e.PodUID})
			}
		}
	}
}

// addUses counts the addresses that leases and SpiderEndpoints place on a node.
func (p *numberPlan) addUses(node string, addresses []addressOnNode) {
	for _, a := range addresses {
		key := nodeAndNumber{node, a.number}
		use := p.uses[key]
		use.pools = appendIfMissing(use.pools, a.pool)
		if a.lesseeUID == "" {
			use.inEndpoints++
		} else {
			use.leased++
			use.leaseUIDs = appendIfMissing(use.leaseUIDs, a.lesseeUID)
		}
		p.uses[key] = use
	}
}

func appendIfMissing(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// dependsOnPods reports whether the node's pods have to be listed before its number is decided. That is not
// the case for a numbered node while no lower number is free.
func (p *numberPlan) dependsOnPods(node string) bool {
	number, numbered := p.numbers[node]
	return !numbered || p.findLowestFreeNumber(func(lessee string) bool { return lessee != node }) < number
}

// addUsesOfLivePods counts the addresses that the node's current pods have. Not every pod has a
// SpiderEndpoint, so the addresses that a pod reports count too. A tenant can write those, so they count only
// if the node leases them.
func (p *numberPlan) addUsesOfLivePods(node string, addresses []addressOnNode, pods []corev1.Pod) {
	live, reported := map[string]bool{}, map[netip.Addr]bool{}
	for i := range pods {
		if pod := &pods[i]; cluster.MayHaveAddresses(pod) {
			live[identity.RuntimePodUID(pod)] = true
			for _, a := range cluster.ReportedAddresses(pod) {
				reported[a.Addr] = true
			}
		}
	}
	counted := map[netip.Addr]bool{}
	for _, a := range addresses {
		leasedAndReported := a.lesseeUID != "" && reported[a.addr]
		inUse := live[a.podUID] || leasedAndReported
		if inUse && !counted[a.addr] {
			key := nodeAndNumber{node, a.number}
			use := p.uses[key]
			use.ofLivePods++
			p.uses[key], counted[a.addr] = use, true
		}
	}
}
