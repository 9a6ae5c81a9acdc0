// Package numbering gives each node the number that selects its part of the pools with spec.perNode. use.go finds
// which parts the nodes use, plan.go decides the numbers, problems.go explains why a node has no part of its own, and
// this file writes the labels.
package numbering

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const (
	// batchDelay is how long changes are collected.
	batchDelay = 50 * time.Millisecond
	// minInterval limits how often changes in pools make the controller look at all nodes' numbers.
	minInterval = time.Second
)

// reconciler numbers all nodes at once, so its queue has a single key.
type reconciler struct {
	reconcile.Term
	queue         reconcile.Queue[struct{}]
	lastingEvents *reconcile.LastingEvents
	// lastRun is when the worker last began.
	lastRun atomic.Pointer[time.Time]
	// lastSeenNumbers has the last known number of each node, by name. Only the worker uses it.
	lastSeenNumbers map[string]int
}

// Duty maintains the numbers of the nodes.
func Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{
		Term: t, queue: reconcile.NewQueue[struct{}](ctx, "numbers"), lastingEvents: reconcile.NewLastingEvents(t.Events), lastSeenNumbers: map[string]int{},
	}
	r.lastRun.Store(&time.Time{})
	return reconcile.Duty{
		Needs: []watch.Cache{t.Blocks, t.Endpoints, t.Nodes, t.Pools},
		Begin: r.addEventHandlers,
		Work:  r.queue.Workers(1, t.Log, r.labelNodesWithNumbers),
	}
}

// addEventHandlers queues the numbering when the labels of a node change, and when a pool with parts or the use of its
// addresses changes.
func (r *reconciler) addEventHandlers() error {
	nodeChanged := func(was, is *corev1.Node) {
		if was == nil || !maps.Equal(was.Labels, is.Labels) {
			r.queue.AddAfter(struct{}{}, batchDelay)
		}
	}
	poolsChanged := func(pools ...*v2beta1.SpiderIPPool) {
		if slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.PerNode != nil }) {
			r.queue.AddAfter(struct{}{}, max(batchDelay, minInterval-time.Since(*r.lastRun.Load())))
		}
	}
	blockChanged := func(b *ipblock.Object) { poolsChanged(r.Pools.Overlapping(b.Prefix())...) }
	endpointChanged := func(e *holder.Endpoint) {
		if e == nil {
			return
		}
		for _, evidence := range e.Evidence {
			if pool, ok := r.Pools.Get(evidence.Pool); ok {
				poolsChanged(pool)
			}
		}
	}
	return errors.Join(
		r.Nodes.OnChange(nodeChanged, func(was *corev1.Node) { nodeChanged(nil, was) }),
		r.Pools.On(func(_, is *v2beta1.SpiderIPPool) { poolsChanged(is) }, nil),
		r.Blocks.OnChange(func(_, is *ipblock.Object) { blockChanged(is) }, blockChanged),
		r.Endpoints.OnChange(func(was, is *holder.Endpoint) { endpointChanged(was); endpointChanged(is) }, endpointChanged))
}

// labelNodesWithNumbers maintains the label whose number selects a node's part of the pools with
// spec.perNode. If no label has to change, it records events about the problems that remain. Before a change
// the Nodes are listed from the API server, because the cache may lack the latest numbers. again is true
// while a change waits for pods, which the controller does not watch.
func (r *reconciler) labelNodesWithNumbers(ctx context.Context, _ struct{}) (again bool, err error) {
	r.lastRun.Store(new(time.Now()))
	var pools []pernode.Pool
	for _, stored := range r.Pools.All() {
		if pool, ok := pernode.Parse(stored); ok {
			pools = append(pools, pool)
		}
	}
	slices.SortFunc(pools, func(x, y pernode.Pool) int { return strings.Compare(x.Name, y.Name) })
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

func (r *reconciler) planNumbers(ctx context.Context, pools []pernode.Pool, nodes []*corev1.Node) (*numberPlan, error) {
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
