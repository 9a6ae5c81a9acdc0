package subnetplan

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
)

// State is everything that the automatic pools of one subnet depend on. [Make] changes nothing in it.
type State struct {
	// Name is the name of the SpiderSubnet. Subnet is nil if it does not exist. DeletedAt is then the time at
	// which its deletion was seen, if that is known.
	Name      string
	Subnet    *v2beta1.SpiderSubnet
	DeletedAt time.Time
	// Pools lists the cluster's pools, or at least those with the subnet's label or addresses.
	Pools []*v2beta1.SpiderIPPool
	// Workloads lists the workloads that name the subnet.
	Workloads []*application.Workload
	// FindWorkload returns an application's workload, or nil if there is none. It may return the last version of
	// a deleted workload, with a deletion timestamp. known is false if the objects of the kind cannot be read.
	FindWorkload func(application.ID) (w *application.Workload, known bool)
	// NamespaceLabels returns the labels of a namespace, or false if they are unknown.
	NamespaceLabels func(namespace string) (map[string]string, bool)
	Usage           Usage

	// AwaitsSurveys makes all addresses of a pool that was never surveyed count as pinned. Only a prediction may
	// leave it unset.
	AwaitsSurveys bool
	// SpareAddresses is [application.Settings.SpareAddresses].
	SpareAddresses int64
	// NoIPv4 and NoIPv6 are set if the IP version is switched off in the cluster.
	NoIPv4, NoIPv6 bool
	Now            time.Time
}

// Plan lists what has to change in a subnet's automatic pools, and which workloads do not get what they ask for.
type Plan struct {
	// Changes are independent of each other, so they may be written in any order, or only in part.
	Changes  []Change
	Problems []Problem
	// Missing is the number of addresses that applications may have, and that the subnet lacks.
	Missing int64
	// RecheckAt is when the plan changes although no object does. It is zero if that never happens.
	RecheckAt time.Time
}

// RecheckNoLaterThan moves RecheckAt to t, unless it is earlier.
func (p *Plan) RecheckNoLaterThan(t time.Time) {
	if p.RecheckAt.IsZero() || t.Before(p.RecheckAt) {
		p.RecheckAt = t
	}
}

// Change is one write of a pool. Was is nil for a new pool, and Is is nil for a deletion.
type Change struct {
	Was, Is *v2beta1.SpiderIPPool
	// Workload is the version of the workload from which the change follows, or nil if there is none.
	Workload *application.Workload
	// Added and Removed are the addresses that the pool gains and loses.
	Added, Removed Set
}

// pool is a pool of the subnet while the plan is made.
type pool struct {
	// stored is nil for a new pool. next is the copy that the plan changes, and is nil for a pool that the
	// plan leaves alone.
	stored, next *v2beta1.SpiderIPPool
	had, has     Set
	key          application.PoolKey
	workload     *application.Workload
	// wanted is set if the pool serves one of its workload's interfaces.
	wanted, deleted bool
}

// planner makes one plan.
type planner struct {
	State
	Plan
	// addrs holds the subnet's addresses, and free holds those that a pool can get. Both are empty if the subnet
	// is missing or invalid, and invalid then says why.
	addrs, free Set
	invalid     error
	// pools lists the pools that have the subnet's label or addresses, from the oldest to the youngest.
	pools []*pool
	// inPools holds the addresses of these pools, and contested holds those that several of them have.
	inPools, contested Set
	names              map[string]bool
	// ofApplication and ofNamespace count the addresses in automatic pools.
	ofApplication map[application.ID]int64
	ofNamespace   map[string]int64
	// poolsOfNamespace counts the automatic pools, including those without an address.
	poolsOfNamespace map[string]int64
}

// Make returns the plan for a subnet.
func Make(s *State) Plan {
	p := &planner{State: *s, names: map[string]bool{}, ofApplication: map[application.ID]int64{}, ofNamespace: map[string]int64{}, poolsOfNamespace: map[string]int64{}}
	p.readSubnet()
	p.readPools()
	byKey := map[application.PoolKey]*pool{}
	for _, pool := range slices.Backward(p.pools) { // Of two pools with one key, the older one serves.
		if pool.next != nil {
			byKey[pool.key] = pool
			p.repairRaces(pool)
		}
	}
	workloads := slices.SortedFunc(slices.Values(s.Workloads), func(x, y *application.Workload) int {
		return cmp.Or(x.CreationTimestamp.Compare(y.CreationTimestamp.Time), strings.Compare(x.ID().String(), y.ID().String()))
	})
	for _, w := range workloads {
		for _, use := range w.Request.Uses {
			if use.Subnet == s.Name && isRunning(w) && p.isEnabled(use.IPVersion) {
				p.serve(w, use, byKey[application.PoolKey{Application: w.ID(), Use: use}])
			}
		}
	}
	for _, pool := range p.pools {
		if pool.next != nil && !pool.wanted {
			p.retire(pool)
		}
		p.addChange(pool)
	}
	return p.Plan
}

func isRunning(w *application.Workload) bool {
	return w != nil && w.DeletionTimestamp == nil && !w.Finished
}

func (s *State) isEnabled(ipVersion int64) bool {
	if ipVersion == 4 {
		return !s.NoIPv4
	}
	return !s.NoIPv6
}

func (p *planner) readSubnet() {
	if p.Subnet == nil || p.Subnet.DeletionTimestamp != nil {
		p.invalid = errNoSubnet
		return
	}
	addrs, err := p.Subnet.Spec.AsPool().Addresses()
	p.addrs, p.invalid = SetOf(addrs), err
	p.addrs = p.addrs.Without(Union(routersOf(p.Subnet.Spec.AsPool())))
}

// routersOf returns the gateway of a pool, and the gateways of its routes.
func routersOf(spec *v2beta1.IPPoolSpec) (routers []netipx.IPRange) {
	for _, route := range append([]v2beta1.Route{{Gw: spec.Gateway}}, spec.Routes...) {
		if addr, err := netip.ParseAddr(route.Gw); err == nil {
			routers = append(routers, single(addr.WithZone("")))
		}
	}
	return routers
}

// readPools finds the pools that matter to the subnet, and the addresses that are left for automatic pools.
func (p *planner) readPools() {
	var ranges, routers, unsurveyed []netipx.IPRange
	for _, stored := range p.Pools {
		p.names[stored.Name] = true
		isOurs := application.IsAutomatic(stored) && stored.Labels[application.LabelSubnet] == p.Name
		network, err := stored.Spec.Prefix()
		isNear := err == nil && len(Set{netipx.RangeOfPrefix(network)}.Within(p.addrs)) > 0
		if !isOurs && !isNear {
			continue
		}
		addrs, err := stored.Spec.Addresses()
		if err != nil { // The pool may be corrected, and then needs its addresses.
			addrs, _ = v2beta1.ParseRanges(stored.Spec.IPs)
		}
		pool := &pool{stored: stored, had: SetOf(addrs), has: SetOf(addrs)}
		p.pools, ranges = append(p.pools, pool), append(ranges, pool.had...)
		routers = append(routers, routersOf(&stored.Spec)...)
		if !isOurs {
			continue
		}
		if p.AwaitsSurveys && !meta.IsStatusConditionTrue(stored.Status.Conditions, v2beta1.ConditionSurveyed) {
			unsurveyed = append(unsurveyed, pool.had...)
		}
		pool.key = application.KeyOfPool(stored)
		p.count(pool.key.Application, pool.had.Count())
		p.poolsOfNamespace[pool.key.Application.Namespace]++
		var known bool
		if pool.workload, known = p.FindWorkload(pool.key.Application); known && err == nil && stored.DeletionTimestamp == nil {
			pool.next = stored.DeepCopy()
		}
	}
	slices.SortFunc(p.pools, func(x, y *pool) int { return application.ComparePoolAge(x.stored, y.stored) })
	p.Usage.Taken = Union(p.Usage.Taken, unsurveyed) // No block shows yet what pods have from another IPAM.
	p.inPools, p.contested = Union(ranges), overlaps(ranges)
	p.addrs = p.addrs.Without(Union(routers))
	p.free = p.addrs.Without(Union(p.inPools, p.Usage.Taken, p.Usage.unusable, p.Usage.Foreign))
}

// overlaps returns the addresses that are in more than one of the ranges. It sorts the ranges.
func overlaps(ranges []netipx.IPRange) Set {
	slices.SortFunc(ranges, func(x, y netipx.IPRange) int { return x.From().Compare(y.From()) })
	var twice []netipx.IPRange
	var furthest netipx.IPRange
	for _, r := range ranges {
		if furthest.Overlaps(r) {
			twice = append(twice, Set{r}.Within(Set{furthest})...)
		}
		if furthest.To().Less(r.To()) {
			furthest = r
		}
	}
	return Union(twice)
}

func (p *planner) count(id application.ID, n int64) {
	const limit = 1 << 40 // No sum of such numbers overflows.
	p.ofApplication[id] += min(n, limit)
	p.ofNamespace[id.Namespace] += min(n, limit)
}

// setAddresses gives a pool other addresses. Those that it loses become free only in the next plan, because this
// plan's changes may be written in any order.
func (p *planner) setAddresses(pool *pool, addrs Set) {
	p.count(pool.key.Application, addrs.Count()-pool.has.Count())
	pool.has = addrs
}

// addChange adds the pool's change to the plan, if it has one.
func (p *planner) addChange(pool *pool) {
	c := Change{Was: pool.stored, Is: pool.next, Workload: pool.workload, Added: pool.has.Without(pool.had), Removed: pool.had.Without(pool.has)}
	switch {
	case pool.next == nil:
		return
	case pool.deleted:
		c.Is, c.Added, c.Removed = nil, nil, pool.had
	case len(c.Added)+len(c.Removed) > 0:
		c.Is.Spec.IPs, c.Is.Spec.ExcludeIPs = v2beta1.FormatRanges(pool.has.IPSet()), nil
	case pool.stored == nil || equality.Semantic.DeepEqual(pool.stored, pool.next):
		return
	}
	p.Changes = append(p.Changes, c)
}
