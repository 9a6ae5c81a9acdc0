package poolstatus

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/parts"
)

// minNodeNumberingInterval limits how often changes of pools make the controller look at all nodes' numbers.
const minNodeNumberingInterval = time.Second

// enqueueNodeNumbering queues labelNodesWithNumbers, with a delay that respects minNodeNumberingInterval.
func (r *reconciler) enqueueNodeNumbering() {
	r.mu.Lock()
	remaining := minNodeNumberingInterval - time.Since(r.lastNodeNumbering)
	r.mu.Unlock()
	r.nodeNumberingQueue.AddAfter(struct{}{}, remaining)
}

// labelNodesWithNumbers maintains the label whose number selects a node's part of the pools with
// spec.perNode. If no label has to change, it records events about the problems that remain. Before a change
// the Nodes are listed from the API server, because the cache may lack the latest numbers. again is true
// while a change waits for pods, which the controller does not watch.
func (r *reconciler) labelNodesWithNumbers(ctx context.Context, _ struct{}) (again bool, err error) {
	r.mu.Lock()
	r.lastNodeNumbering = time.Now()
	r.mu.Unlock()
	pools := r.listPerNodePools()
	if len(pools) == 0 {
		clear(r.lastSeenNumbers)
		r.lastingEvents.Set(partsTopic)
		return false, nil
	}
	plan, err := r.planNumbers(ctx, pools, r.Nodes.All())
	if err != nil {
		return false, err
	}
	if len(plan.changes) == 0 {
		r.lastingEvents.Set(partsTopic, slices.Concat(missingPartEvents(plan), sharedPartEvents(plan))...)
		return len(plan.postponed) > 0, nil
	}
	list, err := r.Cluster.Kube().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, fmt.Errorf("list the numbers of the nodes: %w", err)
	}
	nodes := make([]*corev1.Node, len(list.Items))
	for i := range list.Items {
		nodes[i] = &list.Items[i]
	}
	if plan, err = r.planNumbers(ctx, pools, nodes); err != nil {
		return false, err
	}
	// A failed write ends the loop. The order makes sure that it leaves no gap among the new nodes' numbers.
	for _, change := range slices.SortedFunc(maps.Values(plan.changes), func(x, y numberChange) int { return x.number - y.number }) {
		if err := r.writeNodeNumber(ctx, change); err != nil {
			return false, fmt.Errorf("give node %s a number: %w", change.node.Name, reconcile.WrapIfWriteConflict(err))
		}
	}
	return false, nil
}

// listPerNodePools returns the valid pools with spec.perNode, sorted by name.
func (r *reconciler) listPerNodePools() (pools []parts.Pool) {
	for _, stored := range r.Pools.All() {
		if pool, ok := parts.Parse(stored); ok {
			pools = append(pools, pool)
		}
	}
	slices.SortFunc(pools, func(x, y parts.Pool) int { return strings.Compare(x.Name, y.Name) })
	return pools
}

// planNumbers decides which numbers the nodes get.
func (r *reconciler) planNumbers(ctx context.Context, pools []parts.Pool, nodes []*corev1.Node) (*numberPlan, error) {
	plan := newNumberPlan(pools, nodes, r.lastSeenNumbers)
	r.rememberNumbers(plan.numbers)
	if err := r.countPartUses(ctx, plan); err != nil {
		return nil, err
	}
	plan.decideChanges()
	return plan, nil
}

// rememberNumbers records the current numbers of the nodes. An agent yields its unused leases as soon as its
// Node loses the label, so nothing else may show the former number of a node without pods. A former number is
// forgotten when another node gets it.
func (r *reconciler) rememberNumbers(current map[string]int) {
	newlyTaken := map[int]bool{}
	for name, number := range current {
		if before, ok := r.lastSeenNumbers[name]; !ok || before != number {
			newlyTaken[number] = true
		}
	}
	maps.DeleteFunc(r.lastSeenNumbers, func(_ string, number int) bool { return newlyTaken[number] })
	maps.Copy(r.lastSeenNumbers, current)
}

// writeNodeNumber writes a number into a Node's label, unless the Node has changed since it was read.
func (r *reconciler) writeNodeNumber(ctx context.Context, change numberChange) error {
	node, number := change.node, strconv.Itoa(change.number)
	metadata := map[string]any{"resourceVersion": node.ResourceVersion, "labels": map[string]string{v2beta1.LabelNodeNumber: number}}
	if change.assigned {
		metadata["annotations"] = map[string]string{assignedNumberAnnotation: number}
	}
	patch, err := json.Marshal(map[string]any{"metadata": metadata})
	if err != nil {
		return err
	}
	if _, err := r.Cluster.Kube().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return err
	}
	about := kube.NodeReference(node.Name, string(node.UID))
	if former, moved := node.Labels[v2beta1.LabelNodeNumber]; moved {
		r.Events.Eventf(about, corev1.EventTypeNormal, "NodeNumbered",
			"the node has number %s instead of %s, because that part has become free: kubectl holdfast parts shows its gateways", number, former)
	} else if change.restored {
		r.Events.Eventf(about, corev1.EventTypeNormal, "NodeNumbered",
			"the node had lost its label %s, and has its former number %s again", v2beta1.LabelNodeNumber, number)
	}
	return nil
}
