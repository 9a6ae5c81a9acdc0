package coordinator

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
)

// This file handles legacy pods, which were started by a release whose ADDs did not save their requests. Most
// of a request can be inferred from the pod's and the node's namespace, and the agent's records supply the
// remainder. The file stays for one release. Delete it then, along with Sandboxes and the deprecated fields
// of [Records], and with the Pods of package nodenet.

// Sandbox holds the addresses that the agent has assigned to a sandbox.
type Sandbox struct {
	// Container is the sandbox's ID. Netns is the name of its network namespace, or empty.
	Container, Netns string
	Addrs            []netip.Addr
}

// clusterSettings returns the coordinator's cluster-wide settings: r.Cluster or, if that is nil, settings
// built from the deprecated fields of r. It returns nil if the settings are unknown.
func (r *Records) clusterSettings() *cni.Coordination {
	if r.Cluster != nil || r.Services == nil {
		return r.Cluster
	}
	return &cni.Coordination{HostRuleTable: new(int64(cmp.Or(r.HostTable, defaultHostRouteTable))), ServiceCIDR: r.Services, PodCIDR: r.Pods}
}

// podWithoutSavedRequests is a running pod that an earlier release started, so that its CNI ADD requests were
// not saved in files.
type podWithoutSavedRequests struct {
	pod, node *netnsSnapshot
	// podEnd and nodeEnd are the ends of the veth pair between pod and node. In mode underlay, the
	// coordinator has created the pair. In mode overlay, the pair is the pod's first interface and its peer.
	podEnd, nodeEnd *link
	// routedAddrs are the addresses that the node routes to the pod, or did before it lost its routes.
	// assignedAddrs are the addresses that the agent has assigned to the pod.
	routedAddrs, assignedAddrs []netip.Addr
}

// inferLegacyAddRequests reconstructs the CNI ADD requests of a pod for which none were saved. It returns nil
// if the coordinator has not connected the pod with the node. nsid is the node's ID for the pod's network
// namespace. previousRoutes are the node's routes to pods as of the last reconcile pass.
func (r *Records) inferLegacyAddRequests(netns string, nsid int, pod, node *netnsSnapshot, previousRoutes []route) (requests []planInput) {
	e := podWithoutSavedRequests{pod: pod, node: node}
	if !e.findVethPair(nsid) {
		return nil
	}
	s := &interfaceSettings{mode: modeUnderlay, firstNIC: defaultFirstNICName, hostTable: defaultHostRouteTable, rpFilter: -1, vethMTU: defaultVethMTU,
		tunePodRoutes: slices.ContainsFunc(pod.rules, func(r routingRule) bool {
			return r.protocol == coordinatorRouteProtocol && r.priority == sourceRulePriority
		})}
	if e.podEnd.name != podVethName {
		s.mode, s.firstNIC = modeOverlay, e.podEnd.name
	}
	known := r.clusterSettings()
	if known != nil && known.HostRuleTable != nil {
		s.hostTable = int(*known.HostRuleTable)
	}
	for _, route := range slices.Concat(previousRoutes, node.podRoutes()) {
		if route.dev == e.nodeEnd.name {
			e.routedAddrs, s.hostTable = append(e.routedAddrs, route.destination.Addr()), route.table
		}
	}
	for _, sandbox := range r.Sandboxes {
		matchesByVeth := sandbox.Netns == "" && hostVethName(sandbox.Container) == e.nodeEnd.name
		if sandbox.Netns == netns || matchesByVeth {
			e.assignedAddrs = append(e.assignedAddrs, sandbox.Addrs...)
		}
	}
	_, container, _ := strings.Cut(strings.TrimPrefix(e.nodeEnd.alias, vethAliasPrefix), " ")
	late := e.addClusterCIDRs(s, known)
	for i := range pod.links {
		addrs := slices.DeleteFunc(e.addressesConnectedToNode(&pod.links[i]), func(a netip.Addr) bool { return slices.Contains(late, familyOf(a)) })
		if len(addrs) > 0 {
			requests = append(requests, planInput{
				interfaceSettings: s, containerID: container, ifName: pod.links[i].name,
				running: &runningPodPlanInput{addrs: addrs, cidrsUnknown: true},
			})
		}
	}
	return requests
}

// findVethPair looks for the veth pair that leads into the network namespace with the ID nsid. It sets podEnd
// and nodeEnd, and reports whether it found the pair. A pod of another network plugin has no such pair. A
// pair whose node end is down is skipped, because it can have no routes.
func (e *podWithoutSavedRequests) findVethPair(nsid int) bool {
	for i := range e.node.links {
		e.nodeEnd = &e.node.links[i]
		if e.nodeEnd.kind != "veth" || e.nodeEnd.peerNetnsID != nsid || e.nodeEnd.down {
			continue
		}
		e.podEnd = e.pod.linkByIndex(e.nodeEnd.peerIndex)
		if e.podEnd == nil || e.podEnd.kind != "veth" {
			continue
		}
		if strings.HasPrefix(e.nodeEnd.alias, vethAliasPrefix) || e.hasRouteToNode(ipv4) || e.hasRouteToNode(ipv6) {
			return true
		}
	}
	return false
}

func (e *podWithoutSavedRequests) hasRouteToNode(f ipFamily) bool {
	return slices.ContainsFunc(e.pod.routesOf(unix.RT_TABLE_MAIN, e.podEnd.name, f), func(r route) bool {
		return r.protocol == coordinatorRouteProtocol && r.destination.IsSingleIP() && !r.gateway.IsValid()
	})
}

// hasRouteThroughNode reports whether the coordinator has routed any network of the pod through its node.
func (e *podWithoutSavedRequests) hasRouteThroughNode(f ipFamily) bool {
	return slices.ContainsFunc(e.pod.routesOf(unix.RT_TABLE_MAIN, e.podEnd.name, f), func(r route) bool {
		return r.protocol == coordinatorRouteProtocol && r.gateway.IsValid() && !r.isDefault()
	})
}

// addClusterCIDRs adds the cluster's CIDRs to s, for each IP family in which the pod has no routes to them: the
// node had no address, or there was no SpiderCoordinator, when the pod started. If cluster is nil, the CIDRs are
// not known yet. The function then returns the IP families in which the pod has no route to its node either,
// and the caller must repair them later.
func (e *podWithoutSavedRequests) addClusterCIDRs(s *interfaceSettings, cluster *cni.Coordination) (postponed []ipFamily) {
	for _, f := range ipFamilies() {
		switch other := func(n netip.Prefix) bool { return familyOf(n.Addr()) != f }; {
		case e.hasRouteToNode(f) && e.hasRouteThroughNode(f):
		case e.hasRouteToNode(f) && cluster == nil:
		case cluster == nil:
			postponed = append(postponed, f)
		default:
			s.hijackCIDRs = append(s.hijackCIDRs, slices.DeleteFunc(slices.Concat(cluster.HijackCIDR, cluster.ServiceCIDR), other)...)
			s.detectedPodCIDRs = append(s.detectedPodCIDRs, slices.DeleteFunc(slices.Clone(cluster.PodCIDR), other)...)
		}
	}
	return postponed
}

// addressesConnectedToNode returns the addresses of nic if the coordinator has connected nic with the node,
// and nil otherwise. An interface counts as connected if the node routes one of its addresses to the pod. The
// node may have lost all those routes. So the interface also counts if the agent has assigned one of its
// addresses, and a rule or route of the coordinator in the pod has that address as its source.
func (e *podWithoutSavedRequests) addressesConnectedToNode(nic *link) (addrs []netip.Addr) {
	connected := false
	for _, addr := range nic.globalIPs() {
		routed := slices.Contains(e.routedAddrs, addr) || slices.Contains(e.node.neighbours, neighbour{e.nodeEnd.name, addr, e.podEnd.mac, true})
		assigned := slices.Contains(e.assignedAddrs, addr)
		if routed || assigned {
			addrs = append(addrs, addr)
		}
		if routed || (assigned && e.routingUsesSourceAddr(addr)) {
			connected = true
		}
	}
	if !connected || nic == e.podEnd {
		return nil
	}
	return addrs
}

// routingUsesSourceAddr reports whether addr is the source in one of the coordinator's rules in the pod, or
// in one of its routes to the node.
func (e *podWithoutSavedRequests) routingUsesSourceAddr(addr netip.Addr) bool {
	return slices.ContainsFunc(e.pod.rules, func(r routingRule) bool { return r.protocol == coordinatorRouteProtocol && r.from == hostPrefix(addr) }) ||
		slices.ContainsFunc(e.pod.routes, func(r route) bool {
			return r.protocol == coordinatorRouteProtocol && r.dev == e.podEnd.name && r.source == addr
		})
}
