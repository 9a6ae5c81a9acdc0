// Package fence ends the leases of nodes that are gone, so that other nodes can use their addresses.
// fencer.go implements the protocol, pods.go finds the addresses that pods may still use, lost.go logs
// their release, and this file handles the informer events that start a fencing.
package fence

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// reconciler passes the changes of Nodes to a [Fencer]. When a node has been gone for [Fencer.HoldDown], the
// reconciler makes the Fencer end the node's leases.
type reconciler struct {
	blocks watch.Informer[*ipblock.Object]
	nodes  watch.Informer[*corev1.Node]
	fencer Fencer
	queue  reconcile.Queue[lease.Node]
	// endpoints and lost tell which pods had the addresses of a node that is gone.
	endpoints watch.Informer[*holder.Endpoint]
	lost      lostAssignments
	poolOf    func(netip.Addr) string
	// metrics and events report how many leased addresses were taken from a node that is gone.
	metrics *metrics.Cluster
	events  record.EventRecorder
	log     *slog.Logger
}

// Config holds the settings of the duty.
type Config struct{ HoldDown time.Duration }

// Duty ends the leases of each node that has been deleted, replaced or out of service for HoldDown.
func (conf Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	c := t.Cluster
	r := &reconciler{
		blocks: t.Blocks, nodes: t.Nodes, endpoints: t.Endpoints, poolOf: t.PoolOf, metrics: t.Metrics, events: t.Events, log: t.Log,
		queue: reconcile.NewQueue[lease.Node](ctx, "fence"),
		fencer: Fencer{
			Cluster:  c,
			HoldDown: conf.HoldDown,
			Now:      time.Now,
			Node:     func(ctx context.Context, name string) (*corev1.Node, error) { return readNode(ctx, c, name) },
			Access:   func() NamespaceMayUseFunc { return (&holder.NamespaceAccessChecker{Cluster: c}).NamespaceMayUse },
			Pods: func(ctx context.Context, node string) ([]corev1.Pod, error) {
				return cluster.ListPodsOnNode(ctx, c.Kube(), node)
			},
		},
	}
	return reconcile.Duty{
		Needs: []watch.Cache{r.blocks, r.nodes, r.endpoints},
		Begin: r.addEventHandlers,
		Work:  r.queue.Workers(1, t.Log, r.reconcile),
	}
}

func readNode(ctx context.Context, c *cluster.Client, name string) (*corev1.Node, error) {
	node, err := c.Kube().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, lease.ErrNotFound
	}
	return node, err
}

// addEventHandlers registers the handlers that check whether a node is gone. They run when the Node changes,
// and when an IPBlock with one of its leases changes.
func (r *reconciler) addEventHandlers() error {
	err := r.blocks.On(func(was, is *ipblock.Object) {
		if was != nil {
			r.logReleasesOfLostNodes(&was.Block, &is.Block)
		}
		for _, l := range is.Block.Leases {
			node, _ := r.nodes.Get(l.Node.Name) // node is nil if the Node does not exist.
			r.observeLessee(l.Node, node)
		}
	}, func(was *ipblock.Object) { r.logReleasesOfLostNodes(&was.Block, &lease.Block{}) })
	if err != nil {
		return err
	}
	return r.nodes.On(r.onNodeChange, func(was *corev1.Node) {
		r.observeLessee(lease.Node{Name: was.Name, UID: string(was.UID)}, nil)
	})
}

// onNodeChange handles an added or updated Node. It uses the Node from the event, because the cache may be
// ahead: a node that returns briefly and goes again would never be seen as back.
func (r *reconciler) onNodeChange(was, is *corev1.Node) {
	if was != nil && was.UID != is.UID { // The Node was recreated between two events.
		r.observeLessee(lease.Node{Name: was.Name, UID: string(was.UID)}, is)
	}
	r.observeLessee(lease.Node{Name: is.Name, UID: string(is.UID)}, is)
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
	if len(r.blocks.By(reconcile.IndexBlocksByNodeUID, lessee.UID)) > 0 {
		r.log.Info("a node with leases is gone, its leases end after the hold-down", "node", lessee.Name, "holdDown", r.fencer.HoldDown)
		r.queue.Add(lessee) // The node's pods are noted before Kubernetes deletes them.
	}
	r.queue.AddAfter(lessee, r.fencer.HoldDown)
}

func (r *reconciler) reconcile(ctx context.Context, lessee lease.Node) (again bool, err error) {
	var blocks []string
	for _, b := range r.blocks.By(reconcile.IndexBlocksByNodeUID, lessee.UID) {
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
		r.log.Info("ended the lease of a node that is gone", "node", lessee.Name, "block", name)
	}
	if done.Addresses > 0 {
		r.metrics.CountAddressesOfLostNodes(done.Addresses)
		r.recordLeasesEnded(lessee, done.Addresses)
	}
	return len(done.Waiting) > 0, errors.Join(err, noteErr)
}

// recordLeasesEnded records an event about a Node whose leases have ended.
func (r *reconciler) recordLeasesEnded(lessee lease.Node, addresses int) {
	r.events.Eventf(kube.NodeReference(lessee.Name, lessee.UID), corev1.EventTypeWarning, "LeasesEnded",
		"the Node was deleted or is tainted as out of service: other nodes can assign %d addresses that it had", addresses)
}
