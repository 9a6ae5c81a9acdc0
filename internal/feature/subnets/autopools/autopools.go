// Package autopools gives each application that names a SpiderSubnet a pool of its own, and keeps the pool's size
// in step with the application. Package subnetplan decides what each pool has. This package collects the inputs
// of that plan (this file and workloads.go), decides when to plan (changes.go), surveys the subnet and writes the
// pools (sync.go), and reports on the workloads (events.go).
//
// One subnet is reconciled at a time, with all its pools. Workloads are watched only while the cluster has a
// SpiderSubnet or an automatic pool.
package autopools

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const (
	// concurrentSubnets is how many subnets are reconciled at once, and concurrentWrites is how many pools of each
	// are written at once.
	concurrentSubnets = 2
	concurrentWrites  = 8
)

// Config holds the settings of the duty.
type Config struct {
	Settings application.Settings
	// NoIPv4 and NoIPv6 are set if the IP version is switched off in the cluster.
	NoIPv4, NoIPv6 bool
}

// reconciler maintains the automatic pools. The keys of its queue are the names of subnets, which need not exist.
type reconciler struct {
	Config
	reconcile.Term
	queue   reconcile.Queue[string]
	lasting *reconcile.LastingEvents
	// workloads is nil while workloads are not watched. wake signals that this may have to change.
	workloads atomic.Pointer[workloads]
	wake      chan struct{}
	// lastDemand holds the time.Time of each queued subnet's last change that pods may be waiting for.
	lastDemand sync.Map

	mu sync.Mutex
	// networks holds the networks of each subnet that has automatic pools or applications.
	networks map[string][]netip.Prefix
	// deletedAt holds when each subnet was deleted, until its last pool is gone.
	deletedAt map[string]time.Time
	// surveys holds the result of the last survey of each subnet.
	surveys map[string]subnetSurvey
}

// Duty maintains the automatic pools.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{
		Config: c, Term: t, queue: reconcile.NewQueue[string](ctx, "autopools"), lasting: reconcile.NewLastingEvents(t.Events),
		wake: make(chan struct{}, 1), networks: map[string][]netip.Prefix{}, deletedAt: map[string]time.Time{}, surveys: map[string]subnetSurvey{},
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Subnets, t.Pools, t.ReservedIPs, t.Blocks, t.Endpoints, t.Nodes},
		Begin: r.addEventHandlers,
		Work: append(r.queue.Workers(concurrentSubnets, t.Log, r.reconcile), func(ctx context.Context) {
			for r.awaitNeed(ctx, true) {
				r.watchWorkloads(ctx)
			}
		}),
	}
}

// awaitNeed waits until the need to watch workloads equals needed. It returns false if ctx ends first.
func (r *reconciler) awaitNeed(ctx context.Context, needed bool) bool {
	for ctx.Err() == nil {
		if hasSubnets := len(r.knownSubnets()) > 0; hasSubnets == needed {
			return true
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// knownSubnets returns the names of the subnets that exist or have an automatic pool. A name may appear twice.
func (r *reconciler) knownSubnets() []string {
	return slices.Concat(r.Caches.Subnets.GetStore().ListKeys(), r.Caches.Pools.GetIndexer().ListIndexFuncValues(reconcile.IndexAutomaticPoolsBySubnet))
}

// watchWorkloads watches workloads until ctx ends, or until the last subnet and its pools are gone.
func (r *reconciler) watchWorkloads(ctx context.Context) {
	w := newWorkloads(r.Cluster.Kube(), &r.Settings)
	if err := r.addWorkloadHandlers(w); err != nil {
		r.Log.Error("cannot watch workloads", "err", err)
	}
	r.workloads.Store(w)
	defer r.workloads.Store(nil)
	watching, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { w.run(watching, func() { r.enqueueDemand(r.knownSubnets()...) }) })
	r.awaitNeed(ctx, false)
}

// reconcile brings the automatic pools of one subnet up to date.
func (r *reconciler) reconcile(ctx context.Context, name string) (again bool, err error) {
	asked := time.Now()
	if last, ok := r.lastDemand.LoadAndDelete(name); ok {
		asked = last.(time.Time)
	}
	state, ok := r.cachedState(name)
	if !ok {
		r.report(&state, &syncResult{})
		return false, nil
	}
	result, err := r.sync(ctx, state, asked)
	if errors.Is(err, survey.ErrBusy) {
		r.lastDemand.LoadOrStore(name, asked)
		r.Surveyor.WhenReady(func() { r.queue.Add(name) })
		return false, nil
	}
	if err == nil || len(result.Changes) > 0 {
		r.report(&state, &result)
	}
	if !result.RecheckAt.IsZero() {
		r.queue.AddAfter(name, time.Until(result.RecheckAt))
	}
	return false, err
}

// cachedState returns the state of a subnet. The result is false if the subnet has neither applications nor
// automatic pools, or if workloads are not watched.
func (r *reconciler) cachedState(name string) (subnetplan.State, bool) {
	caches, w := r.Caches, r.workloads.Load()
	s := subnetplan.State{Name: name, SpareAddresses: r.Settings.SpareAddresses, NoIPv4: r.NoIPv4, NoIPv6: r.NoIPv6, Now: time.Now()}
	s.Subnet, _ = caches.Subnets.Get(name)
	var networks []netip.Prefix
	var records subnetplan.Records
	own := caches.Pools.By(reconcile.IndexAutomaticPoolsBySubnet, name)
	for _, pool := range own {
		networks = appendNetwork(networks, &pool.Spec)
	}
	if w != nil {
		w.forgetDeleted(s.Now)
		s.Workloads, s.FindWorkload, s.MembersOf, s.NamespaceLabels = w.naming(name), w.find, w.membersOf, w.namespaceLabels
	}
	isUsed := len(networks)+len(s.Workloads) > 0
	if s.Subnet != nil && isUsed {
		networks = appendNetwork(networks, s.Subnet.Spec.AsPool())
	}
	s.DeletedAt = r.trackNetworks(name, networks)
	if w == nil || !isUsed || !w.restored.HasSynced() {
		return s, false
	}
	records.Blocks = caches.Blocks.Overlapping(networks...)
	for _, b := range records.Blocks {
		records.Endpoints = append(records.Endpoints, caches.Endpoints.By(reconcile.IndexEndpointsByBlock, b.Name)...)
		for _, pin := range b.Block.Pins {
			if e, ok := caches.Endpoints.Get(pin.Holder().Key()); ok && !cluster.AwaitsFirstPod(&e.Record) {
				records.Endpoints = append(records.Endpoints, e)
			}
		}
	}
	records.Endpoints = append(records.Endpoints, caches.Endpoints.By(reconcile.IndexRequestingEndpoints, reconcile.IndexRequestingEndpoints)...)
	records.Restored = w.restored.By(indexBySubnet, name)
	records.Reserved, records.Nodes = caches.ReservedIPs.Overlapping(networks...), r.nodesOf(networks, records.Blocks)
	s.Pools, s.Usage = slices.DeleteFunc(caches.Pools.Overlapping(networks...), func(p *v2beta1.SpiderIPPool) bool { return isPoolOf(name, p) }), records.Usage()
	s.Pools = append(s.Pools, own...)
	s.IsDistantPool = func(pool string) bool {
		p, exists := caches.Pools.Get(pool)
		return exists && !isPoolOf(name, p)
	}
	return s, true
}

func isPoolOf(subnet string, pool *v2beta1.SpiderIPPool) bool {
	return application.IsAutomatic(pool) && pool.Labels[application.LabelSubnet] == subnet
}

// nodesOf returns the Nodes that have an address in one of the networks, or a lease in one of the blocks. It is never nil.
func (r *reconciler) nodesOf(networks []netip.Prefix, blocks []*ipblock.Object) []*corev1.Node {
	nodes, isListed := append([]*corev1.Node{}, r.Caches.Nodes.Overlapping(networks...)...), map[string]bool{}
	for _, b := range blocks {
		for _, l := range b.Block.Leases {
			if node, exists := r.Caches.Nodes.Get(l.Node.Name); exists && !isListed[node.Name] {
				nodes, isListed[node.Name] = append(nodes, node), true
			}
		}
	}
	return nodes
}

// trackNetworks records in which networks a change of a block concerns the subnet. It returns when the subnet was
// deleted, or zero.
func (r *reconciler) trackNetworks(subnet string, networks []netip.Prefix) (deletedAt time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.networks[subnet] = networks; len(networks) == 0 {
		delete(r.networks, subnet)
		delete(r.deletedAt, subnet)
	}
	return r.deletedAt[subnet]
}

// appendNetwork appends the network of a spec, unless it is invalid or already listed.
func appendNetwork(networks []netip.Prefix, spec *v2beta1.IPPoolSpec) []netip.Prefix {
	if network, err := spec.Prefix(); err == nil && !slices.Contains(networks, network) {
		return append(networks, network)
	}
	return networks
}
