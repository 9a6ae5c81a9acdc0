// Package fence ends the leases of nodes that are gone, so that other nodes can use their
// addresses. fencer.go has the protocol, pods.go the addresses that pods may still use, and
// this file the events that lead to a fencing.
package fence

import (
	"context"
	"log/slog"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// reconciler reports the Nodes in the cache to a [Fencer] and calls it after the hold-down.
type reconciler struct {
	blocks watch.Informer[*ipblock.Object]
	nodes  watch.Informer[*corev1.Node]
	fencer Fencer
	queue  reconcile.Queue[lease.Node]
	// metrics and events say how many addresses a node has lost.
	metrics *metrics.Cluster
	events  record.EventRecorder
	log     *slog.Logger
}

// Run fences nodes until ctx ends.
func Run(ctx context.Context, c *cluster.Client, holdDown time.Duration, metrics *metrics.Cluster, caches *reconcile.Caches, log *slog.Logger) {
	r := &reconciler{
		blocks: caches.Blocks,
		nodes:  caches.Nodes,
		fencer: Fencer{
			Cluster:  c,
			HoldDown: holdDown,
			Now:      time.Now,
			Node:     func(ctx context.Context, name string) (*corev1.Node, error) { return readNode(ctx, c, name) },
			Access:   func() IsOpen { return (&holder.Access{Cluster: c}).IsOpen },
			Pods: func(ctx context.Context, node string) ([]corev1.Pod, error) {
				return cluster.PodsOn(ctx, c.Kube(), node)
			},
		},
		queue:   reconcile.NewQueue[lease.Node]("fence"),
		metrics: metrics,
		events:  caches.Events,
		log:     log,
	}
	if !watch.Synced(ctx, r.blocks, r.nodes) {
		return
	}
	if err := r.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	r.queue.Work(ctx, 1, log, r.reconcile)
}

func readNode(ctx context.Context, c *cluster.Client, name string) (*corev1.Node, error) {
	node, err := c.Kube().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, lease.ErrNotFound
	}
	return node, err
}

// watch observes a lessee when a block with a lease of it or its Node changes.
func (r *reconciler) watch() error {
	err := r.blocks.On(func(_, is *ipblock.Object) {
		for _, l := range is.Block.Leases {
			node, _ := r.nodes.Get(l.Node.Name) // nil if there is none
			r.observe(l.Node, node)
		}
	}, func(*ipblock.Object) {})
	if err != nil {
		return err
	}
	return r.nodes.On(r.changed, func(was *corev1.Node) {
		r.observe(lease.Node{Name: was.Name, UID: string(was.UID)}, nil)
	})
}

// changed uses the Node of the event and not that of the cache, which may be ahead: a node
// that comes back and goes would not be observed as back.
func (r *reconciler) changed(was, is *corev1.Node) {
	if was != nil && was.UID != is.UID { // deleted and created again between two events
		r.observe(lease.Node{Name: was.Name, UID: string(was.UID)}, is)
	}
	r.observe(lease.Node{Name: is.Name, UID: string(is.UID)}, is)
}

// observe reports a lessee to the Fencer and queues it if it has just gone. That includes a
// node without a known lease, which is forgotten after the hold-down: a lease of it may be
// found until then.
func (r *reconciler) observe(lessee lease.Node, node *corev1.Node) {
	if !r.fencer.Observe(lessee, node) {
		return
	}
	if len(r.blocks.By(reconcile.IndexLessee, lessee.UID)) > 0 {
		r.log.Info("a node with leases is gone, its leases end after the hold-down", "node", lessee.Name, "holdDown", r.fencer.HoldDown)
	}
	r.queue.AddAfter(lessee, r.fencer.HoldDown)
}

func (r *reconciler) reconcile(ctx context.Context, lessee lease.Node) (again bool, err error) {
	var blocks []string
	for _, b := range r.blocks.By(reconcile.IndexLessee, lessee.UID) {
		blocks = append(blocks, b.Name)
	}
	done, err := r.fencer.Fence(ctx, lessee, blocks)
	if done.Rest > 0 {
		r.queue.AddAfter(lessee, done.Rest)
	}
	for _, name := range done.Ended {
		r.log.Info("ended the lease of a node that is gone", "node", lessee.Name, "block", name)
	}
	if done.Addresses > 0 {
		r.metrics.Fenced(done.Addresses)
		r.report(lessee, done.Addresses)
	}
	return len(done.Waiting) > 0, err
}

// report records an event about a Node whose leases have ended.
func (r *reconciler) report(lessee lease.Node, addresses int) {
	r.events.Eventf(kube.NodeReference(lessee.Name, lessee.UID), corev1.EventTypeWarning, "LeasesEnded",
		"the Node was deleted or is tainted as out of service: other nodes can assign %d addresses that it had", addresses)
}
