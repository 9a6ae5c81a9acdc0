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
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// labelPeriod is how often the agent compares the labels of its blocks with the journal without a
	// reason, and labelRetry the pause after a failed write.
	labelPeriod = time.Minute
	labelRetry  = time.Second
	// routedPlugin is the main plugin of the routed network.
	routedPlugin = "ptp"
)

// use says which addresses of this node are routed: the addresses of pods on the routed network, and free
// addresses of routed pools ([v1alpha1.RoutedAnnotation]), so that a pod finds its route when it starts. A
// free address of a pool without the annotation stays as it is.
type use struct {
	// pods says of each address whether its pod, or the last one, is on the routed network.
	pods map[netip.Addr]bool
	// pools has the addresses of all routed pools, and of all pools that say that they are not.
	pools map[bool]*netipx.IPSet
}

// newUse reads a journal. shared has a pod of another network for each of the routed pools that such pods
// use.
func newUse(entries []lease.Entry, network string, pools []*v2beta1.SpiderIPPool, ranges func(*v2beta1.SpiderIPPool) (*netipx.IPSet, error)) (u *use, shared map[*v2beta1.SpiderIPPool]string, err error) {
	u, shared = &use{pods: make(map[netip.Addr]bool, len(entries)), pools: map[bool]*netipx.IPSet{}}, map[*v2beta1.SpiderIPPool]string{}
	for _, e := range entries {
		if e.Network != "" { // of a lost journal
			u.pods[e.Addr] = e.Network == network
		}
	}
	builders := map[bool]*netipx.IPSetBuilder{true: {}, false: {}}
	for _, pool := range pools {
		text, said := pool.Annotations[v1alpha1.RoutedAnnotation]
		if !said {
			continue
		}
		addrs, err := ranges(pool)
		if err != nil {
			continue // pods get none of them
		}
		is := text == "true"
		builders[is].AddSet(addrs)
		for _, e := range entries {
			if routed, used := u.pods[e.Addr]; is && used && !routed && addrs.Contains(e.Addr) {
				shared[pool] = e.Namespace + "/" + e.PodName()
			}
		}
	}
	for is, b := range builders {
		if u.pools[is], err = b.IPSet(); err != nil {
			return nil, nil, fmt.Errorf("add up the pools: %w", err)
		}
	}
	return u, shared, nil
}

// routed returns which addresses of a block are routed, from the earlier ones. The node decides for the
// addresses that it leases, and ahead for addresses without a lessee.
func (u *use) routed(b *lease.Block, nodeUID string, was lease.Set) lease.Set {
	is := was
	for o := range (^(b.Leased() &^ b.LeasedTo(nodeUID))).Offsets() {
		addr := b.Addr(o)
		routed, used := u.pods[addr]
		switch {
		case routed, !used && u.pools[true].Contains(addr):
			is |= 1 << o
		case used, u.pools[false].Contains(addr):
			is &^= 1 << o
		}
	}
	return is
}

// routed returns the routed addresses of a block that this agent writes, from the earlier ones.
func (n *Network) routed(b *lease.Block, was lease.Set) lease.Set {
	if u := n.use.Load(); u != nil {
		return u.routed(b, n.Node.UID, was)
	}
	return was
}

// via returns the address by which other nodes reach this one from a block's addresses, own only
// for this node.
func (n *Network) via(block netip.Prefix, nodeUID string) (via netip.Addr, own bool) {
	return internalAddress(n.node(), block.Addr().Is4()), nodeUID == n.Node.UID
}

// node returns the object of this node, nil while there is none.
func (n *Network) node() *corev1.Node {
	node, _ := n.Nodes.Get(n.Node.Name)
	return node
}

// KeepLabels keeps the labels of this node's blocks until ctx ends. Call it when the lessee knows them. Each
// claim writes the labels too, so a write of its own is needed only for a pod of a pool that does not
// say whether it is routed, or is used by several networks.
func (n *Network) KeepLabels(ctx context.Context) error {
	if n.Routed == "" {
		return nil
	}
	err := errors.Join(
		n.Blocks.On(func(_, _ *v1alpha1.IPBlock) { clock.Wake(n.wake) }, func(*v1alpha1.IPBlock) {}),
		n.Nodes.On(func(_, _ *corev1.Node) { clock.Wake(n.wake) }, func(*corev1.Node) {}))
	if err != nil {
		return err
	}
	for {
		pause := labelPeriod
		if err := n.Label(ctx); err != nil && ctx.Err() == nil {
			n.Log.Warn("write which addresses other nodes route", "outcome", "retry", "err", err)
			pause = labelRetry
		}
		if !clock.Sleep(ctx, pause, n.wake) {
			return nil
		}
	}
}

// Label writes the labels that are wrong. After a conflict, the event of the other write leads to the next
// attempt.
func (n *Network) Label(ctx context.Context) error {
	u, shared, err := newUse(n.Lessee.Entries(), n.Routed, n.Pools.All(), n.Ranges)
	if err != nil {
		return err
	}
	n.use.Store(u)
	n.reportShared(shared)
	for _, stored := range n.Blocks.All() {
		b, err := ipblock.Decode(stored)
		if err != nil || !n.isLabelDue(&b, stored.Labels) {
			continue // an invalid one is reported when it arrives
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

// isLabelDue reports whether the labels of a block are wrong for addresses that this node leases.
func (n *Network) isLabelDue(b *lease.Block, labels map[string]string) bool {
	via, _ := n.via(b.Prefix(), n.Node.UID)
	own, was := b.LeasedTo(n.Node.UID), ipblock.Routed(labels)
	return (n.routed(b, was)^was)&own != 0 || was&own != 0 && ipblock.Via(labels, n.Node.UID) != via
}

// reportShared names, once, each routed pool of which a pod of another network has an address.
func (n *Network) reportShared(shared map[*v2beta1.SpiderIPPool]string) {
	for pool, pod := range shared {
		if n.shared[pool.Name] {
			continue
		}
		n.shared[pool.Name] = true
		n.Log.Warn("several networks use a pool", "pool", pool.Name, "pod", pod)
		about := &corev1.ObjectReference{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderIPPool", Name: pool.Name, UID: pool.UID}
		n.Events.Eventf(about, corev1.EventTypeWarning, "PoolShared",
			"pod %s on another network than %s has an address of this pool, which other nodes route (annotation %s). "+
				"They leave out the addresses of such pods, one by one: use a pool of its own for each network", pod, n.Routed, v1alpha1.RoutedAnnotation)
	}
}

// Added is called after each ADD. It writes an event about a pod whose network has the name of the routed
// one, and is another: nodes make routes to the pod, although they reach it on its own link.
func (n *Network) Added(q *cni.AddRequest) {
	clock.Wake(n.wake)
	if n.Routed == "" || q.Network != n.Routed || q.Plugin == "" || q.Plugin == routedPlugin {
		return
	}
	n.Events.Eventf(kube.PodReference(q.Pod.Namespace, q.Pod.Name, types.UID(q.Pod.UID)), corev1.EventTypeWarning, "NetworkNameTaken",
		"the network of interface %s, of type %s, has the name %s. That is the name of the cluster's own network (cni.name in the chart's values), "+
			"so nodes make routes to this pod. Give one of the two networks another name, and recreate the pod", q.Interface, q.Plugin, q.Network)
}
