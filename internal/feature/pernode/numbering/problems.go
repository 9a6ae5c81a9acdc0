package numbering

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// partsTopic groups the lasting events about nodes that have no part or share a part.
const partsTopic = "parts"

// missingPartEvents returns an event for each node that lacks a part of a pool, and for each such pool.
func missingPartEvents(plan *numberPlan) (events []reconcile.LastingEvent) {
	nodesByPool := map[string][]string{}
	for _, node := range plan.nodes {
		var pools, reasons []string
		for _, pool := range plan.pools {
			if reason := pool.WhyMissing(node); reason != "" {
				pools, reasons = append(pools, pool.Name), append(reasons, reason)
				nodesByPool[pool.Name] = append(nodesByPool[pool.Name], node.Name)
			}
		}
		if len(pools) > 0 {
			events = append(events, reconcile.Warning(*kube.NodeReference(node.Name, string(node.UID)), "NoPart", fmt.Sprintf(
				"the node has no part of pool %s: %s. %s", holder.JoinFirstNames(pools, pernode.MaxListed), reasons[0], adviseOnMissingPart(plan, node))))
		}
	}
	for _, pool := range plan.pools {
		if nodes := nodesByPool[pool.Name]; len(nodes) > 0 {
			events = append(events, reconcile.Warning(*reconcile.PoolReference(pool.SpiderIPPool), "NoPart", fmt.Sprintf(
				"the pool has no part for node %s, so pods there get no address of it: the Node's event says what to do",
				holder.JoinFirstNames(nodes, pernode.MaxListed))))
		}
	}
	return events
}

func adviseOnMissingPart(plan *numberPlan, node *corev1.Node) string {
	const otherWays = "widen the pool's subnet, or select fewer nodes in the pool"
	if lower, ok := plan.postponed[node.Name]; ok {
		return fmt.Sprintf("It gets number %d when its pods no longer have addresses of its parts of other pools: drain the node", lower)
	}
	if hasAssignedNumber(node) && plan.countMissingParts(node, plan.numbers[node.Name]) > 0 {
		return "It gets a part that becomes free: delete a Node that is not needed, " + otherWays
	}
	return "Set another number in its label " + v2beta1.LabelNodeNumber + ", " + otherWays
}

// sharedPartEvents returns an event for each node that shares a part with another node, and for each pool with
// such a part. A node has one event, however many pools are affected.
func sharedPartEvents(plan *numberPlan) (events []reconcile.LastingEvent) {
	messageByNode := map[string]string{}
	for _, pool := range slices.Backward(plan.pools) {
		shared := pool.SharedNumbers(plan.nodes)
		if len(shared) > 0 {
			events = append(events, reconcile.Warning(*reconcile.PoolReference(pool.SpiderIPPool), "PartShared", pernode.DescribeSharedNumbers(shared)))
		}
		for number, names := range shared {
			for _, name := range names {
				messageByNode[name] = fmt.Sprintf("the nodes %s have number %d, and share a part of pool %s: give each its own number in the label %s",
					holder.JoinFirstNames(names, pernode.MaxListed), number, pool.Name, v2beta1.LabelNodeNumber)
			}
		}
	}
	for _, node := range plan.nodes {
		if message, ok := messageByNode[node.Name]; ok {
			events = append(events, reconcile.Warning(*kube.NodeReference(node.Name, string(node.UID)), "PartShared", message))
		}
	}
	return events
}

// SharedParts returns the PartsShared condition of a pool with spec.perNode. Each node uses the part
// of such a pool that its number label selects. The condition is true if two nodes have the same number.
// Agents then give up their unused leases, so that each of these nodes can get addresses from the shared
// part.
func SharedParts(pool *v2beta1.SpiderIPPool, caches *reconcile.Caches) (c metav1.Condition, applies bool) {
	c = metav1.Condition{
		Type: v2beta1.ConditionPartsShared, Status: metav1.ConditionFalse,
		Reason: "NumbersDiffer", Message: "each node has a part of its own",
	}
	if parsed, ok := pernode.Parse(pool); ok {
		if shared := parsed.SharedNumbers(caches.Nodes.All()); len(shared) > 0 {
			c.Status, c.Reason, c.Message = metav1.ConditionTrue, "SameNumber", pernode.DescribeSharedNumbers(shared)
		}
	}
	return c, pool.Spec.PerNode != nil
}
