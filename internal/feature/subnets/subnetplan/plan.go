package subnetplan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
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
	// IsDistantPool reports whether a pool that Pools need not list has a name. It is nil if Pools lists all.
	IsDistantPool func(name string) bool
	// Workloads lists the workloads that name the subnet.
	Workloads []*subnetdemand.Workload
	subnetdemand.Catalog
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
	// LacksForeign is set if the plan has a use for addresses that pods have from another IPAM. BeyondLimit names the
	// namespaces that have more of these than the subnet's limit allows, each with the number.
	LacksForeign bool
	BeyondLimit  []string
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
	Workload *subnetdemand.Workload
	// Added and Removed are the addresses that the pool gains and loses.
	Added, Removed Set
	// NeedsSurvey is set if endpoints request added addresses. The pool's survey pins them before any pod gets one.
	NeedsSurvey bool
}

// pool is a pool of the subnet while the plan is made.
type pool struct {
	// stored is nil for a new pool. next is the copy that the plan changes, and is nil for a pool that the
	// plan leaves alone.
	stored, next *v2beta1.SpiderIPPool
	had, has     Set
	key          application.PoolKey
	workload     *subnetdemand.Workload
	// wanted is set if the pool serves one of its workload's interfaces.
	wanted, deleted bool
	// terminating is set for an automatic pool that is being deleted. It serves no new pod.
	terminating bool
	// resizable is set if the subnet serves the pool. It then gets size addresses, besides the useless ones.
	resizable bool
	size      int64
	useless   Set
	// requested holds the addresses that the pool keeps for requests, and scaledAway holds those of them whose pods
	// are not to run.
	requested, scaledAway       Set
	needsSurvey, mayHaveSurplus bool
}

type planner struct {
	State
	Plan
	// addrs holds the subnet's addresses, and free holds those that a pool can get. Both are empty if the subnet
	// is missing or invalid, and invalid then says why.
	addrs, free Set
	invalid     error
	// pools lists the pools that have the subnet's label or addresses, by rank. byKey has the first of each key.
	pools []*pool
	byKey map[application.PoolKey]*pool
	// served lists the resizable pools, from the oldest application to the youngest.
	served              []*pool
	servedOfApplication map[application.ID][]*pool
	servedOfNamespace   map[string][]*pool
	found               map[application.ID]*subnetdemand.Workload
	// foreign holds the addresses from another IPAM. granted and requested hold those of the requests that are not
	// refused, and setAside counts those of them that are in no pool.
	foreign, requested Set
	granted            map[netip.Addr]bool
	setAside           int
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
	p := &planner{
		State: *s, names: map[string]bool{}, byKey: map[application.PoolKey]*pool{}, found: map[application.ID]*subnetdemand.Workload{}, granted: map[netip.Addr]bool{},
		servedOfApplication: map[application.ID][]*pool{}, servedOfNamespace: map[string][]*pool{},
		ofApplication: map[application.ID]int64{}, ofNamespace: map[string]int64{}, poolsOfNamespace: map[string]int64{},
	}
	p.readSubnet()
	p.readForeignAddresses()
	p.readPools()
	for _, pool := range slices.Backward(p.pools) {
		if pool.next != nil {
			p.byKey[pool.key] = pool
			p.repairRaces(pool)
		}
	}
	p.serveApplications()
	for _, pool := range p.pools {
		if pool.next != nil && !pool.wanted {
			p.retire(pool)
		} else if pool.terminating && p.hasSuccessor(pool) {
			pool.next = pool.stored.DeepCopy()
			p.dropUnused(pool)
		}
		if pool.deleted {
			p.setAddresses(pool, nil)
		}
	}
	p.grantRequests()
	for _, pool := range p.served {
		p.resize(pool)
	}
	p.relieveShortage()
	for _, pool := range p.served {
		p.ageSurplus(pool)
	}
	for _, pool := range p.pools {
		p.addChange(pool)
	}
	if p.Missing > 0 && len(p.foreign) > 0 {
		p.LacksForeign = true
	}
	return p.Plan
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
	p.addrs, p.invalid = SetOf(addrs).Without(Union(RoutersOf(p.Subnet.Spec.AsPool()))), err
}

// RoutersOf returns the routers that a pool or a subnet names.
func RoutersOf(spec *v2beta1.IPPoolSpec) (routers []netipx.IPRange) {
	for _, addr := range selection.RoutersOf(spec) {
		routers = append(routers, single(addr))
	}
	return routers
}

// readForeignAddresses finds the addresses that pods have from another IPAM. A tenant can write the annotation that
// lists them, so it counts only if the subnet is open to the tenant. No limit applies, because the annotation may be
// the only sign of a running pod. A namespace beyond its limit is reported instead.
func (p *planner) readForeignAddresses() {
	var all []netipx.IPRange
	byNamespace := map[string][]netipx.IPRange{}
	for _, e := range p.Usage.Foreign {
		if !p.addrs.Contains(e.Addr) || p.Usage.Taken.Contains(e.Addr) {
			continue
		}
		if namespace := e.Holder.Namespace; !e.Unverified || !p.isClosedTo(namespace) {
			all, byNamespace[namespace] = append(all, single(e.Addr)), append(byNamespace[namespace], single(e.Addr))
		}
	}
	p.foreign = Union(all)
	for _, namespace := range slices.Sorted(maps.Keys(byNamespace)) {
		if n, most := Union(byNamespace[namespace]).Count(), p.Subnet.Spec.MaxIPsPerNamespace; most != nil && n > *most {
			p.BeyondLimit = append(p.BeyondLimit, fmt.Sprintf("%s (%d)", namespace, n))
		}
	}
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
		addrs, err := AddressesOf(&stored.Spec)
		pool := &pool{stored: stored, had: addrs, has: addrs}
		p.pools, ranges = append(p.pools, pool), append(ranges, pool.had...)
		routers = append(routers, RoutersOf(&stored.Spec)...)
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
		pool.workload, known = p.find(pool.key.Application)
		if pool.terminating = err == nil && stored.DeletionTimestamp != nil; known && err == nil && !pool.terminating {
			pool.next = stored.DeepCopy()
			if application.IsImported(stored) && stored.Annotations[application.ExportedAnnotation] == "" {
				metav1.SetMetaDataAnnotation(&pool.next.ObjectMeta, application.ExportedAnnotation, application.HashOfAddresses(&stored.Spec))
			}
		}
	}
	slices.SortFunc(p.pools, func(x, y *pool) int { return application.ComparePoolRank(x.stored, y.stored) })
	p.Usage.Taken = Union(p.Usage.Taken, unsurveyed) // No block shows yet what pods have from another IPAM.
	p.inPools, p.contested = Union(ranges), overlaps(ranges)
	p.addrs = p.addrs.Without(Union(routers))
	p.free = p.addrs.Without(Union(p.inPools, p.Usage.Taken, p.Usage.unusable, p.foreign))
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
	if pool.stored == nil && len(pool.has) == 0 && len(addrs) > 0 { // A pool without an address is not created.
		p.poolsOfNamespace[pool.key.Application.Namespace]++
	}
	pool.has = addrs
}

func (p *planner) addChange(pool *pool) {
	c := Change{Was: pool.stored, Is: pool.next, Workload: pool.workload, Added: pool.has.Without(pool.had), Removed: pool.had.Without(pool.has), NeedsSurvey: pool.needsSurvey}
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
