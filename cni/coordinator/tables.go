package coordinator

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
)

// A pod with several interfaces has a main table and one table for each interface. Packets from an
// interface's address use that interface's table. The user chooses which interface has the default route in
// the main table.

// planPerNICRouteTables plans a routing table for each interface, if the pod has several interfaces in the IP
// family. It returns the tables in which this interface's policy routes belong: the main table, the
// interface's own table, or both.
func (p *interfacePlanner) planPerNICRouteTables(f ipFamily) ([]int, error) {
	nics := p.nicsWithFamily(f)
	if !p.tunePodRoutes || len(nics) < 2 || p.ifName == p.firstNIC {
		return []int{unix.RT_TABLE_MAIN}, nil
	}
	owner, err := p.chooseDefaultRouteNIC(f, nics)
	if err != nil {
		return nil, err
	}
	own := p.assignRouteTable(p.nic)
	for _, nic := range nics {
		if nic == p.nic || nic == owner || nic.name == p.firstNIC || len(p.pod.defaultRoutesOf(unix.RT_TABLE_MAIN, nic.name, f)) > 0 || p.isUncoordinatedNICWithTable(nic) {
			p.planNICRouteTable(f, nic, p.assignRouteTable(nic))
			if owner != nil && nic != owner {
				p.plan.pod.staleRoutes = append(p.plan.pod.staleRoutes, p.pod.defaultRoutesOf(unix.RT_TABLE_MAIN, nic.name, f)...)
			}
		}
	}
	if owner != nil && len(p.pod.defaultRoutesOf(unix.RT_TABLE_MAIN, owner.name, f)) == 0 {
		for _, r := range p.findDefaultRoutes(f, owner) {
			r.table, r.protocol = unix.RT_TABLE_MAIN, coordinatorRouteProtocol
			p.plan.pod.routes = append(p.plan.pod.routes, r)
		}
	}
	if owner == p.nic {
		return []int{unix.RT_TABLE_MAIN, own}, nil
	}
	return []int{own}, nil
}

// isUncoordinatedNICWithTable reports whether an interface of a running pod has a routing table but no plan of its
// own, because its network does not use the coordinator.
func (p *interfacePlanner) isUncoordinatedNICWithTable(nic *link) bool {
	return p.running != nil && !slices.Contains(p.running.connectedNICs, nic.name) && p.routeTableFromSourceRules(nic) != 0
}

// checkDefaultRouteNIC returns an error if the pod's annotation or its network configuration assigns the
// default route to an interface that the pod will not have. The cluster-wide setting may name a missing
// interface, because it is meant for all pods. So may the network configuration, if the pod has only one
// interface.
func (p *interfacePlanner) checkDefaultRouteNIC() error {
	name := p.defaultRouteNIC
	switch {
	case name == "" || !p.tunePodRoutes || p.expectedInterfaces == nil || slices.Contains(p.expectedInterfaces, name) || p.pod.link(name) != nil:
		return nil
	case p.routeNICFromPod:
		return configError(fmt.Sprintf("the pod's annotation %s is %q, and the pod gets no such interface", defaultRouteAnnotation, name),
			"use one of "+strings.Join(p.expectedInterfaces, ", "))
	case !p.routeNICFromNetwork || len(p.expectedInterfaces) < 2:
		return nil
	}
	return configError(fmt.Sprintf("podDefaultRouteNic is %q, and the pod gets no such interface", name),
		fmt.Sprintf("use one of %s, in the network or in the pod's annotation %s", strings.Join(p.expectedInterfaces, ", "), defaultRouteAnnotation))
}

// chooseDefaultRouteNIC returns the interface that gets the main table's default route. It prefers
// defaultRouteNIC, then the interface that has the route now, then the interface being planned. It returns
// nil if none of them has a gateway.
//
// A pod gets its interfaces one by one, so defaultRouteNIC may not exist yet. The ADD of that interface then
// moves the route.
func (p *interfacePlanner) chooseDefaultRouteNIC(f ipFamily, nics []*link) (*link, error) {
	var owner *link
	for _, nic := range nics {
		switch {
		case nic.name == p.defaultRouteNIC && len(p.findDefaultRoutes(f, nic)) > 0:
			return nic, nil
		case nic == p.nic || len(p.pod.defaultRoutesOf(unix.RT_TABLE_MAIN, nic.name, f)) == 0:
		case owner == nil || nic.name == p.firstNIC:
			owner = nic
		}
	}
	// One gateway is enough: in an IP family without one, the default route stays where it is.
	hasGateway := func(f ipFamily) bool { return len(p.findDefaultRoutes(f, p.nic)) > 0 }
	if p.ifName == p.defaultRouteNIC && owner != nil && !hasGateway(ipv4) && !hasGateway(ipv6) {
		return nil, configError(fmt.Sprintf("%s cannot have the pod's default route: it has no router", p.ifName),
			"set the gateway of its pool, or choose another interface in podDefaultRouteNic or the pod's annotation "+defaultRouteAnnotation)
	}
	if owner == nil && hasGateway(f) {
		owner = p.nic
	}
	return owner, nil
}

// findDefaultRoutes returns the default routes of an interface. It looks in the main table, then in the
// interface's own table, then in the main plugin's result. The last two places matter after a partial ADD or
// a manual change.
func (p *interfacePlanner) findDefaultRoutes(f ipFamily, nic *link) []route {
	if routes := p.pod.defaultRoutesOf(unix.RT_TABLE_MAIN, nic.name, f); len(routes) > 0 {
		return routes
	}
	if own := p.routeTableFromSourceRules(nic); own != 0 {
		if routes := p.pod.defaultRoutesOf(own, nic.name, f); len(routes) > 0 {
			return routes
		}
	}
	if nic != p.nic {
		return nil
	}
	gateway := p.routeGateways[f]
	if !gateway.IsValid() && nic.name == p.defaultRouteNIC {
		gateway = p.addressGateways[f]
	}
	if !gateway.IsValid() {
		return nil
	}
	return []route{{destination: f.defaultPrefix(), gateway: gateway, dev: nic.name}}
}

// planNICRouteTable plans the table of one interface, with the routes of the interface
// and those through the node.
func (p *interfacePlanner) planNICRouteTable(f ipFamily, nic *link, table int) {
	routes := slices.Concat(p.findDefaultRoutes(f, nic), p.pod.routesOf(unix.RT_TABLE_MAIN, nic.name, f))
	if nic == p.nic {
		routes = append(routes, p.routesThroughNode(f, table)...)
	} else {
		planned := netnsSnapshot{routes: p.plan.pod.routes}
		routes = slices.Concat(routes, p.pod.routesOf(unix.RT_TABLE_MAIN, p.podDev, f), planned.routesOf(unix.RT_TABLE_MAIN, p.podDev, f))
	}
	for _, r := range routes {
		stale := r.dev == p.podDev && slices.Contains(p.plan.pod.staleRoutes, r)
		if r.destination.Addr().IsLinkLocalUnicast() || stale {
			// Link-local traffic names its interface, so it needs no route in this table. A stale route is
			// one that removeOnLinkRoutesViaNode has planned to remove.
			continue
		}
		if r.dev == p.podDev && r.protocol == coordinatorRouteProtocol {
			r.source = netip.Addr{} // The rule for this table already matches the source address.
		}
		r.table, r.protocol = table, coordinatorRouteProtocol
		if !slices.ContainsFunc(p.plan.pod.routes, r.wouldOverwrite) {
			p.plan.pod.routes = append(p.plan.pod.routes, r)
		}
	}
	for _, a := range nic.globalAddrsOf(f) {
		p.plan.pod.rules = append(p.plan.pod.rules, routingRule{family: f, priority: sourceRulePriority, from: hostPrefix(a.prefix.Addr()), table: table, protocol: coordinatorRouteProtocol})
	}
}

// wouldOverwrite reports whether adding r would overwrite other in the kernel.
func (r route) wouldOverwrite(other route) bool {
	metricsCollide := r.metric == other.metric || r.metric == 0 || other.metric == 0
	return r.table == other.table && r.destination == other.destination && metricsCollide
}

// routeTableFromSourceRules returns the routing table that the pod's existing rules select for packets from the
// addresses of nic. It returns 0 if there is no such rule.
func (p *interfacePlanner) routeTableFromSourceRules(nic *link) int {
	for _, addr := range nic.globalIPs() {
		if table := p.pod.tableForSource(addr); table != 0 {
			return table
		}
	}
	return 0
}

// tableForSource returns the table of the coordinator's rule for packets from an address, or 0.
func (s *netnsSnapshot) tableForSource(addr netip.Addr) int {
	for _, r := range s.rules {
		if r.priority == sourceRulePriority && !r.hasOtherSelectors && r.from == hostPrefix(addr) {
			return r.table
		}
	}
	return 0
}

// assignRouteTable returns the routing table of an interface, which both IP families share. It uses the table of
// an existing rule, or else picks a free table.
func (p *interfacePlanner) assignRouteTable(nic *link) int {
	table := cmp.Or(p.tableByNIC[nic.name], p.routeTableFromSourceRules(nic))
	switch {
	case table != 0:
	case nic.name == p.firstNIC && p.isOverlay:
		table = replyTable
	case nic.name == p.firstNIC:
		table = firstNICTable
	default:
		for table = secondaryNICTableBase; !p.isTableFree(table, nic); table++ {
		}
	}
	p.tableByNIC[nic.name] = table
	return table
}

// isTableFree reports whether a routing table is available for nic, because no other interface uses it.
// Routes through nic or through the node do not count, because an interrupted ADD may have left them.
func (p *interfacePlanner) isTableFree(table int, nic *link) bool {
	for _, given := range p.tableByNIC {
		if table == given {
			return false
		}
	}
	hasRule := slices.ContainsFunc(p.pod.rules, func(r routingRule) bool { return r.table == table })
	hasRoute := slices.ContainsFunc(p.pod.routes, func(r route) bool { return r.table == table && r.dev != nic.name && r.dev != p.podDev })
	return !hasRule && !hasRoute
}

func (p *interfacePlanner) planPolicyRoutes(f ipFamily, tables []int) error {
	for _, r := range slices.Concat(p.policyRoutes, p.clusterRoutes) {
		if familyOf(r.Gateway) != f {
			continue
		}
		if !isLinkLocalRouter(r.Gateway) && !slices.ContainsFunc(p.nic.globalAddrsOf(f), func(a interfaceAddress) bool { return a.prefix.Masked().Contains(r.Gateway) }) {
			if p.running != nil || slices.Contains(p.clusterRoutes, r) {
				continue // The route is meant for another interface.
			}
			var subnets []string
			for _, a := range p.nic.globalAddrsOf(f) {
				subnets = append(subnets, a.prefix.Masked().String())
			}
			return configError(fmt.Sprintf("policyRoutes has a route to %s through %s, and %s is not on %s", r.Destination, r.Gateway, r.Gateway, p.ifName),
				"use a router in a network of the interface: "+strings.Join(subnets, ", "))
		}
		for _, table := range tables {
			if err := p.planPolicyRoute(r, table); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *interfacePlanner) planPolicyRoute(r cni.PolicyRoute, table int) error {
	wanted := route{table: table, destination: r.Destination.Masked(), gateway: r.Gateway, dev: p.ifName, protocol: coordinatorRouteProtocol}
	for _, existing := range slices.Concat(p.pod.routes, p.plan.pod.routes) {
		leadsElsewhere := existing.dev != wanted.dev || existing.gateway != wanted.gateway
		if existing.table == table && existing.destination == wanted.destination && leadsElsewhere {
			if p.running != nil {
				return nil // The policy route waits until the conflicting route is gone.
			}
			if isLinkLocalRouter(r.Gateway) && existing.gateway == r.Gateway {
				return nil // Each link has such a router, and the table keeps that of the earlier interface.
			}
			router := "no router"
			if existing.gateway.IsValid() {
				router = existing.gateway.String()
			}
			return configError(fmt.Sprintf("policyRoutes has a route to %s through %s, and the pod already has one through %s on %s", r.Destination, r.Gateway, router, existing.dev),
				"remove one of the two: the other is from the pool, from hijackCIDR, or from another network of the pod")
		}
	}
	p.plan.pod.routes = append(p.plan.pod.routes, wanted)
	return nil
}

// isLinkLocalRouter reports whether a next hop is on every link that has IPv6.
func isLinkLocalRouter(hop netip.Addr) bool { return hop.Is6() && hop.IsLinkLocalUnicast() }
