package subnetplan

import (
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// dropUseless finds the addresses that do not count for a pool, and drops those of them that are unused.
func (p *planner) dropUseless(pool *pool) {
	ofOthers := p.Usage.heldIn(pool.has, func(h *heldAddress) bool { return !pool.isOwn(h) })
	pool.useless = Union(pool.has.Without(p.addrs), pool.has.Within(p.Usage.unusable), ofOthers)
	p.setAddresses(pool, pool.has.Without(pool.useless.Without(p.Usage.Taken)))
	if !pool.workload.Request.Size.Fixed {
		pool.useless = Union(pool.useless, pool.has.Within(p.Usage.stranded), p.Usage.heldIn(pool.has, isRetained))
	}
}

// lack returns how many more addresses a pool needs. The number is negative if it has too many.
func (p *planner) lack(pool *pool) int64 {
	usable := pool.has.Without(pool.useless)
	if !pool.workload.Request.Size.Fixed {
		usable = usable.Without(pool.scaledAway)
	}
	return pool.size - usable.Count()
}

// unused returns the addresses that a pool may drop.
func (p *planner) unused(pool *pool) Set {
	return pool.has.Without(p.Usage.Taken).Without(pool.requested)
}

// shrink drops up to n of a pool's highest unused addresses.
func (p *planner) shrink(pool *pool, n int64) {
	if n > 0 {
		p.setAddresses(pool, pool.has.Without(p.unused(pool).highest(n)))
	}
}

// resize gives a pool the addresses that it lacks, as far as the subnet and its limits allow. The pool shrinks here
// only for a limit, or for a size that a person has stated.
func (p *planner) resize(pool *pool) {
	if p.isOnePoolTooMany(pool) {
		if most, limit := p.poolLimit(); !pool.workload.Suspended {
			p.report(pool.workload, ReasonSubnetLimit, "namespace %s gets no further pool from SpiderSubnet %s, because %s is %d: delete applications, or ask an administrator to delete kept pools",
				pool.workload.Namespace, p.Name, limit, most)
		}
		return
	}
	hasNewSize := pool.stored != nil && pool.stored.Annotations[application.SizeAnnotation] != "" &&
		pool.stored.Annotations[application.SizeAnnotation] != pool.next.Annotations[application.SizeAnnotation]
	if pool.workload.Request.Size.Fixed || hasNewSize {
		p.shrink(pool, p.surplus(pool))
	}
	var missing int64
	if change := p.makeRoom(pool.key.Application, max(p.lack(pool), 0)); change > 0 {
		added := p.free.choose(change, pool.has)
		added = added[:min(len(added), max(maxRanges-len(pool.has), 0))]
		p.free, missing = p.free.Without(added), change-added.Count()
		p.setAddresses(pool, Union(pool.has, added))
	} else if change < 0 { // A limit also holds against requests.
		unused := p.unused(pool).Count()
		p.shrink(pool, -change)
		p.setAddresses(pool, pool.has.Without(pool.has.Without(p.Usage.Taken).highest(-change-unused)))
	}
	p.Missing += missing
	p.reportShortage(pool, missing > 0)
}

// isOnePoolTooMany reports whether a pool is new, and its namespace may have no further one.
func (p *planner) isOnePoolTooMany(pool *pool) bool {
	most, _ := p.poolLimit()
	return pool.stored == nil && len(pool.has) == 0 && p.poolsOfNamespace[pool.key.Application.Namespace] >= most
}

// poolLimit returns and names the limit for the pools of a namespace. A namespace has no more pools than it may have
// addresses, because empty pools cost every agent memory too.
func (p *planner) poolLimit() (most int64, name string) {
	if addresses := p.Subnet.Spec.MaxIPsPerNamespace; addresses != nil && *addresses < bounded.AutomaticPools {
		return *addresses, "its spec.maxIPsPerNamespace"
	}
	return bounded.AutomaticPools, "Holdfast's limit"
}
