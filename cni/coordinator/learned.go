package coordinator

import (
	"cmp"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// A pod's kernel learns IPv6 addresses and routes from routers, at any time, and forgets them again. So no plan of an
// interface depends on them. The kernel puts such routes only into the main table. In a pod with several interfaces,
// a reply would then leave through the wrong one, and a packet that has a table of its own would miss them. Each
// interface's table therefore gets copies, and each learned address a rule:
//
//	ip -6 rule   1100 from 2001:db8:7::8f3a lookup 1003 proto 73
//	ip -6 route  table main   default via fe80::1 dev net1 proto ra metric 1028
//	             table 1003   default via fe80::1 dev net1 proto 73 metric 2048

const (
	// learnedProtocol marks the routes and rules that [planLearned] adds and removes.
	learnedProtocol = 73
	// learnedTableBase plus its index is the table of an interface that has none for IPv6 from its ADD.
	learnedTableBase = 1000
	// learnedMetric is the metric of the first copy for a destination. Several routers may advertise one.
	learnedMetric = 2048
	// detourMetric precedes the kernel's metric for the route to an advertised prefix.
	detourMetric = 255
)

// withoutLearned returns a pod's snapshot without what its kernel has learned, and without what follows from that.
func (s *netnsSnapshot) withoutLearned() *netnsSnapshot {
	declared := *s
	declared.links = slices.Clone(s.links)
	for i, l := range s.links {
		declared.links[i].addrs = filter(l.addrs, func(a interfaceAddress) bool { return !a.expires })
	}
	declared.routes = filter(s.routes, func(r route) bool { return r.protocol != learnedProtocol && !s.isLearned(r) })
	declared.rules = filter(s.rules, func(r routingRule) bool { return r.protocol != learnedProtocol })
	return &declared
}

// isLearned reports whether a route is from an advertisement. That to an advertised prefix looks like the route to the
// subnet of an address.
func (s *netnsSnapshot) isLearned(r route) bool {
	nic := s.link(r.dev)
	if nic == nil || r.family() != ipv6 || r.table != unix.RT_TABLE_MAIN {
		return false
	}
	isOfAddress := func(a interfaceAddress) bool { return !a.expires && a.prefix.Masked() == r.destination }
	isToPrefix := r.protocol == unix.RTPROT_KERNEL && r.destination.Addr().IsGlobalUnicast() && !slices.ContainsFunc(nic.addrs, isOfAddress)
	return isToPrefix || r.protocol == unix.RTPROT_RA
}

// planLearned plans the copies and rules for the named interfaces of a pod, and the removal of those that are outdated.
// The names are in the order of the interfaces. toNode is the one that leads to the node, and chosen is the one that is
// to have the default route, if any.
func planLearned(pod *netnsSnapshot, names []string, toNode, chosen string) *namespacePlan {
	plan, declared := &namespacePlan{}, pod.withoutLearned()
	learned := filter(pod.routes, pod.isLearned)
	nics := filter(pod.links, func(l link) bool { return l.name != podVethName && len(l.globalAddrsOf(ipv6)) > 0 })
	hasLearned := len(learned) > 0 || slices.ContainsFunc(nics, func(l link) bool {
		return slices.ContainsFunc(l.addrs, func(a interfaceAddress) bool { return a.expires })
	})
	withoutSource := filter(learned, func(r route) bool { return len(pod.link(r.dev).globalAddrsOf(ipv6)) == 0 })
	for _, nic := range nics {
		if hasRival := len(nics) > 1 || len(withoutSource) > 0; hasLearned && hasRival && slices.Contains(names, nic.name) {
			plan.addLearnedOf(&nic, declared, learned, toNode)
		}
	}
	for _, r := range withoutSource {
		if slices.Contains(names, r.dev) && !r.isDefault() {
			plan.addDetour(r.destination, pod)
		}
	}
	plan.addLead(pod, names, chosen)
	plan.staleRoutes = filter(pod.routes, func(r route) bool { return r.protocol == learnedProtocol && !slices.Contains(plan.routes, r) })
	plan.staleRules = filter(pod.rules, func(r routingRule) bool { return r.protocol == learnedProtocol && !slices.Contains(plan.rules, r) })
	return plan
}

// addLearnedOf plans the table of one interface. A declared route takes precedence over a learned one to the same
// destination.
func (d *namespacePlan) addLearnedOf(nic *link, declared *netnsSnapshot, learned []route, toNode string) {
	var table int
	var withoutRule []netip.Prefix
	for _, a := range nic.globalAddrsOf(ipv6) {
		own := declared.tableForSource(a.prefix.Addr())
		if table = cmp.Or(table, own); own == 0 {
			withoutRule = append(withoutRule, hostPrefix(a.prefix.Addr()))
		}
	}
	present := filter(declared.routes, func(r route) bool { return r.table == table })
	var copies []route
	if table == 0 {
		table = learnedTableBase + nic.index
		present = filter(declared.routes, func(r route) bool {
			isOwn := r.dev == nic.name || r.dev == toNode && !r.isDefault() && len(declared.link(nic.name).globalAddrsOf(ipv6)) > 0
			return isOwn && r.table == unix.RT_TABLE_MAIN && r.family() == ipv6 && !r.destination.Addr().IsLinkLocalUnicast()
		})
		copies = slices.Clone(present)
	}
	copies = append(copies, filter(learned, func(r route) bool {
		return r.dev == nic.name && !slices.ContainsFunc(present, func(other route) bool { return other.destination == r.destination })
	})...)
	earlier := map[netip.Prefix]int{}
	for _, r := range copies {
		r.table, r.protocol, r.source, r.metric = table, learnedProtocol, netip.Addr{}, learnedMetric+earlier[r.destination]
		earlier[r.destination]++
		d.routes = append(d.routes, r)
	}
	for _, from := range withoutRule {
		d.rules = append(d.rules, routingRule{family: ipv6, priority: sourceRulePriority, from: from, table: table, protocol: learnedProtocol})
	}
}

// addDetour plans a route in the main table for a destination that was learned on an interface without an IPv6 address.
// The pod would send there from the address of another interface, so it takes the way that this one has.
func (d *namespacePlan) addDetour(to netip.Prefix, pod *netnsSnapshot) {
	ways := filter(pod.routes, func(r route) bool {
		nic, covers := pod.link(r.dev), r.destination.Bits() <= to.Bits() && r.destination.Contains(to.Addr())
		return covers && r.table == unix.RT_TABLE_MAIN && r.protocol != learnedProtocol && nic != nil && len(nic.globalAddrsOf(ipv6)) > 0
	})
	if len(ways) == 0 {
		return
	}
	best := slices.MinFunc(ways, func(a, b route) int { return cmp.Or(b.destination.Bits()-a.destination.Bits(), a.metric-b.metric) })
	detour := route{table: unix.RT_TABLE_MAIN, destination: to, gateway: best.gateway, dev: best.dev, metric: detourMetric, protocol: learnedProtocol}
	d.routes = union(d.routes, []route{detour})
}
