package routing

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// blockLabelResyncPeriod is how often the agent compares its blocks' labels with the journal even if nothing
	// has changed. blockLabelRetryDelay is the delay after a failed write.
	blockLabelResyncPeriod = time.Minute
	blockLabelRetryDelay   = time.Second
)

// routedAddressClassifier decides which addresses of this node get routes on other nodes. A pod's address
// gets routes if the pod is on the routed network. A free address gets routes if its pool is annotated as
// routed ([v1alpha1.RoutedAnnotation]), so that the routes already exist when a pod starts. For a free address of a pool
// without the annotation, the previous decision stands.
type routedAddressClassifier struct {
	// onRoutedNetwork records for each address whether its current or last pod is on the routed network.
	onRoutedNetwork map[netip.Addr]bool
	// poolAddrs[true] holds the addresses of the pools annotated as routed, and poolAddrs[false] the
	// addresses of the pools annotated as not routed.
	poolAddrs map[bool]*netipx.IPSet
}

// newRoutedAddressClassifier reads the entries of the journal, and the pools. network is the name of the routed network.
func newRoutedAddressClassifier(
	entries []lessee.Entry, network string, pools []*v2beta1.SpiderIPPool,
	ranges func(*v2beta1.SpiderIPPool) (*netipx.IPSet, error),
) (u *routedAddressClassifier, err error) {
	u = &routedAddressClassifier{onRoutedNetwork: make(map[netip.Addr]bool, len(entries)), poolAddrs: map[bool]*netipx.IPSet{}}
	for _, e := range entries {
		if e.Network != "" { // Entries that were rebuilt after a lost journal name no network.
			u.onRoutedNetwork[e.Addr] = e.Network == network
		}
	}
	builders := map[bool]*netipx.IPSetBuilder{true: {}, false: {}}
	for _, pool := range pools {
		text, annotated := pool.Annotations[v1alpha1.RoutedAnnotation]
		if !annotated {
			continue
		}
		addrs, err := ranges(pool)
		if err != nil {
			continue // No pod gets an address from an invalid pool.
		}
		builders[text == "true"].AddSet(addrs)
	}
	for is, b := range builders {
		if u.poolAddrs[is], err = b.IPSet(); err != nil {
			return nil, fmt.Errorf("add up the pools: %w", err)
		}
	}
	return u, nil
}

// routedAddresses returns the addresses of a block that get routes on other nodes. This node decides for the
// addresses that it leases and, in advance, for addresses that no node leases. Addresses that other nodes
// lease stay as they are in previous.
func (u *routedAddressClassifier) routedAddresses(b *lease.Block, nodeUID string, previous lease.Set) lease.Set {
	is := previous
	for o := range (^(b.Leased() &^ b.LeasedTo(nodeUID))).Offsets() {
		addr := b.Addr(o)
		routed, used := u.onRoutedNetwork[addr]
		switch {
		case routed, !used && u.poolAddrs[true].Contains(addr):
			is |= 1 << o
		case used, u.poolAddrs[false].Contains(addr):
			is &^= 1 << o
		}
	}
	return is
}

// routedAddresses returns the addresses that this agent labels as needing routes when it writes a block.
// Until the journal has been read, it returns previous, the addresses that were labelled before.
func (n *NodeNetworkReconciler) routedAddresses(b *lease.Block, previous lease.Set) lease.Set {
	if u := n.usage.Load(); u != nil {
		return u.routedAddresses(b, n.Node.UID, previous)
	}
	return previous
}

// cachedNode returns this node's Node object from the informer, or nil if it is not cached.
func (n *NodeNetworkReconciler) cachedNode() *corev1.Node {
	node, _ := n.Nodes.Get(n.Node.Name)
	return node
}

// RunBlockLabelLoop maintains the IPBlock labels that list which addresses of this node need routes, until
// ctx ends. Call it once the agent has loaded its blocks. The labels are also written whenever the node
// leases addresses. A separate write is therefore needed only if a pool gets [v1alpha1.RoutedAnnotation] later.
func (n *NodeNetworkReconciler) RunBlockLabelLoop(ctx context.Context) error {
	if n.Routed == "" {
		return nil
	}
	err := errors.Join(
		n.Blocks.On(func(_, _ *v1alpha1.IPBlock) { clock.Wake(n.relabel) }, nil),
		n.Nodes.On(func(_, _ *corev1.Node) { clock.Wake(n.relabel) }, nil))
	if err != nil {
		return err
	}
	for {
		pause := blockLabelResyncPeriod
		if err := n.UpdateBlockLabels(ctx); err != nil && ctx.Err() == nil {
			n.Log.Warn("write which addresses other nodes route", "outcome", "retry", "err", err)
			pause = blockLabelRetryDelay
		}
		if !clock.Sleep(ctx, pause, n.relabel) {
			return nil
		}
	}
}

// UpdateBlockLabels corrects, in one pass, the IPBlock labels that list which addresses of this node need
// routes. It skips a block after a write conflict, because the watch event of the conflicting write triggers
// another attempt.
func (n *NodeNetworkReconciler) UpdateBlockLabels(ctx context.Context) error {
	u, err := newRoutedAddressClassifier(n.Lessee.Entries(), n.Routed, n.Pools.All(), n.Ranges)
	if err != nil {
		return err
	}
	n.usage.Store(u)
	for _, stored := range n.Blocks.All() {
		b, err := ipblock.Decode(stored)
		if err != nil || !n.needsRelabel(&b, stored.Labels) {
			continue // An invalid block is reported when the informer delivers it.
		}
		written, err := n.Cluster.PutBlock(ctx, b)
		if errors.Is(err, lease.ErrConflict) {
			continue
		}
		if err == nil {
			err = n.Lessee.Observe(written)
		}
		if err != nil {
			return fmt.Errorf("block %s: %w", b.Name(), err)
		}
	}
	return nil
}

// needsRelabel reports whether a block's labels are wrong for the addresses that this node leases.
func (n *NodeNetworkReconciler) needsRelabel(b *lease.Block, labels map[string]string) bool {
	via := nodeInternalIP(n.cachedNode(), b.Prefix().Addr().Is4())
	own, was := b.LeasedTo(n.Node.UID), ipblock.RoutedAddressesFromLabels(labels)
	if changed := n.routedAddresses(b, was) ^ was; changed&own != 0 {
		return true
	}
	return was&own != 0 && ipblock.NextHopFromLabels(labels, n.Node.UID) != via
}

// AfterCNIAdd must be called after each CNI ADD. It triggers a check of the IPBlock labels that list the addresses
// with routes. It also records a warning event if the pod's network has the name of the routed network
// (Config.Routed) but another CNI plugin. Other nodes then install routes to the pod, although they could
// reach it directly on its link.
func (n *NodeNetworkReconciler) AfterCNIAdd(q *cni.AddRequest) {
	clock.Wake(n.relabel)
	if n.Routed == "" || q.Network != n.Routed || q.Plugin == "" || q.Plugin == selection.RoutedPlugin {
		return
	}
	n.Events.Eventf(kube.PodReference(q.Pod.Namespace, q.Pod.Name, types.UID(q.Pod.UID)), corev1.EventTypeWarning, "NetworkNameTaken",
		"the network of interface %s, of type %s, has the name %s. That is the name of the cluster's own network (cni.name in the chart's values), "+
			"so nodes make routes to this pod. Give one of the two networks another name, and recreate the pod", q.Interface, q.Plugin, q.Network)
}
