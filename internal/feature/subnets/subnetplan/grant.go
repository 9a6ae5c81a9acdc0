package subnetplan

import (
	"cmp"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// grantRequests gives each requested address to the pool of its application. While that has no pool, the address is
// set aside, and counts against the limit of its namespace. A request that is refused has no effect.
func (p *planner) grantRequests() {
	returning := p.keptFromDeletedPools()
	if len(returning)+len(p.Usage.requests) == 0 {
		return
	}
	pools := p.indexPools()
	returning = slices.DeleteFunc(returning, func(r Request) bool { to := pools.findTarget(&r); return to == nil || !to.resizable })
	requests := slices.DeleteFunc(slices.Concat(returning, p.Usage.requests), p.isOutOfReach)
	targets := make([]*pool, len(requests))
	for i := range requests { // An address that is in the right pool stays there, whoever else requests it.
		r := &requests[i]
		targets[i] = pools.findTarget(r)
		at := pools.containing(r.addr)
		mayBeRight := at != nil && at.key.Application.Namespace == r.namespace && !r.isFromEndpoint() && len(r.owners) == 0
		if targets[i] != nil && targets[i].has.Contains(r.addr) {
			p.keep(targets[i], r)
		} else if mayBeRight {
			at.requested = append(at.requested, single(r.addr))
		}
	}
	for _, pool := range p.pools {
		pool.requested, pool.scaledAway = Union(pool.requested), Union(pool.scaledAway)
	}
	for _, scaledAway := range []bool{false, true} { // Pods that are to run come first.
		for i, target := range targets {
			if r := &requests[i]; target.hasScaledAway(r) == scaledAway {
				p.grant(r, pools.containing(r.addr), target)
			}
		}
	}
	var granted []netipx.IPRange
	for addr := range p.granted {
		granted = append(granted, single(addr))
	}
	p.requested = Union(granted)
	p.free = p.free.Without(p.requested)
}

// isOutOfReach reports whether the subnet may not give the address to the namespace, or something else has it.
func (p *planner) isOutOfReach(r Request) bool {
	if !p.addrs.Contains(r.addr) || cmp.Or(r.subnet, p.Name) != p.Name || p.Usage.unusable.Contains(r.addr) {
		return true
	}
	ofOther := p.Usage.heldIn(Set{single(r.addr)}, func(h *heldAddress) bool { return h.Holder.Namespace != r.namespace || h.Holder.Name != r.name })
	return len(ofOther) > 0 || p.isClosedTo(r.namespace)
}

// keep notes that a pool has a requested address. The caller puts the pool's sets in order.
func (p *planner) keep(pool *pool, r *Request) {
	p.granted[r.addr], pool.requested = true, append(pool.requested, single(r.addr))
	pool.useless = pool.useless.Without(Set{single(r.addr)}.Without(p.Usage.stranded)) // The request shows whose pin it is.
	if pool.hasScaledAway(r) {
		pool.scaledAway = append(pool.scaledAway, single(r.addr))
	}
}

func (p *pool) hasScaledAway(r *Request) bool {
	return p != nil && p.workload != nil && p.workload.HasScaledAway(r.name)
}

// grant handles one request. from is the pool that has the address, and to is the pool of the request's application.
// Each may be nil. An address that leaves a pool is set aside, and the next plan gives it to the other one.
func (p *planner) grant(r *Request, from, to *pool) {
	addr := Set{single(r.addr)}
	isPinnedToIt := len(p.Usage.heldIn(addr, func(h *heldAddress) bool { return h.Pinned })) > 0
	switch {
	case p.granted[r.addr], from != nil && !p.yields(from, r):
		return
	case p.foreign.Contains(r.addr):
		p.LacksForeign = true
		return
	case p.Usage.Taken.Contains(r.addr) && !isPinnedToIt:
		return
	}
	isServed, id := to != nil && to.resizable && !p.isOnePoolTooMany(to), application.ID{Namespace: r.namespace}
	if isServed {
		id = to.key.Application
	}
	staysInNamespace := from != nil && from.key.Application.Namespace == r.namespace
	switch {
	case isServed && !p.canHoldAnother(to):
		return
	case isServed && from == nil:
		if !p.addRequested(to, r) {
			return
		}
	case staysInNamespace || p.makeRoom(id, 1) > 0:
		p.ofNamespace[r.namespace]++
		p.setAside++
	default:
		return
	}
	if p.granted[r.addr] = true; from != nil {
		p.setAddresses(from, from.has.Without(addr))
	}
}

// yields reports whether a pool gives an unused address up for the request of another application. A namespace
// takes nothing from another one, except that a restore may correct what it has just divided.
func (p *planner) yields(from *pool, r *Request) bool {
	if !from.resizable || p.Usage.Taken.Contains(r.addr) || from.requested.Contains(r.addr) {
		return false
	}
	isOfSameRestore := r.isFromEndpoint() && from.workload.Restored && p.isProvisional(from)
	return from.key.Application.Namespace == r.namespace || isOfSameRestore
}

// isProvisional reports whether the controller has chosen a pool's range so lately that a restore may be under way.
func (p *planner) isProvisional(pool *pool) bool {
	return pool.stored != nil && !application.IsImported(pool.stored) && p.Now.Sub(pool.stored.CreationTimestamp.Time) < RestoreGrace
}

// canHoldAnother reports whether a pool's size lets it have one more address that it cannot drop.
func (p *planner) canHoldAnother(pool *pool) bool {
	isFull := pool.workload.Request.Size.Fixed && p.lack(pool)+p.unused(pool).Count() <= 0
	most := p.Subnet.Spec.MaxIPsPerApplication
	isAtLimit := most != nil && p.ofApplication[pool.key.Application]-p.unused(pool).Count() >= *most
	return !isFull && !isAtLimit && len(pool.has) < maxRanges
}

// addRequested adds a requested address to a pool, if necessary in the place of an unused one. It returns false if
// a limit forbids that.
func (p *planner) addRequested(pool *pool, r *Request) bool {
	unused := p.unused(pool).Count()
	switch {
	case unused == pool.has.Count() && p.isProvisional(pool): // The pool begins again, around the requested address.
		p.shrink(pool, unused)
	case p.lack(pool) <= 0 && !pool.hasScaledAway(r), p.makeRoom(pool.key.Application, 1) <= 0:
		p.shrink(pool, 1)
	}
	if p.makeRoom(pool.key.Application, 1) <= 0 {
		return false
	}
	p.keep(pool, r)
	pool.requested, pool.scaledAway = Union(pool.requested), Union(pool.scaledAway)
	pool.needsSurvey = pool.needsSurvey || r.isFromEndpoint()
	p.setAddresses(pool, Union(pool.has, Set{single(r.addr)}))
	return true
}

// poolIndex finds the pools that a request concerns.
type poolIndex struct {
	// byOwner has the serving pools by their applications and members. The keys have no group, as endpoints have none.
	byOwner map[application.ID][]*pool
	byName  map[string]*pool
	// ranges has the stored addresses of all pools, in order.
	ranges []poolRange
}

type poolRange struct {
	netipx.IPRange
	pool *pool
}

func (p *planner) indexPools() *poolIndex {
	index := &poolIndex{byOwner: map[application.ID][]*pool{}, byName: map[string]*pool{}}
	addRanges := func(addrs Set, of *pool) {
		for _, r := range addrs {
			index.ranges = append(index.ranges, poolRange{r, of})
		}
	}
	addRanges(p.contested, &pool{}) // These addresses move only once they are in one pool.
	for _, pool := range p.pools {
		if addRanges(pool.had.Without(p.contested), pool); p.byKey[pool.key] != pool {
			continue
		}
		index.byName[pool.next.Name] = pool
		for _, id := range application.ServedBy(pool.next) {
			id.Group = ""
			index.byOwner[id] = append(index.byOwner[id], pool)
		}
	}
	slices.SortFunc(index.ranges, func(x, y poolRange) int { return x.From().Compare(y.From()) })
	return index
}

// containing returns the stored pool that has an address, or nil.
func (x *poolIndex) containing(addr netip.Addr) *pool {
	i, _ := slices.BinarySearchFunc(x.ranges, addr, func(r poolRange, a netip.Addr) int { return r.To().Compare(a) })
	if i < len(x.ranges) && x.ranges[i].Contains(addr) {
		return x.ranges[i].pool
	}
	return nil
}

// findTarget returns the pool of a request's application and interface, or nil.
func (x *poolIndex) findTarget(r *Request) *pool {
	owners := r.owners
	if r.isFromEndpoint() {
		for _, name := range application.OwnerNames(r.ownerKind, r.name) {
			owners = append(owners, application.ID{Kind: r.ownerKind, Namespace: r.namespace, Name: name})
		}
	}
	for _, id := range owners {
		id.Group = ""
		pools := x.byOwner[id]
		if i := slices.IndexFunc(pools, func(p *pool) bool { return p.isFor(r.ifname) }); i >= 0 {
			return pools[i]
		}
	}
	named := x.byName[r.pool] // An operator may give its pods any names.
	if named == nil || r.ownerKind == "StatefulSet" || named.key.Application.Kind != r.ownerKind || named.key.Application.Namespace != r.namespace {
		return nil
	}
	return named
}
