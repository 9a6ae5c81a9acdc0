// Package fence ends the leases of nodes that are gone, so that other nodes can use their addresses.
// fencer.go implements the protocol, pods.go finds the addresses that pods may still use, lost.go logs
// their release, and this file handles the informer events that start a fencing.
package fence

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// reconciler passes the changes of Nodes to a [Fencer], and calls it when a node has been gone for the hold-down.
type reconciler struct {
	reconcile.Term
	fencer Fencer
	queue  reconcile.Queue[lease.Node]
	lost   lostAssignments
}

// Config holds the settings of the duty.
type Config struct{ HoldDown time.Duration }

// Duty ends the leases of each node that has been deleted, replaced or out of service for HoldDown.
func (conf Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	c := t.Cluster
	r := &reconciler{Term: t, queue: reconcile.NewQueue[lease.Node](ctx, "fence"), fencer: Fencer{
		Cluster:  c,
		HoldDown: conf.HoldDown,
		Now:      time.Now,
		Node:     func(ctx context.Context, name string) (*corev1.Node, error) { return readNode(ctx, c, name) },
		Access:   func() NamespaceMayUseFunc { return (&holder.NamespaceAccessChecker{Cluster: c}).NamespaceMayUse },
		Pods: func(ctx context.Context, node string) ([]corev1.Pod, error) {
			return cluster.ListPodsOnNode(ctx, c.Kube(), node)
		},
	}}
	blockDeleted := func(was *ipblock.Object) { r.onBlockChange(was, &ipblock.Object{}) }
	nodeDeleted := func(was *corev1.Node) { r.observeLessee(lesseeOf(was), nil) }
	return reconcile.Duty{
		Needs: []watch.Cache{r.Blocks, r.Nodes, r.Endpoints},
		Begin: func() error {
			return errors.Join(r.Blocks.On(r.onBlockChange, blockDeleted), r.Nodes.On(r.onNodeChange, nodeDeleted))
		},
		Work: r.queue.Workers(1, t.Log, r.reconcile),
	}
}

func readNode(ctx context.Context, c *cluster.Client, name string) (*corev1.Node, error) {
	node, err := c.Kube().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, lease.ErrNotFound
	}
	return node, err
}

func lesseeOf(node *corev1.Node) lease.Node {
	return lease.Node{Name: node.Name, UID: string(node.UID)}
}

// onBlockChange checks whether the nodes with a lease in the block are gone.
func (r *reconciler) onBlockChange(was, is *ipblock.Object) {
	if was != nil {
		r.logReleasesOfLostNodes(&was.Block, &is.Block)
	}
	for _, l := range is.Block.Leases {
		node, _ := r.Nodes.Get(l.Node.Name) // node is nil if the Node does not exist.
		r.observeLessee(l.Node, node)
	}
}

// onNodeChange handles an added or updated Node. It uses the Node from the event, because the cache may be
// ahead: a node that returns briefly and goes again would never be seen as back.
func (r *reconciler) onNodeChange(was, is *corev1.Node) {
	if was != nil && was.UID != is.UID { // The Node was recreated between two events.
		r.observeLessee(lesseeOf(was), is)
	}
	r.observeLessee(lesseeOf(is), is)
}

// observeLessee tells the Fencer the current Node of lessee, a node that may lease addresses. If the node has
// just gone, it is queued for the end of the waiting time (hold-down). A node without a known lease is queued
// too, because one of its leases may still turn up. Such a node is forgotten after the hold-down.
func (r *reconciler) observeLessee(lessee lease.Node, node *corev1.Node) {
	justGone := r.fencer.ObserveNode(lessee, node)
	if !isNodeGone(node, lessee.UID) {
		r.lost.forgetNode(lessee.UID)
	}
	if !justGone {
		return
	}
	if len(r.Blocks.By(reconcile.IndexBlocksByNodeUID, lessee.UID)) > 0 {
		r.Log.Info("a node with leases is gone, its leases end after the hold-down", "node", lessee.Name, "holdDown", r.fencer.HoldDown)
		r.queue.Add(lessee) // The node's pods are noted before Kubernetes deletes them.
	}
	r.queue.AddAfter(lessee, r.fencer.HoldDown)
}

func (r *reconciler) reconcile(ctx context.Context, lessee lease.Node) (again bool, err error) {
	var blocks []string
	for _, b := range r.Blocks.By(reconcile.IndexBlocksByNodeUID, lessee.UID) {
		blocks = append(blocks, b.Name)
	}
	var noteErr error
	if len(blocks) > 0 {
		noteErr = r.noteAssignmentsOfLostNode(ctx, lessee)
	}
	done, err := r.fencer.Fence(ctx, lessee, blocks)
	if done.Rest > 0 {
		r.queue.AddAfter(lessee, done.Rest)
	}
	for _, name := range done.Ended {
		r.Log.Info("ended the lease of a node that is gone", "node", lessee.Name, "block", name)
	}
	if done.Addresses > 0 {
		r.Metrics.CountAddressesOfLostNodes(done.Addresses)
		r.Events.Eventf(kube.NodeReference(lessee.Name, lessee.UID), corev1.EventTypeWarning, "LeasesEnded",
			"the Node was deleted or is tainted as out of service: other nodes can assign %d addresses that it had", done.Addresses)
	}
	return len(done.Waiting) > 0, errors.Join(err, noteErr)
}
