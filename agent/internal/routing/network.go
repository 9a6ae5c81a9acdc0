package routing

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go4.org/netipx"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// poolsPause is the shortest time between two looks at all pools, and poolsPeriod the longest.
	poolsPause  = 200 * time.Millisecond
	poolsPeriod = 10 * time.Minute
)

// Config has the parts of an agent that its node's network depends on.
type Config struct {
	// Socket is that of the container that changes the network; empty for none.
	Socket string
	// Routed is the name of the routed network: other nodes reach its pods through this one. It is empty
	// if there is none.
	Routed string
	// Node is this node, and Nodes has its object alone.
	Node    lease.Node
	Nodes   watch.Informer[*corev1.Node]
	Lessee  *lease.Lessee
	Cluster *cluster.Client
	// Blocks are the blocks with leases of this node.
	Blocks watch.Informer[*v1alpha1.IPBlock]
	Pools  watch.Informer[*v2beta1.SpiderIPPool]
	// Ranges returns the addresses of a pool that pods may get, and Subnets the networks of all pools.
	Ranges  func(*v2beta1.SpiderIPPool) (*netipx.IPSet, error)
	Subnets func() (*netipx.IPSet, error)
	// Coordinators are the SpiderCoordinators. Coordinator returns the one that applies, nil for none,
	// and Settings its settings for pods.
	Coordinators watch.Informer[*v2beta1.SpiderCoordinator]
	Coordinator  func() *v2beta1.SpiderCoordinator
	Settings     func(*v2beta1.SpiderCoordinator) (*cni.Coordination, error)
	Events       record.EventRecorder
	Log          *slog.Logger
}

// Network is the network of a node.
type Network struct {
	Config
	sender *Sender

	// wake has the labels compared with the journal.
	wake chan struct{}
	use  atomic.Pointer[use]
	// shared are the pools of several networks that an event has named.
	shared map[string]bool
}

// New returns the network of a node. The labels of blocks that the client writes are right from now on.
func New(c Config) *Network {
	n := &Network{Config: c, sender: NewSender(c.Node.UID), wake: make(chan struct{}, 1), shared: map[string]bool{}}
	if c.Routed != "" {
		c.Cluster.KeepRoutes(cluster.Routes{Routed: n.routed, Via: n.via})
	}
	return n
}

// Run tells the container the desired state, until ctx ends. No request to the agent waits for it. It watches
// the blocks with routed addresses of the whole cluster, if there is a routed network.
func (n *Network) Run(ctx context.Context) error {
	if n.Socket == "" {
		return nil
	}
	changed, err := n.watch()
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	reports := make(chan nodenet.Report, 1)
	group.Go(func() error {
		return n.sender.Run(ctx, n.Socket, func() []nodenet.Pod { return podsOf(n.Lessee.Entries()) }, reports, n.Log)
	})
	group.Go(func() error { n.report(ctx, reports); return nil })
	group.Go(func() error {
		if !watch.Synced(ctx, n.Coordinators, n.Pools) {
			return nil
		}
		n.tell()
		if n.Routed == "" {
			n.sender.Complete()
		} else {
			group.Go(func() error { n.followBlocks(ctx); return nil })
		}
		// Many pools may change at once, and each look goes through all.
		for clock.Sleep(ctx, poolsPeriod, changed) && clock.Sleep(ctx, poolsPause, nil) {
			n.tell()
		}
		return nil
	})
	return group.Wait()
}

// watch returns a channel that is signalled when [Network.tell] may have something new to tell.
func (n *Network) watch() (<-chan struct{}, error) {
	changed := make(chan struct{}, 1)
	return changed, errors.Join(
		n.Pools.On(func(was, is *v2beta1.SpiderIPPool) {
			if was == nil || was.Spec.Subnet != is.Spec.Subnet {
				clock.Wake(changed)
			}
		}, func(*v2beta1.SpiderIPPool) { clock.Wake(changed) }),
		n.Coordinators.On(func(_, _ *v2beta1.SpiderCoordinator) { clock.Wake(changed) }, func(*v2beta1.SpiderCoordinator) { clock.Wake(changed) }))
}

// tell tells the sender the settings of the coordinator and the networks of the pools. While there is no
// valid SpiderCoordinator with the networks of the cluster, running pods keep their settings.
func (n *Network) tell() {
	if sc := n.Coordinator(); sc != nil {
		if settings, err := n.Settings(sc); err == nil { // an error is reported to the pods that start
			n.sender.SetCluster(settings)
		}
	}
	addrs, err := n.routable()
	if err != nil {
		n.Log.Error("find the addresses that may have routes", "err", err)
		return
	}
	n.sender.SetPools(addrs)
}

// routable returns the addresses that may have routes: the networks of pools without the networks of
// services. kube-proxy replaces the destination of a packet to a service, but only after the node has
// found a route for it.
func (n *Network) routable() (*netipx.IPSet, error) {
	subnets, err := n.Subnets()
	if err != nil {
		return nil, err
	}
	var b netipx.IPSetBuilder
	b.AddSet(subnets)
	if sc := n.Coordinator(); sc != nil {
		for _, text := range sc.Status.ServiceCIDR {
			if service, err := netip.ParsePrefix(text); err == nil {
				b.RemovePrefix(service)
			}
		}
	}
	return b.IPSet()
}

// followBlocks keeps the sender's blocks until ctx ends.
func (n *Network) followBlocks(ctx context.Context) {
	slim := func(b *v1alpha1.IPBlock) { b.ManagedFields, b.Spec.Pins, b.Spec.Summary = nil, nil, v1alpha1.Summary{} }
	put := func(stored *v1alpha1.IPBlock) {
		slim(stored)
		if b, err := ipblock.Decode(stored); err == nil { // the lessees report an invalid one
			n.sender.PutBlock(&b, ipblock.Routed(stored.Labels), func(nodeUID string) netip.Addr { return ipblock.Via(stored.Labels, nodeUID) })
		}
	}
	watch.Follow(ctx, n.Cluster.Kinds().IPBlocks(), &v1alpha1.IPBlock{}, watch.Feed[*v1alpha1.IPBlock]{
		Narrow: func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.RoutedLabel },
		Slim:   slim,
		Put:    put,
		Remove: func(was *v1alpha1.IPBlock) {
			if prefix, err := lease.ParseName(was.Name); err == nil {
				n.sender.RemoveBlock(prefix)
			}
		},
		Replace: func(all []*v1alpha1.IPBlock) {
			left := make(map[netip.Prefix]bool, len(all))
			for _, stored := range all {
				if prefix, err := lease.ParseName(stored.Name); err == nil {
					left[prefix] = true
				}
				put(stored)
			}
			n.sender.KeepBlocks(left)
			n.sender.Complete()
		},
	})
}

// podsOf returns the sandboxes that have addresses by the journal.
func podsOf(entries []lease.Entry) []nodenet.Pod {
	pods := []nodenet.Pod{} // not nil, which leaves the earlier ones
	for _, e := range entries {
		if e.State != lease.Assigned {
			continue
		}
		i := slices.IndexFunc(pods, func(p nodenet.Pod) bool { return p.Container == e.Container })
		if i < 0 {
			_, name, _ := strings.Cut(e.Netns[e.Container], "/")
			i, pods = len(pods), append(pods, nodenet.Pod{Container: e.Container, Netns: name})
		}
		pods[i].Addrs = append(pods[i].Addrs, e.Addr)
	}
	return pods
}
