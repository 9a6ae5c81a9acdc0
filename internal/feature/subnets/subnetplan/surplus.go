package subnetplan

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// SurplusLifetime is how long a pool keeps addresses that its application does not need. Firewall rules name the
// pool's range, so it has to outlast nights and weekends with few replicas.
const SurplusLifetime = 7 * 24 * time.Hour

// surplus returns how many addresses a pool can drop without falling short.
func (p *planner) surplus(pool *pool) int64 {
	return max(min(-p.lack(pool), p.unused(pool).Count()), 0)
}

// takeSurplus drops up to n surplus addresses of the pools, those of the youngest application first.
func (p *planner) takeSurplus(pools []*pool, n int64) {
	for i := len(pools) - 1; i >= 0 && n > 0; i-- {
		if pool := pools[i]; pool.mayHaveSurplus {
			surplus := p.surplus(pool)
			pool.mayHaveSurplus = surplus > n
			p.shrink(pool, min(n, surplus))
			n -= surplus
		}
	}
}

// makeRoom drops the surplus that keeps an application from getting n more addresses within the subnet's limits. It
// returns how many the application may get. The number is negative if a limit was lowered.
func (p *planner) makeRoom(id application.ID, n int64) int64 {
	if most := p.Subnet.Spec.MaxIPsPerApplication; most != nil {
		p.takeSurplus(p.servedOfApplication[id], p.ofApplication[id]+n-*most)
		n = min(n, *most-p.ofApplication[id])
	}
	if most := p.Subnet.Spec.MaxIPsPerNamespace; most != nil {
		p.takeSurplus(p.servedOfNamespace[id.Namespace], p.ofNamespace[id.Namespace]+n-*most)
		n = min(n, *most-p.ofNamespace[id.Namespace])
	}
	return n
}

// relieveShortage drops as much surplus as the next plan needs for the applications that are short.
func (p *planner) relieveShortage() {
	if p.Missing == 0 {
		return
	}
	var staying []netipx.IPRange
	for _, pool := range p.pools {
		staying = append(staying, pool.has...)
	}
	p.takeSurplus(p.served, p.Missing-p.addrs.Without(Union(staying, p.Usage.Taken, p.Usage.unusable, p.foreign, p.requested)).Count())
}

// ageSurplus drops the addresses that a pool has not needed at any time of [SurplusLifetime]. The pool's annotation
// has the least surplus since a time, so that a new controller goes on counting.
func (p *planner) ageSurplus(pool *pool) {
	number, text, _ := strings.Cut(pool.next.Annotations[application.SurplusAnnotation], " since ")
	least, _ := strconv.ParseInt(number, 10, 64)
	since, err := time.Parse(time.RFC3339, text)
	least = min(least, -p.lack(pool))
	if err == nil && p.Now.Sub(since) >= SurplusLifetime {
		p.shrink(pool, least)
		least = 0
	}
	if err != nil || least <= 0 {
		least, since = -p.lack(pool), p.Now.Truncate(time.Second)
	}
	if delete(pool.next.Annotations, application.SurplusAnnotation); least > 0 && !pool.workload.Request.Size.Fixed {
		pool.next.Annotations[application.SurplusAnnotation] = fmt.Sprint(least, " since ", since.UTC().Format(time.RFC3339))
		p.RecheckNoLaterThan(since.Add(SurplusLifetime))
	}
}
