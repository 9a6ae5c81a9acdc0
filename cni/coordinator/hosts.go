package coordinator

import (
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// nodeAddressesPodNeeds returns the node's addresses to which a pod needs routes, by IP family. First come the
// source addresses that the node's main table selects for connections to the pod. Next come the addresses of
// the node's own interfaces and of the pod's veth peer nodeDev, whose addresses the kernel prefers. Last come
// addresses in the pod's subnets that are on lo or on an interface of a container network. A load balancer
// announces these on the link, but the pod cannot reach its own node over the link.
func nodeAddressesPodNeeds(node *netnsSnapshot, nodeDev string, pod []interfaceAddress) map[ipFamily][]netip.Addr {
	hosts := make(map[ipFamily][]netip.Addr)
	add := func(addr netip.Addr) {
		if f := familyOf(addr); addr.IsValid() && !slices.Contains(hosts[f], addr) {
			hosts[f] = append(hosts[f], addr)
		}
	}
	for _, a := range pod {
		add(sourceAddressFor(node, nodeDev, a.prefix.Addr()))
	}
	for _, announced := range []bool{false, true} {
		for _, l := range node.links {
			if (l.name != nodeDev && l.isLoopbackOrContainerLink()) != announced {
				continue
			}
			for _, a := range l.globalAddrs() {
				if !announced || slices.ContainsFunc(pod, func(own interfaceAddress) bool { return own.prefix.Contains(a.prefix.Addr()) }) {
					add(a.prefix.Addr())
				}
			}
		}
	}
	return hosts
}

// isLoopbackOrContainerLink reports whether an interface of the node is lo, or a bridge or veth end of another
// container network. Pods normally do not use the addresses of these.
func (l *link) isLoopbackOrContainerLink() bool {
	prefixes := []string{"docker", "cbr", "dummy", "virbr", "lxcbr", "veth", "cali", "flannel", "kube-ipvs", "cni", "vx-submariner", "cilium", "eni", "azv", "gke"}
	return l.name == "lo" || slices.ContainsFunc(prefixes, func(begin string) bool { return strings.HasPrefix(l.name, begin) })
}

// sourceAddressFor returns the source address that the node's main routing table selects for connections to a
// pod's address, or the zero Addr. The function searches the table itself, because a route lookup in the
// kernel would find the coordinator's route to the pod instead.
func sourceAddressFor(node *netnsSnapshot, nodeDev string, to netip.Addr) netip.Addr {
	var best *route
	for i := range node.routes {
		r := &node.routes[i]
		if r.table != unix.RT_TABLE_MAIN || r.dev == nodeDev || !r.destination.Contains(to) {
			continue
		}
		if best == nil || r.isPreferredTo(*best) {
			best = r
		}
	}
	if best == nil {
		return netip.Addr{}
	}
	if best.source.IsValid() {
		return best.source
	}
	if l := node.link(best.dev); l != nil {
		if addrs := l.globalAddrsOf(familyOf(to)); len(addrs) > 0 {
			return addrs[0].prefix.Addr()
		}
	}
	return netip.Addr{}
}

// isPreferredTo reports whether r has a longer prefix than other, or the same length and a lower metric.
func (r route) isPreferredTo(other route) bool {
	if r.destination.Bits() != other.destination.Bits() {
		return r.destination.Bits() > other.destination.Bits()
	}
	return r.metric < other.metric
}
