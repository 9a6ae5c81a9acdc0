package subnetplan

import (
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// repairRaces undoes the effects of the two races that the package comment describes.
func (p *planner) repairRaces(pool *pool) {
	assigned := p.Usage.assignedFrom[pool.stored.Name]
	// An address returns only if no other pool has got it meanwhile.
	returning := assigned.Without(p.inPools).Within(p.addrs)
	p.setAddresses(pool, Union(pool.has.Without(p.addressesOfRivals(pool)), returning))
}

// keptFromDeletedPools returns a request for each kept address that is in no pool, because its pool is gone. The
// application's next pool has another name, and so would not get the address back.
func (p *planner) keptFromDeletedPools() (requests []Request) {
	for _, h := range p.Usage.holders {
		e := &h.endpoint.Record
		if h.Pinned && e.Sticky && h.Pool != "" && !p.names[h.Pool] && !p.inPools.Contains(h.Addr) && !cluster.AwaitsFirstPod(e) {
			requests = append(requests, Request{addr: h.Addr, namespace: e.Namespace, name: e.Pod, ifname: h.Holder.Interface, ownerKind: ownerKindOf(e)})
		}
	}
	return requests
}

// addressesOfRivals returns the addresses that a pool shares with other pools and has to leave to them: those that
// the other pool's pods have, and unused ones if the other pool is first by rank, or is one that the plan leaves
// alone. An imported pool gets all that it shares with the pool whose place it takes.
func (p *planner) addressesOfRivals(of *pool) (lost Set) {
	contested := of.had.Within(p.contested)
	if len(contested) == 0 {
		return nil
	}
	isBefore := true
	for _, rival := range p.pools {
		shared, isTwin := contested.Within(rival.had), rival.key == of.key && rival.next != nil
		switch {
		case rival == of:
			isBefore = false
		case len(shared) == 0, isTwin && application.Displaces(of.stored, rival.stored):
		case isTwin && application.Displaces(rival.stored, of.stored):
			lost = append(lost, shared...)
		default:
			lost = append(lost, shared.Within(p.Usage.assignedFrom[rival.stored.Name])...)
			lost = append(lost, p.Usage.heldIn(shared, func(h *heldAddress) bool { return rival.isOwn(h) && !of.isOwn(h) })...)
			if isBefore || rival.next == nil {
				lost = append(lost, shared.Without(p.Usage.Taken)...)
			}
		}
	}
	return Union(lost)
}
