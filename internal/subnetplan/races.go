package subnetplan

// repairRaces undoes the effects of the two races that the package comment describes.
func (p *planner) repairRaces(pool *pool) {
	assigned := p.Usage.assignedFrom[pool.stored.Name]
	// An address returns only when no other pool has it, because the webhook refuses a new overlap.
	returning := assigned.Without(p.inPools).Within(p.addrs)
	p.setAddresses(pool, Union(pool.has.Without(p.addressesOfRivals(pool).Without(assigned)), returning))
}

// addressesOfRivals returns the addresses that a pool has to leave to other pools: those that the pods of another
// pool have, and unused ones that an older pool has too. A pool that the plan leaves alone counts as older.
func (p *planner) addressesOfRivals(of *pool) (lost Set) {
	contested := of.had.Within(p.contested).Without(p.Usage.Taken)
	unexplained := of.had.Within(p.Usage.Taken).Without(p.Usage.assignedFrom[of.stored.Name])
	if len(contested)+len(unexplained.Within(p.Usage.assigned)) == 0 {
		return nil
	}
	isOlder := true
	for _, rival := range p.pools {
		if rival == of {
			isOlder = false
			continue
		}
		lost = append(lost, unexplained.Within(p.Usage.assignedFrom[rival.stored.Name])...)
		if isOlder || rival.next == nil {
			lost = append(lost, contested.Within(rival.had)...)
		}
	}
	return Union(lost)
}
