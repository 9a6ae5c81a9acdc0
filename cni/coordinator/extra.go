package coordinator

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
)

// A process in a pod may add an extra address to its interface and later move it to another pod, as
// keepalived does. Other hosts resolve such an address on the link, but the node cannot reach its own pods
// over the link. The node therefore gets a route to the address for as long as the pod has it, unless another
// host on the link uses the address.

// AnswerTime is how long Upkeep waits for another host to answer an ARP or NDP probe for an address. The
// kernel sends one probe a second.
const AnswerTime = 2 * time.Second

const (
	// neighbourProbeResultTTL is how long the result of an ARP or NDP probe for an address stays valid.
	neighbourProbeResultTTL = time.Minute
	// discardPort is the port of the discard service, which never replies (RFC 863).
	discardPort = 9
)

// Readdressed is an address that was added to an interface in a pod or, if Gone is set, removed from it.
type Readdressed struct {
	Addr netip.Addr
	Gone bool
}

// addressesAddedInsidePod returns the addresses that a process in the pod has added to the interface
// r.ifName. Only addresses in the subnets that the interface had at its CNI ADD count. Gateways and the
// node's addresses are omitted, because a pod must not attract their traffic.
func addressesAddedInsidePod(r *planInput, pod, node *netnsSnapshot) (added []netip.Addr) {
	nic := pod.link(r.ifName)
	if nic == nil {
		return nil // A process in the pod has removed the interface.
	}
	for _, addr := range nic.globalIPs() {
		inSubnet := slices.ContainsFunc(nic.addrs, func(own interfaceAddress) bool {
			return slices.Contains(r.running.addrs, own.prefix.Addr()) && own.prefix.Contains(addr)
		})
		if inSubnet && !slices.Contains(r.running.addrs, addr) && !pod.isGateway(addr) && !node.isGateway(addr) && !node.hasAddress(addr) {
			added = append(added, addr)
		}
	}
	return added
}

// filterUnusedOnLink returns the addresses that the node may route to a pod: the node does so already, or no
// other host has answered a recent ARP or NDP probe. It starts a probe for each address that needs one. It
// omits addresses outside the node's subnets, because the node reaches them through its router.
func (u *Upkeep) filterUnusedOnLink(addrs []netip.Addr, node *netnsSnapshot) (free []netip.Addr) {
	for _, addr := range addrs {
		link, sinceProbe := node.linkForSubnetOf(addr), time.Since(u.probedAt[addr])
		switch {
		case link == nil:
		case node.hasPodRouteFor(addr):
			free = append(free, addr)
		case sinceProbe < AnswerTime:
			u.probePending = true
		case sinceProbe < neighbourProbeResultTTL && slices.Contains(node.unresolved, addr):
			free = append(free, addr)
		case sinceProbe >= neighbourProbeResultTTL:
			u.startNeighbourProbe(addr, link.index)
		}
	}
	return free
}

// startNeighbourProbe makes the kernel resolve an address again: it deletes the neighbour entry, and sends a
// packet to the address.
func (u *Upkeep) startNeighbourProbe(addr netip.Addr, link int) {
	u.probedAt[addr], u.probePending = time.Now(), true
	_ = u.node.NeighDel(&netlink.Neigh{LinkIndex: link, IP: addr.AsSlice()}) // The entry may not exist.
	if conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, discardPort))); err == nil {
		_, _ = conn.Write(nil) // The state of the neighbour entry will show the result.
		_ = conn.Close()
	}
}

// linkForSubnetOf returns the node's interface whose subnet contains addr, or nil. It skips lo and the
// interfaces of container networks.
func (s *netnsSnapshot) linkForSubnetOf(addr netip.Addr) *link {
	return s.findLink(func(l *link) bool {
		return !l.isLoopbackOrContainerLink() && slices.ContainsFunc(l.addrs, func(a interfaceAddress) bool { return a.prefix.Contains(addr) })
	})
}

func (s *netnsSnapshot) hasPodRouteFor(addr netip.Addr) bool {
	return slices.ContainsFunc(s.routes, func(r route) bool { return r.isToPod() && r.destination.Addr() == addr })
}

// isGateway reports whether addr is the gateway of any route.
func (s *netnsSnapshot) isGateway(addr netip.Addr) bool {
	return slices.ContainsFunc(s.routes, func(r route) bool { return r.gateway == addr })
}

func (s *netnsSnapshot) hasAddress(addr netip.Addr) bool {
	return s.findLink(func(l *link) bool {
		return slices.ContainsFunc(l.addrs, func(a interfaceAddress) bool { return a.prefix.Addr() == addr })
	}) != nil
}

// routesToRemovedAddresses returns the node's routes to addresses that the pod no longer has. nodeDev is the
// node's interface that leads to the pod. Routes to the addresses in assigned, which the pod got from its CNI
// ADDs, are never returned.
func routesToRemovedAddresses(node, pod *netnsSnapshot, nodeDev string, assigned []netip.Addr) []route {
	return slices.DeleteFunc(node.podRoutes(), func(r route) bool {
		addr := r.destination.Addr()
		return r.dev != nodeDev || slices.Contains(assigned, addr) || pod.hasAddress(addr)
	})
}

// needsRouteUpdate reports whether the node's routes disagree with the address changes in its pods: a new
// address has no route, or a removed address still has one. Only a process in a pod can cause that, because
// an ADD creates the route to its own address, and that route disappears with the pod.
func (s *netnsSnapshot) needsRouteUpdate(addressChanges []Readdressed) bool {
	return slices.ContainsFunc(addressChanges, func(m Readdressed) bool {
		return s.linkForSubnetOf(m.Addr) != nil && m.Gone == s.hasPodRouteFor(m.Addr)
	})
}
