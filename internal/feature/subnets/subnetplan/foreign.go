package subnetplan

import (
	"fmt"
	"maps"
	"slices"

	"go4.org/netipx"
)

// readForeignAddresses finds the addresses that pods have from another IPAM. A tenant can write the annotation that
// lists them, so it counts only if the subnet is open to the tenant. No limit applies, because the annotation may be
// the only sign of a running pod. A namespace beyond its limit is reported instead.
func (p *planner) readForeignAddresses() {
	var all []netipx.IPRange
	byNamespace := map[string][]netipx.IPRange{}
	for i := range p.Usage.Foreign {
		e := &p.Usage.Foreign[i]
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
