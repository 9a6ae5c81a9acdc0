package agent

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// poolToClaimSizeRatio limits how many addresses a node leases at once: at most the pool's unassigned
	// addresses divided by this number. The limit keeps idle leases from exhausting a small pool.
	poolToClaimSizeRatio = 32
	// poolIdleTimeout is how long after a pool's last use this node still holds spare addresses of the pool.
	poolIdleTimeout = time.Hour
	// noSparesAfterExhaustionDuration is how long this node leases no spare addresses of a pool after the
	// pool was exhausted or fully leased. The delay is needed because such a pool looks available for a
	// moment whenever one address moves between two nodes.
	noSparesAfterExhaustionDuration = 30 * time.Second
	// expectedAddTimeout is how long a pod that was bound to this node is expected to send an ADD. The
	// runtime sends the ADD within seconds, unless something else delays the pod, such as a volume.
	expectedAddTimeout = 30 * time.Second
)

// addressDemand tracks which pools the pods of this node request addresses from, and derives how many spare
// addresses the node may lease in advance. A spare address is one that the node has leased and that no pod uses or waits
// for. The node's next pod can get it without waiting for a new lease.
type addressDemand struct {
	pools *poolCache
	// isSurveyed is false while no address of a pool may be leased ([lessee.Pool.Unsurveyed]).
	isSurveyed func(*v2beta1.SpiderIPPool) bool
	now        func() time.Time

	mu sync.Mutex
	// lastUsed records when a pod of this node last requested an address of a pool. lastExhausted records
	// when a pod last found no free address in a pool. Both maps are keyed by pool name.
	lastUsed      map[string]time.Time
	lastExhausted map[string]time.Time
	// addsByPool and addsByPod count the ADDs in progress, by pool name and by pod UID.
	addsByPool map[string]int
	addsByPod  map[string]int
	// expectedPods holds the pods that are about to send an ADD, by UID.
	expectedPods map[string]expectedAddRequest
}

type expectedAddRequest struct {
	pools []string
	since time.Time
}

func newAddressDemand(p *poolCache, isSurveyed func(*v2beta1.SpiderIPPool) bool, now func() time.Time) *addressDemand {
	return &addressDemand{
		pools: p, isSurveyed: isSurveyed, now: now,
		lastUsed: map[string]time.Time{}, lastExhausted: map[string]time.Time{},
		addsByPool: map[string]int{}, addsByPod: map[string]int{}, expectedPods: map[string]expectedAddRequest{},
	}
}

// poolsByFamily converts the selected pools to [lessee.Pool], one list per IP family, and records that this
// node uses them.
func (d *addressDemand) poolsByFamily(s selection.SelectedPools, use cluster.AddressUse) ([][]lessee.Pool, error) {
	var families [][]lessee.Pool
	for _, selected := range [][]*v2beta1.SpiderIPPool{s.IPv4, s.IPv6} {
		var family []lessee.Pool
		for _, pool := range selected {
			p, err := d.toLeasePool(pool, s.Chosen...)
			if err != nil {
				return nil, err
			}
			if p.Detail, err = d.pools.gatewayAndRoutesEncoder(pool, s, use); err != nil {
				return nil, err
			}
			p.LeasedOut = isFullyLeased(pool)
			d.markPoolUsed(pool.Name)
			family = append(family, p)
		}
		if len(family) > 0 {
			families = append(families, family)
		}
	}
	return families, nil
}

// toLeasePool leaves the addresses of routers out, except for the static addresses of the pod.
func (d *addressDemand) toLeasePool(pool *v2beta1.SpiderIPPool, static ...selection.StaticAddress) (lessee.Pool, error) {
	ranges, err := d.pools.assignableAddresses(pool)
	if err != nil {
		return lessee.Pool{}, err
	}
	routers := d.pools.routersAmong(ranges.Contains)
	for _, s := range static {
		delete(routers, s.Addr)
	}
	ranges = routers.LeaveOut(ranges)
	p := lessee.Pool{Name: pool.Name, IPv6: pool.Spec.Family() == 6, Ranges: ranges, Unsurveyed: !d.isSurveyed(pool)}
	if d.shouldHoldSpareAddresses(pool) {
		p.Plenty = addressesToLeaseAtOnce(pool, ranges)
	}
	return p, nil
}

func (d *addressDemand) markPoolUsed(pool string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastUsed[pool] = d.now()
}

// wasAnyPoolUsedWithin reports whether a pod of this node has requested an address in the last period.
func (d *addressDemand) wasAnyPoolUsedWithin(period time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	for _, at := range d.lastUsed {
		if now.Sub(at) < period {
			return true
		}
	}
	return false
}

// markJournalPoolsUsed marks the pools of the journal's entries as used, so that a restarted agent keeps the
// spare addresses that this node has leased.
func (d *addressDemand) markJournalPoolsUsed(entries []lessee.Entry) {
	for _, e := range entries {
		if pool := agentapi.PoolOfEntry(&e); pool != "" {
			d.markPoolUsed(pool)
		}
	}
}

// recentlyUsedPools returns the pools that pods of this node have used lately, sorted by name. It forgets pools
// that are deleted, disabled or idle.
func (d *addressDemand) recentlyUsedPools() []lessee.Pool {
	d.mu.Lock()
	used := maps.Clone(d.lastUsed)
	d.mu.Unlock()
	var recent []lessee.Pool
	for name, at := range used {
		pool, ok := d.pools.Get(name)
		idle := ok && d.now().Sub(at) > poolIdleTimeout && !isPoolSplitPerNode(pool)
		if !ok || idle || pool.DeletionTimestamp != nil || pool.Spec.Disable {
			d.forgetPool(name)
			continue
		}
		if p, err := d.toLeasePool(pool); err == nil {
			recent = append(recent, p)
		}
	}
	slices.SortFunc(recent, func(x, y lessee.Pool) int { return strings.Compare(x.Name, y.Name) })
	return recent
}

func (d *addressDemand) forgetPool(pool string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.lastUsed, pool)
	delete(d.lastExhausted, pool)
	d.pools.forgetParsedPool(pool)
}

// markPodWaiting counts a pod as waiting for an address of each of the pools, until done is called. The pod's
// CNI ADD has begun, so it is no longer counted as an expected ADD.
func (d *addressDemand) markPodWaiting(podUID string, families [][]lessee.Pool) (done func()) {
	count := func(n int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.addsByPod[podUID] += n; d.addsByPod[podUID] == 0 {
			delete(d.addsByPod, podUID)
		}
		for _, family := range families {
			for _, pool := range family {
				if d.addsByPool[pool.Name] += n; d.addsByPool[pool.Name] == 0 {
					delete(d.addsByPool, pool.Name)
				}
			}
		}
	}
	count(1)
	d.cancelExpectedAdd(podUID)
	return func() { count(-1) }
}

// countWaitingPods returns how many pods of this node wait for an address of the pool, or are about to request one.
func (d *addressDemand) countWaitingPods(pool string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.addsByPool[pool] + d.countExpectedAdds(pool)
}

// expectAddFromPod records that a pod is about to send a CNI ADD. In each IP family, the pod adds to the
// demand of the first pool that is not fully leased. The informer may report a pod late, so a pod whose ADD
// is already in progress is skipped.
func (d *addressDemand) expectAddFromPod(podUID string, families [][]lessee.Pool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.addsByPod[podUID] > 0 {
		return
	}
	e := expectedAddRequest{since: d.now()}
	for _, family := range families {
		if i := slices.IndexFunc(family, func(pool lessee.Pool) bool { return !pool.LeasedOut }); i >= 0 {
			e.pools = append(e.pools, family[i].Name)
		}
	}
	d.expectedPods[podUID] = e
}

// cancelExpectedAdd records that a pod has sent its ADD, or will send none.
func (d *addressDemand) cancelExpectedAdd(podUID string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.expectedPods, podUID)
}

// countExpectedAdds returns how many pods are about to ask for an address of the pool. The caller holds d.mu.
func (d *addressDemand) countExpectedAdds(pool string) (n int) {
	now := d.now()
	for _, e := range d.expectedPods {
		if now.Sub(e.since) < expectedAddTimeout && slices.Contains(e.pools, pool) {
			n++
		}
	}
	return n
}

// markPoolsExhausted records that no free address was found in the pools. It reports whether any of the pools was
// not already marked as exhausted.
func (d *addressDemand) markPoolsExhausted(pools []string) (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range pools {
		changed = changed || !d.wasPoolRecentlyExhausted(name)
		d.lastExhausted[name] = d.now()
	}
	return changed
}

// wasPoolRecentlyExhausted reports whether this node lately found no address in the pool. The caller holds d.mu.
func (d *addressDemand) wasPoolRecentlyExhausted(pool string) bool {
	at, ok := d.lastExhausted[pool]
	return ok && d.now().Sub(at) < noSparesAfterExhaustionDuration
}

// shouldHoldSpareAddresses reports whether this node leases spare addresses of the pool in advance. The
// result is false while the pool is exhausted or fully leased, and for a short time afterwards. For a pool
// with spec.perNode, the result is false only if several nodes share one per-node subnet. It is always false for an
// automatic pool, which has hardly more addresses than pods, and can drop only addresses that no node leases.
func (d *addressDemand) shouldHoldSpareAddresses(pool *v2beta1.SpiderIPPool) bool {
	if application.IsAutomatic(pool) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionScarce)
	justFree := c != nil && c.Status == metav1.ConditionFalse && d.now().Sub(c.LastTransitionTime.Time) < noSparesAfterExhaustionDuration
	if isPoolSplitPerNode(pool) {
		return !nodesShareSubnetOfPool(pool)
	}
	return !d.wasPoolRecentlyExhausted(pool.Name) && !isFullyLeased(pool) && !justFree
}

// wantedSpareAddressCount returns how many free addresses of a pool this node wants to hold. That is half the
// number that the node leases at once, plus one for each pod that is about to send a CNI ADD.
func (d *addressDemand) wantedSpareAddressCount(pool lessee.Pool) int {
	stored, ok := d.pools.Get(pool.Name)
	if !ok || !d.shouldHoldSpareAddresses(stored) {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return pool.Plenty/2 + d.countExpectedAdds(pool.Name)
}

// poolUpdateAffectsLeases reports whether this node has to reconcile its leases after an update of a pool
// that it uses. That is the case if the pool's addresses can be leased for the first time, or if some leases
// may have become surplus.
func (d *addressDemand) poolUpdateAffectsLeases(was, is *v2beta1.SpiderIPPool) bool {
	d.mu.Lock()
	_, used := d.lastUsed[is.Name]
	d.mu.Unlock()
	if !used {
		return false
	}
	justSurveyed := d.isSurveyed(is) && !d.isSurveyed(was)
	if justSurveyed || nodesShareSubnetOfPool(is) != nodesShareSubnetOfPool(was) {
		return true
	}
	ranges, err := d.pools.assignableAddresses(is)
	if err != nil {
		return false
	}
	justFullyLeased := isFullyLeased(is) && !isFullyLeased(was)
	return was.Generation != is.Generation || addressesToLeaseAtOnce(is, ranges) < addressesToLeaseAtOnce(was, ranges) || justFullyLeased
}

// addressesToLeaseAtOnce returns how many addresses of the pool a node may lease at once, ahead of demand.
// The number is a fraction of the pool's unassigned addresses, and at most the size of an IPBlock.
func addressesToLeaseAtOnce(pool *v2beta1.SpiderIPPool, ranges *netipx.IPSet) int {
	switch {
	case isFullyLeased(pool) || nodesShareSubnetOfPool(pool):
		return 0
	case isPoolSplitPerNode(pool):
		return lease.Size
	}
	left := v2beta1.Count(ranges)
	if pool.Status.AllocatedIPCount != nil {
		left -= *pool.Status.AllocatedIPCount
	}
	return int(min(max(left/poolToClaimSizeRatio, 0), lease.Size))
}
