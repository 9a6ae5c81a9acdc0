package node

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
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// claimShare limits a claim to this fraction of the pool's unassigned addresses,
	// so that idle leases do not exhaust a small pool.
	claimShare = 32
	// poolMemory is how long after its last use this node keeps a reserve of a pool.
	poolMemory = time.Hour
	// exhaustedFor is how long this node keeps no reserve of a pool that was exhausted
	// or fully leased: one address that moves between two nodes makes such a pool look
	// available for a moment.
	exhaustedFor = 30 * time.Second
	// expectFor is how long a pod that was bound to this node is expected to send an
	// ADD. The runtime sends it within seconds, unless something else delays the pod,
	// such as a volume.
	expectFor = 30 * time.Second
)

// demand records the requests of the pods of this node for each pool, and derives how many
// addresses the node may lease ahead of need.
type demand struct {
	pools *pools
	// isSurveyed reports whether addresses of a pool may be leased ([lease.Pool.Unsurveyed]).
	isSurveyed func(*v2beta1.SpiderIPPool) bool
	now        func() time.Time

	mu sync.Mutex
	// used is when a pool was last asked for an address on this node, and exhausted
	// when it had none for a pod.
	used      map[string]time.Time
	exhausted map[string]time.Time
	// waiting counts the ADDs under way by pool, and asking by pod UID.
	waiting map[string]int
	asking  map[string]int
	// expected are the pods that are about to send an ADD, by UID.
	expected map[string]expectation
}

// expectation is a pod that is about to ask for an address of each pool.
type expectation struct {
	pools []string
	since time.Time
}

func newDemand(p *pools, isSurveyed func(*v2beta1.SpiderIPPool) bool, now func() time.Time) *demand {
	return &demand{
		pools: p, isSurveyed: isSurveyed, now: now,
		used: map[string]time.Time{}, exhausted: map[string]time.Time{},
		waiting: map[string]int{}, asking: map[string]int{}, expected: map[string]expectation{},
	}
}

// families returns the selected pools as package lease knows them, one list per
// IP family, and records that they are in use on this node.
func (d *demand) families(s selection.Selection) ([][]lease.Pool, error) {
	var families [][]lease.Pool
	for _, selected := range [][]*v2beta1.SpiderIPPool{s.IPv4, s.IPv6} {
		var family []lease.Pool
		for _, pool := range selected {
			p, err := d.pool(pool)
			if err != nil {
				return nil, err
			}
			if p.Detail, err = d.pools.detail(pool, s); err != nil {
				return nil, err
			}
			p.LeasedOut = fullyLeased(pool)
			d.use(pool.Name)
			family = append(family, p)
		}
		if len(family) > 0 {
			families = append(families, family)
		}
	}
	return families, nil
}

// pool returns a pool as package lease knows it.
func (d *demand) pool(pool *v2beta1.SpiderIPPool) (lease.Pool, error) {
	ranges, err := d.pools.ranges(pool)
	if err != nil {
		return lease.Pool{}, err
	}
	p := lease.Pool{Name: pool.Name, IPv6: pool.Spec.Family() == 6, Ranges: ranges, Unsurveyed: !d.isSurveyed(pool)}
	if d.keepsReserve(pool) {
		p.Plenty = claimSize(pool, ranges)
	}
	return p, nil
}

// use records that a pod asks for an address of the pool, or has one.
func (d *demand) use(pool string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used[pool] = d.now()
}

// resume records the pools of the journal's entries as used, so that a restarted agent
// keeps the reserve that this node has leased.
func (d *demand) resume(entries []lease.Entry) {
	for _, e := range entries {
		if stored, err := cluster.DecodeDetail(e.Detail); err == nil && stored.Pool != "" {
			d.use(stored.Pool)
		}
	}
}

// recent returns the pools that pods of this node have used lately, by name. It forgets
// pools that are deleted, disabled or unused since.
func (d *demand) recent() []lease.Pool {
	d.mu.Lock()
	used := maps.Clone(d.used)
	d.mu.Unlock()
	var recent []lease.Pool
	for name, at := range used {
		pool, ok := d.pools.Get(name)
		if !ok || d.now().Sub(at) > poolMemory && !isCut(pool) || pool.DeletionTimestamp != nil || pool.Spec.Disable {
			d.forget(name)
			continue
		}
		if p, err := d.pool(pool); err == nil {
			recent = append(recent, p)
		}
	}
	slices.SortFunc(recent, func(x, y lease.Pool) int { return strings.Compare(x.Name, y.Name) })
	return recent
}

func (d *demand) forget(pool string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.used, pool)
	delete(d.exhausted, pool)
	d.pools.forget(pool)
}

// wait counts a pod of this node as waiting for an address of each family, from any
// pool of the family, until done is called. It ends the expectation of the pod's ADD.
func (d *demand) wait(podUID string, families [][]lease.Pool) (done func()) {
	count := func(n int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.asking[podUID] += n; d.asking[podUID] == 0 {
			delete(d.asking, podUID)
		}
		for _, family := range families {
			for _, pool := range family {
				if d.waiting[pool.Name] += n; d.waiting[pool.Name] == 0 {
					delete(d.waiting, pool.Name)
				}
			}
		}
	}
	count(1)
	d.unexpect(podUID)
	return func() { count(-1) }
}

// waitingFor returns how many pods of this node wait for an address of the pool, or
// are expected to.
func (d *demand) waitingFor(pool string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.waiting[pool] + d.expecting(pool)
}

// expect records that a pod is about to send an ADD. It counts for the first pool of
// each family that is not fully leased. A pod whose ADD is under way counts as waiting
// already: the watch may report it late.
func (d *demand) expect(podUID string, families [][]lease.Pool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.asking[podUID] > 0 {
		return
	}
	e := expectation{since: d.now()}
	for _, family := range families {
		if i := slices.IndexFunc(family, func(pool lease.Pool) bool { return !pool.LeasedOut }); i >= 0 {
			e.pools = append(e.pools, family[i].Name)
		}
	}
	d.expected[podUID] = e
}

// unexpect records that a pod has sent its ADD, or will send none.
func (d *demand) unexpect(podUID string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.expected, podUID)
}

// expecting returns how many pods are about to ask for an address of the pool. The
// caller holds d.mu.
func (d *demand) expecting(pool string) (n int) {
	now := d.now()
	for _, e := range d.expected {
		if now.Sub(e.since) < expectFor && slices.Contains(e.pools, pool) {
			n++
		}
	}
	return n
}

// setExhausted records that no address was found in the pools. It reports whether one
// of them was not known to be exhausted.
func (d *demand) setExhausted(pools []string) (news bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range pools {
		news = news || !d.isExhausted(name)
		d.exhausted[name] = d.now()
	}
	return news
}

// isExhausted reports whether this node lately found no address in the pool. The caller
// holds d.mu.
func (d *demand) isExhausted(pool string) bool {
	at, ok := d.exhausted[pool]
	return ok && d.now().Sub(at) < exhaustedFor
}

// keepsReserve reports whether this node leases addresses of the pool ahead of need:
// not while the pool is exhausted or fully leased, nor right after.
func (d *demand) keepsReserve(pool *v2beta1.SpiderIPPool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionScarce)
	justFree := c != nil && c.Status == metav1.ConditionFalse && d.now().Sub(c.LastTransitionTime.Time) < exhaustedFor
	return isCut(pool) && !isShared(pool) || !isCut(pool) && !d.isExhausted(pool.Name) && !fullyLeased(pool) && !justFree
}

// reserve returns how many free addresses of a pool this node wants to have: half of
// a claim, and one for each pod that is about to send an ADD.
func (d *demand) reserve(pool lease.Pool) int {
	stored, ok := d.pools.Get(pool.Name)
	if !ok || !d.keepsReserve(stored) {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return pool.Plenty/2 + d.expecting(pool.Name)
}

// affected reports whether a pool in use on this node changed so that leases of it are
// possible for the first time, or may have become surplus.
func (d *demand) affected(was, is *v2beta1.SpiderIPPool) bool {
	d.mu.Lock()
	_, used := d.used[is.Name]
	d.mu.Unlock()
	if !used {
		return false
	}
	if d.isSurveyed(is) && !d.isSurveyed(was) || isShared(is) != isShared(was) {
		return true
	}
	ranges, err := d.pools.ranges(is)
	return err == nil && (was.Generation != is.Generation || claimSize(is, ranges) < claimSize(was, ranges) || fullyLeased(is) && !fullyLeased(was))
}

// claimSize returns how many addresses of the pool a node may claim ahead of need: a
// share of the unassigned ones, and a block at most.
func claimSize(pool *v2beta1.SpiderIPPool, ranges *netipx.IPSet) int {
	switch {
	case fullyLeased(pool) || isShared(pool):
		return 0
	case isCut(pool):
		return lease.Size
	}
	left := v2beta1.Count(ranges)
	if pool.Status.AllocatedIPCount != nil {
		left -= *pool.Status.AllocatedIPCount
	}
	return int(min(max(left/claimShare, 0), lease.Size))
}
