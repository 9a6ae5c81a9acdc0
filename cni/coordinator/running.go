package coordinator

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
)

// When the node or the cluster's settings change, the interfaces of a running pod are planned again. The
// pod's links, their sysctls and its default routes stay as the ADDs left them, because connections depend on
// them and a process in the pod may have changed them.
//
// The node routes to a pod the addresses that its interfaces had at their ADDs. It also routes addresses from
// the same subnets that a process in the pod has added, if no other host uses them (extra.go).

type runningPodPlanInput struct {
	// addrs are the addresses that the interface had at its ADD.
	addrs []netip.Addr
	// addrsAddedInsidePod are the addresses that a process in the pod has added to the interface.
	addrsAddedInsidePod []netip.Addr
	// connectedNICs are the pod's interfaces that the coordinator has connected, in planning order.
	connectedNICs []string
	// cidrsUnknown is set while the cluster's pod and service CIDRs are unknown. The pod then keeps its
	// existing routes through the node.
	cidrsUnknown bool
}

// toPlanInput rebuilds the planning input of an earlier ADD. The parameter cluster holds the current
// cluster-wide settings. If it is nil, the settings that were saved with the ADD apply.
func (s *savedAddRequest) toPlanInput(f requestFile, cluster *cni.Coordination) (planInput, error) {
	conf, err := parseConfig(s.Config)
	if err == nil {
		err = conf.parsePrevResult("ADD")
	}
	if err != nil {
		return planInput{}, err
	}
	answer := s.Answer
	if cluster != nil {
		answer.HijackCIDR, answer.PodCIDR, answer.ServiceCIDR = cluster.HijackCIDR, cluster.PodCIDR, cluster.ServiceCIDR
		answer.PolicyRoutes, answer.HostRuleTable = cluster.PolicyRoutes, cluster.HostRuleTable
	}
	settings, err := conf.mergeSettings(&answer)
	if err != nil {
		return planInput{}, err
	}
	r, err := conf.newPlanInput(settings, f.containerID, f.ifName)
	r.running = &runningPodPlanInput{addrs: s.Addrs, cidrsUnknown: cluster == nil}
	return r, err
}

// replanRunningPod plans all interfaces of a running pod again, and returns the changes to make in the pod
// and on the node.
func replanRunningPod(requests []planInput, pod, node *netnsSnapshot) (podPlan, nodePlan *namespacePlan, err error) {
	podPlan, nodePlan = &namespacePlan{}, &namespacePlan{}
	// A process in the pod may have removed an interface.
	requests = slices.DeleteFunc(requests, func(r planInput) bool { return pod.link(r.ifName) == nil })
	if len(requests) == 0 {
		return podPlan, nodePlan, nil
	}
	declared := pod.withoutLearned()
	now, obsolete := declared.withAssignedAddressesOnly(requests), declared.coordinatorRoutes()
	var connected []string
	var assigned []netip.Addr
	for _, r := range requests {
		connected, assigned = append(connected, r.ifName), append(assigned, r.running.addrs...)
	}
	nodeDev := ""
	for _, r := range requests {
		r.pod, r.node, r.running.connectedNICs = now, node, connected
		p, err := newPlanner(r)
		if err != nil {
			return nil, nil, err
		}
		nodeDev = p.nodeDev
		obsolete = slices.DeleteFunc(obsolete, p.needsRoute)
		now.addPlannedRoutes(p.plan.pod.routes)
		podPlan.merge(&p.plan.pod)
		nodePlan.merge(&p.plan.node)
	}
	podPlan.routes = slices.DeleteFunc(now.routes, func(r route) bool { return slices.Contains(pod.routes, r) })
	podPlan.markFamilies = slices.DeleteFunc(podPlan.markFamilies, func(f ipFamily) bool {
		return slices.ContainsFunc(pod.rules, func(r routingRule) bool { return r.matches(markedReplyRoutingRule(f, r.table)) })
	})
	podPlan.planRouteAndNeighbourRemoval(obsolete, pod.neighbours)
	nodePlan.planRouteAndNeighbourRemoval(slices.DeleteFunc(node.podRoutes(), func(existing route) bool {
		return !slices.ContainsFunc(nodePlan.routes, func(r route) bool {
			return r.destination == existing.destination && r.dev == existing.dev && r.table != existing.table
		})
	}), nil)
	nodePlan.planRouteAndNeighbourRemoval(routesToRemovedAddresses(node, pod, nodeDev, assigned), node.neighbours)
	return podPlan, nodePlan, nil
}

// withAssignedAddressesOnly returns a copy of a pod's network snapshot in which each interface named in
// requests has only the addresses that it had at its ADD.
func (s *netnsSnapshot) withAssignedAddressesOnly(requests []planInput) *netnsSnapshot {
	now := &netnsSnapshot{links: slices.Clone(s.links), routes: slices.Clone(s.routes), rules: s.rules, neighbours: s.neighbours}
	for _, r := range requests {
		if nic := now.link(r.ifName); nic != nil {
			nic.addrs = filter(nic.addrs, func(a interfaceAddress) bool { return slices.Contains(r.running.addrs, a.prefix.Addr()) })
		}
	}
	return now
}

// coordinatorRoutes returns the routes that the coordinator has added in a pod: routes to the node, routes
// through the node, and policy routes. It omits default routes. It also omits routes that the coordinator has
// only copied from the main table, where another program had added them.
func (s *netnsSnapshot) coordinatorRoutes() []route {
	return slices.DeleteFunc(slices.Clone(s.routes), func(r route) bool {
		return r.protocol != coordinatorRouteProtocol || r.isDefault() || slices.ContainsFunc(s.routes, func(original route) bool {
			return original.table == unix.RT_TABLE_MAIN && original.protocol != coordinatorRouteProtocol &&
				original.destination == r.destination && original.dev == r.dev
		})
	})
}

// needsRoute reports whether the plan of this interface still needs an existing route of the pod. If the node
// has no address of an IP family, all routes of that family are kept, because the address may be back soon.
func (p *interfacePlanner) needsRoute(r route) bool {
	hosts := p.nodeAddrs[r.family()]
	switch {
	case !r.gateway.IsValid():
		return r.dev != p.podDev || !r.destination.IsSingleIP() || len(hosts) == 0 || slices.Contains(hosts, r.destination.Addr())
	case p.running.cidrsUnknown || !slices.Contains(append(p.running.connectedNICs, p.podDev), r.dev):
		return true
	case r.dev == p.podDev:
		networks := slices.Concat(p.hijackCIDRs, p.detectedPodCIDRs, p.subnetsOfFirstNICBehindNode())
		return len(hosts) == 0 || slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Masked() == r.destination })
	}
	return r.dev == p.ifName && slices.ContainsFunc(slices.Concat(p.policyRoutes, p.clusterRoutes), func(c cni.PolicyRoute) bool {
		return c.Destination.Masked() == r.destination && c.Gateway == r.gateway
	})
}

// isRoutedToOtherPod reports whether the node routes a running pod's address to a newer pod, which happens
// after a failed DEL.
func (p *interfacePlanner) isRoutedToOtherPod(addr netip.Addr) bool {
	return p.running != nil && slices.ContainsFunc(p.node.routes, func(r route) bool {
		return r.isToPod() && r.destination == hostPrefix(addr) && r.dev != p.nodeDev
	})
}

// addPlannedRoutes adds routes to the snapshot, replacing the routes of earlier plans. It
// skips a route if another program has a route to the same destination in the same table. It also leaves the
// main table's default route unchanged.
func (s *netnsSnapshot) addPlannedRoutes(planned []route) {
	for _, r := range planned {
		isMainDefault := r.table == unix.RT_TABLE_MAIN && r.isDefault()
		if isMainDefault || slices.ContainsFunc(s.routes, func(existing route) bool {
			foreignWins := existing.protocol != coordinatorRouteProtocol && existing.table == r.table && existing.destination == r.destination
			return r.matches(existing) || foreignWins
		}) {
			continue
		}
		s.routes = append(slices.DeleteFunc(s.routes, r.wouldOverwrite), r)
	}
}

// merge adds the plan of another interface of the same pod to d. The plans are merged because a pod's routes
// depend on all its interfaces.
func (d *namespacePlan) merge(other *namespacePlan) {
	d.neighbours = union(d.neighbours, other.neighbours)
	d.routes = union(d.routes, other.routes)
	d.rules = union(d.rules, other.rules)
	d.markFamilies = union(d.markFamilies, other.markFamilies)
	d.staleNeighbours = union(d.staleNeighbours, other.staleNeighbours)
}

func union[T comparable](a, b []T) []T {
	return append(a, filter(b, func(x T) bool { return !slices.Contains(a, x) })...)
}

// planRouteAndNeighbourRemoval plans the removal of routes, and of the permanent neighbour entries for their
// destinations.
func (d *namespacePlan) planRouteAndNeighbourRemoval(routes []route, neighbours []neighbour) {
	d.staleRoutes = append(d.staleRoutes, routes...)
	for _, n := range neighbours {
		if n.permanent && slices.ContainsFunc(routes, func(r route) bool { return r.dev == n.dev && r.destination == hostPrefix(n.addr) }) {
			d.staleNeighbours = append(d.staleNeighbours, n)
		}
	}
}

// currentCIDRsIfClusterUnknown returns the networks that a running pod currently reaches through its node, so
// that the pod keeps these routes while the cluster's CIDRs are unknown.
func (p *interfacePlanner) currentCIDRsIfClusterUnknown(f ipFamily) (networks []netip.Prefix) {
	if p.running == nil || !p.running.cidrsUnknown {
		return nil
	}
	for _, r := range p.pod.routesOf(unix.RT_TABLE_MAIN, p.podDev, f) {
		if r.protocol == coordinatorRouteProtocol && r.gateway.IsValid() {
			networks = append(networks, r.destination)
		}
	}
	return networks
}
