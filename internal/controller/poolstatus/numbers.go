package poolstatus

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

// labelNodesWithNumbers gives a number, in a label, to each node that lacks one and is selected by a pool with
// spec.perNode. The number determines the node's part of the pool. In the order of their names, the nodes get
// the lowest unused numbers. The Nodes are listed from the API server, because the cache may lack the latest
// numbers.
func (r *reconciler) labelNodesWithNumbers(ctx context.Context, _ struct{}) (again bool, err error) {
	perNodePools := slices.DeleteFunc(r.pools.All(), func(p *v2beta1.SpiderIPPool) bool { return p.Spec.PerNode == nil })
	needsNumber := func(node *corev1.Node) bool {
		_, has := node.Labels[v2beta1.LabelNodeNumber]
		return !has && slices.ContainsFunc(perNodePools, func(p *v2beta1.SpiderIPPool) bool { return selection.IsForNode(p, node) })
	}
	if len(perNodePools) == 0 || !slices.ContainsFunc(r.Nodes.All(), needsNumber) {
		return false, nil
	}
	nodes, err := r.kube.Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, fmt.Errorf("list the numbers of the nodes: %w", err)
	}
	slices.SortFunc(nodes.Items, func(x, y corev1.Node) int { return strings.Compare(x.Name, y.Name) })
	taken, next := map[int]bool{}, 0
	for _, node := range nodes.Items {
		if number, ok := v2beta1.NodeNumber(node.Labels); ok {
			taken[number] = true
		}
	}
	for _, node := range nodes.Items {
		if !needsNumber(&node) {
			continue
		}
		for taken[next] {
			next++
		}
		number := map[string]string{v2beta1.LabelNodeNumber: fmt.Sprint(next)}
		if _, err := kube.PatchField(ctx, r.kube.Nodes(), &node, "metadata.labels", number); err != nil {
			return false, fmt.Errorf("give node %s a number: %w", node.Name, reconcile.WrapIfWriteConflict(err))
		}
		taken[next] = true
	}
	return false, nil
}

// maxListedDuplicateNodeNumbers limits the message of a pool's PartsShared condition, which lists nodes that
// have the same number in their label. The limit applies to the numbers, and to the nodes listed for each
// number.
const maxListedDuplicateNodeNumbers = 5

// SetPartsSharedCondition sets the PartsShared condition of a pool with spec.perNode. Each node uses the part
// of such a pool that its number label selects. The condition is true if two nodes have the same number.
// Agents then give up their unused leases, so that each of these nodes can get addresses from the shared
// part.
func SetPartsSharedCondition(pool *v2beta1.SpiderIPPool, nodes []*corev1.Node) {
	names := map[int][]string{}
	for _, node := range nodes {
		if number, ok := v2beta1.NodeNumber(node.Labels); ok && number < pool.Spec.Parts() && selection.IsForNode(pool, node) {
			names[number] = append(names[number], node.Name)
		}
	}
	var shared []string
	for _, number := range slices.Sorted(maps.Keys(names)) {
		if of := names[number]; len(of) > 1 {
			slices.Sort(of)
			shared = append(shared, fmt.Sprintf("%d (%s)", number, holder.JoinFirstNames(of, maxListedDuplicateNodeNumbers)))
		}
	}
	c := metav1.Condition{
		Type: v2beta1.ConditionPartsShared, Status: metav1.ConditionFalse,
		Reason: "NumbersDiffer", Message: "each node has a part of its own",
	}
	if len(shared) > 0 {
		c.Status, c.Reason = metav1.ConditionTrue, "SameNumber"
		c.Message = fmt.Sprintf("nodes have the same number in their label %s, and share a part: %s", v2beta1.LabelNodeNumber, holder.JoinFirstNames(shared, maxListedDuplicateNodeNumbers))
	}
	setCondition(pool, metav1.ConditionFalse, c)
}
