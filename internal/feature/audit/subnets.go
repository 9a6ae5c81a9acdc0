package audit

import "github.com/holdfast-ipam/holdfast/internal/kube/application"

func checkSubnetsAreValidAndApart(v *indexedSnapshot, report reportViolationFunc) {
	for parties, text := range v.Subnets.Conflicts() {
		if parties.Pool == "" {
			report("%s", text)
		}
	}
}

func checkPoolsAreInTheirSubnets(v *indexedSnapshot, report reportViolationFunc) {
	for parties, text := range v.Subnets.Conflicts() {
		if parties.Pool != "" {
			report("%s", text)
		}
	}
}

func checkAutomaticPoolsAreServed(v *indexedSnapshot, report reportViolationFunc) {
	for name, pool := range v.Subnets.Pools {
		if !application.IsAutomatic(pool) {
			continue
		}
		if text, isFault := v.Subnets.ExplainOrphan(pool); isFault {
			report("pool %s of %s: %s", name, application.KeyOfPool(pool).Application, text)
		}
	}
}

func checkApplicationsHaveAddresses(v *indexedSnapshot, report reportViolationFunc) {
	for id, w := range v.Subnets.Workloads {
		if w.Err != nil && w.DeletionTimestamp == nil && !w.Finished {
			report("%s: its pod template has an invalid %v", id, w.Err)
		}
	}
	for _, subnet := range v.Subnets.SubnetNames() {
		for _, s := range v.Subnets.ShortagesIn(subnet) {
			report("%s: %s", s.Application, s.Reason)
		}
	}
}

// checkAddressesAreInTheirAutomaticPools finds pods that a firewall rule for their application's pool would miss.
func checkAddressesAreInTheirAutomaticPools(v *indexedSnapshot, report reportViolationFunc) {
	for name, addresses := range v.listed {
		for _, a := range addresses {
			addr, pool := a.Prefix.Addr(), v.Subnets.Pools[a.Pool]
			_, isLeased := v.BlockOf(addr).LesseeOf(addr)
			_, isPinned := v.pins[addr]
			isTaken := isLeased || isPinned // An endpoint may outlast its lease.
			if isTaken && pool != nil && application.IsAutomatic(pool) && !pool.Spec.Has(addr) {
				report("%s has %s, which is no longer in its automatic pool %s", name, addr, pool.Name)
			}
		}
	}
}
