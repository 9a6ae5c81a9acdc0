package subnetplan

// repairRaces undoes the effects of the two races that the package comment describes.
func (p *planner) repairRaces(pool *pool) {
	assigned := p.Usage.assignedFrom[pool.stored.Name]
	// An address returns only if no other pool has got it meanwhile.
	returning := assigned.Without(p.inPools).Within(p.addrs)
	p.setAddresses(pool, Union(pool.has.Without(p.addressesOfRivals(pool).Without(assigned)), returning))
}

// addressesOfRivals returns the addresses that a pool shares with other pools and has to leave to them: those that
// the other pool's pods have, and unused ones if the other pool is older. A pool that the plan leaves alone counts
// as older.
func (p *planner) addressesOfRivals(of *pool) (lost Set) {
	contested := of.had.Within(p.contested)
	if len(contested) == 0 {
		return nil
	}
	isOlder := true
	for _, rival := range p.pools {
		if rival == of {
			isOlder = false
			continue
		}
		shared := contested.Within(rival.had)
		lost = append(lost, shared.Within(p.Usage.assignedFrom[rival.stored.Name])...)
		if isOlder || rival.next == nil {
			lost = append(lost, shared.Without(p.Usage.Taken)...)
		}
	}
	return Union(lost)
}
