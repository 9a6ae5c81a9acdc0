// Package poolstatus keeps the status of SpiderIPPools: how many addresses are in use and by
// which pods (allocations.go), whether agents have to yield what they do not use (this file),
// which rules the pool breaks (conflicts.go), why its pods may not be reached (reach.go), and whether
// pods wait because no address is left (exhausted.go). It also has a new pool surveyed for the
// addresses that pods have already (package survey), lets a deleted pool go at once, and applies the
// defaults that the webhook could not (defaults.go).
//
// An address counts for the pool that it was assigned from. If there is no pool of that name any more,
// it counts for the pools that have the address: so a pool that was deleted by mistake can be created
// anew, also under another name.
package poolstatus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// gathering is how long changes are collected before a pool is counted, and
	// minPause the shortest time between two writes of one pool: a thousand pods that
	// start at once cost a handful of writes.
	gathering = 50 * time.Millisecond
	minPause  = time.Second
	// Every write of a pool's status is sent to the agents of all nodes, because they
	// read the conditions; counts and allocatedIPs are for users. One pool may cost all
	// agents together bytesPerSecond, and bytesPerWrite with one write, where a write
	// costs an agent overhead beside the list. So the traffic does not grow with the
	// number of nodes, but the age of the counts does, to a quarter of a minute and two
	// seconds for each thousand nodes.
	bytesPerSecond = 4 << 20
	bytesPerWrite  = 64 << 20
	overhead       = 8 << 10
	// maxList is the greatest length of status.allocatedIPs in bytes. An API server
	// refuses objects above one and a half MiB, and the counts of a pool that cannot be
	// written would stay old. So a pool of some ten thousand pods has counts alone.
	maxList = 1 << 20
)

// longestList returns the length up to which status.allocatedIPs is written for this number
// of agents.
func longestList(agents int) int { return min(maxList, bytesPerWrite/max(agents, 1)) }

// reconciler keeps the status of pools. A change of an endpoint or a block queues only the
// pools that it concerns, and counting a pool reads only the pool's endpoints and blocks.
type reconciler struct {
	*reconcile.Caches
	kube     *kube.Clients
	kinds    *crds.Clients
	settings Settings
	metrics  *metrics.Cluster
	pools    watch.Informer[*v2beta1.SpiderIPPool]
	reserved watch.Informer[*v2beta1.SpiderReservedIP]
	queue    reconcile.Queue[string]
	log      *slog.Logger
	subnets  *subnets
	surveyor *survey.Surveyor
	// coordinators have the networks of services.
	coordinators watch.Informer[*v2beta1.SpiderCoordinator]
	events       record.EventRecorder

	// reservations are the SpiderReservedIPs that may lack defaults.
	reservations     reconcile.Queue[string]
	poolDefaults     *Defaulter[*v2beta1.SpiderIPPool]
	reservedDefaults *Defaulter[*v2beta1.SpiderReservedIP]

	// unstored is done when the API server has not stored a condition: the definition of the
	// kind is Spiderpool's.
	unstored sync.Once

	// blockCount is the number of blocks in the cache, which counting them would copy.
	blockCount atomic.Int64
	// numbers has its one key when a node may need a number.
	numbers reconcile.Queue[struct{}]

	mu sync.Mutex
	// written is when the status of a pool was last written.
	written map[string]time.Time
	// parsed are the addresses of pools, and conflicts the rules that they break.
	parsed    map[string]parsedPool
	conflicts map[string]conflicts
	// seen is when a pool was first seen with its present spec.
	seen map[string]time.Time
	// waiting is how many pods wait for an address, by pool.
	waiting map[string]int64
}

// parsedPool is the set of addresses of a pool in one generation of its spec, or why the
// spec is invalid.
type parsedPool struct {
	uid        types.UID
	generation int64
	addrs      *netipx.IPSet
	err        error
}

// Settings are the agents' settings that the status of pools depends on.
type Settings struct {
	// Rules are the settings that pools are judged by.
	Rules admission.Rules
	// Selection are the settings by which pods get their pools.
	Selection why.Settings
}

// Run keeps the status of pools until ctx ends, and shows their use in metrics.
func Run(ctx context.Context, c *cluster.Client, settings Settings, metrics *metrics.Cluster, surveyor *survey.Surveyor, caches *reconcile.Caches, log *slog.Logger) {
	kinds := c.Kinds()
	r := &reconciler{
		Caches:   caches,
		kube:     c.Kube(),
		kinds:    kinds,
		settings: settings,
		metrics:  metrics,
		pools:    reconcile.NewCache(kinds.IPPools(), &v2beta1.SpiderIPPool{}, nil),
		reserved: reconcile.NewCache(kinds.ReservedIPs(), &v2beta1.SpiderReservedIP{}, nil),
		queue:    reconcile.NewQueue[string]("pools"),
		log:      log,
		subnets:  newSubnets(),
		surveyor: surveyor,

		coordinators: reconcile.NewCache(kinds.Coordinators(), &v2beta1.SpiderCoordinator{}, nil),
		events:       caches.Events,

		numbers:          reconcile.NewQueue[struct{}]("numbers"),
		reservations:     reconcile.NewQueue[string]("reservations"),
		reservedDefaults: NewDefaulter(kinds.ReservedIPs(), admission.DefaultReservedIP),

		written:   make(map[string]time.Time),
		parsed:    make(map[string]parsedPool),
		conflicts: make(map[string]conflicts),
		seen:      make(map[string]time.Time),
	}
	r.poolDefaults = NewDefaulter(kinds.IPPools(), r.missing)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.pools.RunWithContext(ctx) })
	wg.Go(func() { r.reserved.RunWithContext(ctx) })
	wg.Go(func() { r.coordinators.RunWithContext(ctx) })
	if !watch.Synced(ctx, r.Blocks, r.Endpoints, r.Nodes, r.pools, r.reserved, r.coordinators) {
		return
	}
	if err := r.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	wg.Go(func() { r.reservations.Work(ctx, 1, log, r.reconcileReserved) })
	wg.Go(func() { r.numbers.Work(ctx, 1, log, r.numberNodes) })
	wg.Go(func() { wait.UntilWithContext(ctx, r.countWaiting, waitingPeriod) })
	r.queue.Work(ctx, 2, log, r.reconcile)
}

func (r *reconciler) watch() error {
	if err := r.pools.On(r.poolChanged, r.poolGone); err != nil {
		return err
	}
	if err := r.reserved.On(r.reservedChanged, r.reservedGone); err != nil {
		return err
	}
	if err := r.Nodes.On(r.nodeChanged, func(was *corev1.Node) { r.nodeChanged(nil, was) }); err != nil {
		return err
	}
	if err := r.coordinators.On(func(_, _ *v2beta1.SpiderCoordinator) { r.enqueueAll() }, func(*v2beta1.SpiderCoordinator) {}); err != nil {
		return err
	}
	err := r.Endpoints.On(
		func(was, is *holder.Endpoint) { r.endpointChanged(was, is) },
		func(was *holder.Endpoint) { r.endpointChanged(was) })
	if err != nil {
		return err
	}
	return r.Blocks.On(r.blockChanged, func(was *ipblock.Object) { r.blockChanged(was, nil) })
}

// enqueue queues a pool for the next time that its status may be written.
func (r *reconciler) enqueue(pool string) {
	r.mu.Lock()
	rest := minPause - time.Since(r.written[pool])
	r.mu.Unlock()
	r.queue.AddAfter(pool, max(rest, gathering))
}

func (r *reconciler) enqueueAll() {
	for _, name := range r.pools.GetStore().ListKeys() {
		r.enqueue(name)
	}
}

func (r *reconciler) endpointChanged(states ...*holder.Endpoint) {
	for _, e := range states {
		if e == nil {
			continue
		}
		for _, c := range e.Claims {
			if _, ok := r.pools.Get(c.Pool); ok {
				r.enqueue(c.Pool)
				continue
			}
			for _, name := range r.subnets.overlapping(netip.PrefixFrom(c.Addr, c.Addr.BitLen())) {
				r.enqueue(name)
			}
		}
	}
}

// blockChanged queues the pools with addresses in the block. was or is may be nil.
func (r *reconciler) blockChanged(was, is *ipblock.Object) {
	b := is
	switch {
	case was == nil:
		r.blockCount.Add(1)
	case is == nil:
		r.blockCount.Add(-1)
		b = was
	case was.Block.Equal(&is.Block) && was.Routed == is.Routed && (was.Err == nil) == (is.Err == nil):
		return
	}
	prefix, err := lease.ParseName(b.Name)
	if err != nil {
		return
	}
	for _, name := range r.subnets.overlapping(prefix) {
		pool, ok := r.pools.Get(name)
		if !ok {
			continue
		}
		if addrs, err := r.addresses(pool); err == nil && addrs.OverlapsPrefix(prefix) {
			r.enqueue(pool.Name)
		}
	}
}

// addresses returns the addresses of a pool, including reserved ones.
func (r *reconciler) addresses(pool *v2beta1.SpiderIPPool) (*netipx.IPSet, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.parsed[pool.Name]
	if p.addrs == nil && p.err == nil || p.uid != pool.UID || p.generation != pool.Generation {
		p = parsedPool{uid: pool.UID, generation: pool.Generation}
		p.addrs, p.err = pool.Spec.Addresses()
		r.parsed[pool.Name] = p
	}
	return p.addrs, p.err
}

// reconcile brings one pool up to date. If its defaults cannot be written, its status still
// is. A deleted pool that stays has a status too. The survey comes before the status, which replaces the
// allocations of another IPAM.
func (r *reconciler) reconcile(ctx context.Context, name string) (again bool, err error) {
	pool, ok := r.pools.Get(name)
	if !ok {
		r.metrics.Forget(name)
		return false, nil
	}
	if pool.DeletionTimestamp != nil && slices.Contains(pool.Finalizers, v2beta1.Finalizer) {
		if stays, err := r.end(ctx, pool); err != nil || !stays {
			return false, err
		}
	}
	if pool.Spec.PerNode != nil {
		r.numbers.Add(struct{}{})
	}
	pool, err = r.poolDefaults.Apply(ctx, pool)
	if unknown := r.survey(ctx, pool); unknown != nil {
		return false, errors.Join(err, unknown)
	}
	if pool.DeletionTimestamp == nil {
		var unheld error
		pool, unheld = r.hold(ctx, pool)
		err = errors.Join(err, unheld)
	}
	return false, errors.Join(err, r.write(ctx, pool))
}

// survey finds the addresses of a pool that pods have already, if that is not known. An
// invalid pool has none.
func (r *reconciler) survey(ctx context.Context, pool *v2beta1.SpiderIPPool) error {
	if _, invalid := r.addresses(pool); invalid != nil || r.surveyor.IsSurveyed(pool) {
		return nil
	}
	r.mu.Lock()
	seen := r.seen[pool.Name]
	r.mu.Unlock()
	return r.surveyor.Pool(ctx, pool, seen)
}

// write counts a pool and writes its status if it has changed.
func (r *reconciler) write(ctx context.Context, pool *v2beta1.SpiderIPPool) error {
	next, agents := pool.DeepCopy(), len(r.Nodes.GetStore().ListKeys())
	if err := r.setStatus(next, longestList(agents)); err != nil {
		return err
	}
	if equality.Semantic.DeepEqual(pool.Status, next.Status) {
		return nil
	}
	r.mu.Lock()
	rest := pauseBetween(&pool.Status, &next.Status, agents) - time.Since(r.written[pool.Name])
	r.mu.Unlock()
	if rest > 0 {
		r.queue.AddAfter(pool.Name, rest)
		return nil
	}
	stored, err := r.kinds.IPPools().UpdateStatus(ctx, next, metav1.UpdateOptions{})
	if err != nil {
		return fmt.Errorf("write the status of pool %s: %w", pool.Name, reconcile.WriteError(err))
	}
	if len(next.Status.Conditions) > len(stored.Status.Conditions) {
		r.unstored.Do(func() {
			r.log.Warn("the API server stores no conditions of pools, so agents do not learn when to give up held addresses: apply Holdfast's CustomResourceDefinitions (charts/holdfast/crds)", "pool", pool.Name)
		})
	}
	r.mu.Lock()
	r.written[pool.Name] = time.Now()
	r.mu.Unlock()
	r.reportReach(pool, next)
	r.reportExhausted(pool, stored)
	return nil
}

// pauseBetween returns how long after the last write of a pool's status another one is due.
// A changed condition is written at once, because agents act on it. Otherwise the pause grows
// with the length of the list and with the number of agents.
func pauseBetween(was, is *v2beta1.IPPoolStatus, agents int) time.Duration {
	if !equality.Semantic.DeepEqual(forAgents(was.Conditions), forAgents(is.Conditions)) {
		return 0
	}
	length := 0
	for _, list := range []*string{was.AllocatedIPs, is.AllocatedIPs} {
		if list != nil {
			length = max(length, len(*list))
		}
	}
	seconds := float64(length+overhead) * float64(agents) / bytesPerSecond
	return time.Duration(seconds * float64(time.Second))
}

// setStatus sets the status of a pool from the caches. status.allocatedIPs is left out if it
// has more than longest bytes.
func (r *reconciler) setStatus(pool *v2beta1.SpiderIPPool, longest int) error {
	addrs, invalid := r.addresses(pool)
	var ofNodes []v2beta1.Unusable
	if invalid == nil {
		ofNodes = r.ofNodes(addrs)
		total := pool.Spec.PerNode.Count(addrs) - int64(len(ofNodes))
		pool.Status.TotalIPCount = &total
	}
	users := r.allocationsOf(pool)
	text, err := v2beta1.EncodeAllocations(users)
	if err != nil {
		return fmt.Errorf("pool %s: %w", pool.Name, err)
	}
	if text != nil && len(*text) > longest {
		text = nil
	}
	allocated := int64(len(users))
	pool.Status.AllocatedIPs, pool.Status.AllocatedIPCount = text, &allocated
	setUsable(pool, ofNodes, invalid)
	r.setSurveyed(pool)
	r.setScarce(pool, addrs, invalid)
	r.setUsage(pool, addrs, users, invalid)
	if pool.Spec.PerNode != nil {
		SetPartsShared(pool, r.Nodes.All())
	}
	r.setConflicting(pool, invalid)
	r.setReachable(pool, addrs, invalid)
	return nil
}
