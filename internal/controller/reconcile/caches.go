package reconcile

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// defaultResyncPeriod is how often the informers deliver every cached object again. A resync retries work that a
// reconciler missed or abandoned, and sends no request by itself.
const defaultResyncPeriod = 10 * time.Minute

// These constants name the indexes of the caches.
const (
	// IndexBlocksByStatefulSet indexes IPBlocks by the StatefulSets (namespace/name) whose pods have a pinned
	// address in them. The StatefulSet is derived from the pod's name.
	IndexBlocksByStatefulSet = "statefulset"
	// IndexBlocksByPod indexes IPBlocks by the pods (namespace/name) that have a pinned address in them.
	IndexBlocksByPod = "pod"
	// IndexBlocksByNodeUID indexes blocks by the UIDs of the nodes that lease addresses in them.
	IndexBlocksByNodeUID = "lessee"
	// IndexBlocksByWorkload indexes blocks by the workloads for which they keep addresses, and IndexEndpointsByStableOwner
	// indexes the SpiderEndpoints of operators' pods by [StableOwnerOf]. The keys are from [lease.Workload.String].
	IndexBlocksByWorkload       = "workload"
	IndexEndpointsByStableOwner = "owner"
	// IndexEndpointsByPool indexes SpiderEndpoints by the pools that their addresses came from.
	IndexEndpointsByPool = "pool"
	// IndexEndpointsByBlock indexes SpiderEndpoints by the names of the IPBlocks that their pods' addresses are in.
	IndexEndpointsByBlock = "block"
	// IndexRequestingEndpoints has the SpiderEndpoints that await their first pod, under its own name as the key.
	IndexRequestingEndpoints = "requesting"
	// IndexRequestsByStatefulSet indexes these endpoints by the namespace/name of their StatefulSet.
	IndexRequestsByStatefulSet = "requests"
	// IndexAutomaticPoolsBySubnet indexes automatic pools by their SpiderSubnet. Pools also have the index
	// [application.PoolIndex].
	IndexAutomaticPoolsBySubnet = "subnet"
)

// Caches has the one cache of each kind that several duties read. They run only in the leader. The webhook runs in
// every controller, so it has its own cache of pools, without their large status.
//
// Those of blocks, nodes, pools, reservations and subnets find objects by their addresses, with
// [watch.Informer.Overlapping].
type Caches struct {
	Blocks       watch.Informer[*ipblock.Object]
	Endpoints    watch.Informer[*holder.Endpoint]
	StatefulSets watch.Informer[*StatefulSet]
	Nodes        watch.Informer[*corev1.Node]
	Pools        watch.Informer[*v2beta1.SpiderIPPool]
	ReservedIPs  watch.Informer[*v2beta1.SpiderReservedIP]
	Coordinators watch.Informer[*v2beta1.SpiderCoordinator]
	Networks     *Networks
	// Subnets is filled only if subnets are enabled: their duty runs it, and [Caches.Run] does not.
	Subnets watch.Informer[*v2beta1.SpiderSubnet]
	// Events records the reconcilers' Kubernetes events.
	Events record.EventRecorder
}

// NewCaches returns empty caches, with an event recorder that runs until ctx ends. interval is the resync
// period of the informers; zero means ten minutes.
func NewCaches(ctx context.Context, c *cluster.Client, interval time.Duration) *Caches {
	interval = cmp.Or(interval, defaultResyncPeriod)
	return &Caches{
		Blocks: NewBlockCache(c.Kinds().IPBlocks(), interval),
		Endpoints: watch.NewDecodingInformer(c.Kinds().Endpoints(metav1.NamespaceAll), &v2beta1.SpiderEndpoint{}, holder.NewEndpoint, watch.Options[*holder.Endpoint]{
			Resync: interval, Indexers: cache.TypedIndexers[*holder.Endpoint]{
				IndexEndpointsByPool:        func(e *holder.Endpoint) ([]string, error) { return e.Pools(), nil },
				IndexEndpointsByBlock:       blocksOfEndpoint,
				IndexEndpointsByStableOwner: stableOwners,
				IndexRequestingEndpoints:    indexIfRequesting,
				IndexRequestsByStatefulSet:  awaitedStatefulSet,
			}}),
		StatefulSets: watch.NewDecodingInformer(c.Kube().StatefulSets(metav1.NamespaceAll), &appsv1.StatefulSet{}, decodeStatefulSet,
			watch.Options[*StatefulSet]{Resync: interval}),
		Nodes: watch.New(c.Kube().Nodes(), &corev1.Node{}, watch.Options[*corev1.Node]{Resync: defaultResyncPeriod, Networks: addressesOfNode}),
		Pools: watch.New(c.Kinds().IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{
			Resync: defaultResyncPeriod, Networks: func(p *v2beta1.SpiderIPPool) []netip.Prefix { return ParseNetwork(p.Spec.Subnet) },
			Indexers: cache.TypedIndexers[*v2beta1.SpiderIPPool]{application.PoolIndex: application.IndexPool, IndexAutomaticPoolsBySubnet: subnetOfAutomaticPool},
		}),
		ReservedIPs: watch.New(c.Kinds().ReservedIPs(), &v2beta1.SpiderReservedIP{}, watch.Options[*v2beta1.SpiderReservedIP]{
			Resync: defaultResyncPeriod, Networks: ReservedNetworks,
		}),
		Subnets: watch.New(c.Kinds().Subnets(), &v2beta1.SpiderSubnet{}, watch.Options[*v2beta1.SpiderSubnet]{
			Resync: defaultResyncPeriod, Networks: func(s *v2beta1.SpiderSubnet) []netip.Prefix { return ParseNetwork(s.Spec.Subnet) },
		}),
		Coordinators: watch.New(c.Kinds().Coordinators(), &v2beta1.SpiderCoordinator{}, watch.Options[*v2beta1.SpiderCoordinator]{Resync: defaultResyncPeriod}),
		Networks:     newNetworks(c.Kube()),
		Events:       kube.NewEventRecorder(ctx, c.Kube(), ""),
	}
}

// Run keeps the caches current until ctx ends.
func (c *Caches) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.Blocks.RunWithContext(ctx) })
	wg.Go(func() { c.Endpoints.RunWithContext(ctx) })
	wg.Go(func() { c.StatefulSets.RunWithContext(ctx) })
	wg.Go(func() { c.Nodes.RunWithContext(ctx) })
	wg.Go(func() { c.Pools.RunWithContext(ctx) })
	wg.Go(func() { c.ReservedIPs.RunWithContext(ctx) })
	wg.Go(func() { c.Coordinators.RunWithContext(ctx) })
	wg.Go(func() { c.Networks.Run(ctx) })
}

// PoolOf returns the name of a pool that has the address, or "".
func (c *Caches) PoolOf(addr netip.Addr) string {
	for _, pool := range c.Pools.Overlapping(netip.PrefixFrom(addr, addr.BitLen())) {
		if pool.Spec.Has(addr) {
			return pool.Name
		}
	}
	return ""
}

// NewSlimCache returns the cache of a kind that tenants write. slim drops what the cache must not keep.
func NewSlimCache[T watch.Object, L runtime.Object](client watch.Client[L], example T, slim func(T), indexers cache.TypedIndexers[T]) watch.Informer[T] {
	return watch.New(client, example, watch.Options[T]{Resync: defaultResyncPeriod, Slim: slim, Indexers: indexers})
}

// NewBlockCache returns an informer that caches all IPBlocks, with their leases and pins parsed. interval is
// its resync period.
func NewBlockCache[L runtime.Object](client watch.Client[L], interval time.Duration) watch.Informer[*ipblock.Object] {
	return watch.NewDecodingInformer(client, &v1alpha1.IPBlock{}, ipblock.DecodeForCache, watch.Options[*ipblock.Object]{
		Resync: interval, Networks: func(b *ipblock.Object) []netip.Prefix { return []netip.Prefix{b.Prefix()} },
		Indexers: cache.TypedIndexers[*ipblock.Object]{
			IndexBlocksByStatefulSet: pinnedStatefulSets,
			IndexBlocksByPod:         pinnedPods,
			IndexBlocksByNodeUID:     leasingNodeUIDs,
			IndexBlocksByWorkload:    namingWorkloads,
		}})
}

// ParseNetwork returns the network in the spec of a pool or a SpiderSubnet, or none if the text is invalid.
func ParseNetwork(subnet string) []netip.Prefix {
	if network, err := netip.ParsePrefix(subnet); err == nil {
		return []netip.Prefix{network.Masked()}
	}
	return nil
}

// ReservedNetworks returns the addresses of the valid items of a reservation, which may be nil.
func ReservedNetworks(r *v2beta1.SpiderReservedIP) []netip.Prefix {
	if r == nil {
		return nil
	}
	addrs, _ := r.Spec.Addresses()
	return addrs.Prefixes()
}

func addressesOfNode(node *corev1.Node) (networks []netip.Prefix) {
	for _, a := range node.Status.Addresses {
		if addr, err := netip.ParseAddr(a.Address); err == nil {
			networks = append(networks, netip.PrefixFrom(addr, addr.BitLen()))
		}
	}
	return networks
}

func blocksOfEndpoint(e *holder.Endpoint) (names []string, _ error) {
	for _, evidence := range e.Evidence {
		names = append(names, lease.Name(lease.BlockOf(evidence.Addr)))
	}
	return names, nil
}

func indexIfRequesting(e *holder.Endpoint) ([]string, error) {
	if !cluster.AwaitsFirstPod(&e.Record) {
		return nil, nil
	}
	return []string{IndexRequestingEndpoints}, nil
}

func subnetOfAutomaticPool(pool *v2beta1.SpiderIPPool) ([]string, error) {
	if !application.IsAutomatic(pool) {
		return nil, nil
	}
	return []string{pool.Labels[application.LabelSubnet]}, nil
}

func pinnedPods(b *ipblock.Object) (pods []string, _ error) {
	for _, p := range b.Block.Pins {
		pods = append(pods, p.Identity.Namespace+"/"+p.Identity.Pod)
	}
	return pods, nil
}

func pinnedStatefulSets(b *ipblock.Object) (sets []string, _ error) {
	for _, p := range b.Block.Pins {
		if name, _, ok := identity.SplitStatefulSetPodName(p.Identity.Pod); ok {
			sets = append(sets, p.Identity.Namespace+"/"+name)
		}
	}
	return sets, nil
}

func namingWorkloads(b *ipblock.Object) (workloads []string, _ error) {
	for _, n := range b.Block.Namings {
		workloads = append(workloads, n.Workload.String())
	}
	return workloads, nil
}

// StableOwnerOf returns the owner with which the endpoint of an operator's pod ends.
func StableOwnerOf(e *holder.Endpoint) lease.Workload {
	return naming.Workload(e.Record.EndsWith.Kind, e.Namespace, e.Record.EndsWith.Name)
}

func stableOwners(e *holder.Endpoint) ([]string, error) {
	if e.Record.EndsWith.Kind == "" {
		return nil, nil
	}
	return []string{StableOwnerOf(e).String()}, nil
}

func leasingNodeUIDs(b *ipblock.Object) (uids []string, _ error) {
	for _, l := range b.Block.Leases {
		uids = append(uids, l.Node.UID)
	}
	return uids, nil
}

func awaitedStatefulSet(e *holder.Endpoint) ([]string, error) {
	if name, _, ok := identity.SplitStatefulSetPodName(e.Name); ok && cluster.AwaitsFirstPod(&e.Record) {
		return []string{e.Namespace + "/" + name}, nil
	}
	return nil, nil
}
