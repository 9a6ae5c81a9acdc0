package coordinator

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// In mode overlay, the node's end of the pod's first interface may be a port of a Linux bridge, as with
// flannel. The pod's packets then enter the node by the bridge, and a strict rp_filter drops them unless the
// route to their source uses the bridge too. A route through the bridge alone would outlive a pod that ends
// without a complete DEL, and would then hide the address's next pod from this node. So the route has two
// next hops, and either of them reaches the pod:
//
//	10.6.168.101 table 500 proto 72
//		nexthop dev veth1a2b3c4d
//		nexthop via 10.244.1.5 dev cni0 onlink
//
// The filter accepts the interface of any next hop, and the kernel deletes the whole route with the port.
// IPv6 has no rp_filter, so its routes use only the port.

// bridgeHop is the second next hop of the node's route to a pod behind a bridge.
type bridgeHop struct {
	dev string
	// gateway is the IPv4 address of the pod's first interface, or the zero Addr if that interface has none.
	gateway netip.Addr
}

// bridgeHopFor returns the next hop through the bridge, or the zero value if routes of the family need none.
func (p *interfacePlanner) bridgeHopFor(f ipFamily) bridgeHop {
	if p.bridge == nil || p.bridge.down || f != ipv4 {
		return bridgeHop{}
	}
	hop := bridgeHop{dev: p.bridge.name}
	if addrs := p.pod.link(p.podDev).globalAddrsOf(ipv4); len(addrs) > 0 {
		hop.gateway = addrs[0].prefix.Addr()
	}
	return hop
}

// addBridgeAddresses adds the bridge's IPv4 addresses to the node's addresses, because the node uses them as
// the source of packets that it sends through the bridge.
func (p *interfacePlanner) addBridgeAddresses() {
	if p.bridge == nil {
		return
	}
	for _, a := range p.bridge.globalAddrsOf(ipv4) {
		if addr := a.prefix.Addr(); !slices.Contains(p.nodeAddrs[ipv4], addr) {
			p.nodeAddrs[ipv4] = append(p.nodeAddrs[ipv4], addr)
		}
	}
}

// isNodeRouterOfFirstNIC reports whether the node routes for the pod's first interface, in mode overlay. That
// is not so on a bridge that only connects the pod to a LAN with a router of its own.
func (p *interfacePlanner) isNodeRouterOfFirstNIC() bool {
	if p.bridge == nil {
		return p.isOverlay
	}
	return slices.ContainsFunc(p.bridge.addrs, func(a interfaceAddress) bool { return p.pod.isGateway(a.prefix.Addr()) })
}

// addTo turns a netlink route through the port into a multipath route through the port and the bridge.
func (h bridgeHop) addTo(entry *netlink.Route, bridgeIndex int) {
	hop := &netlink.NexthopInfo{LinkIndex: bridgeIndex}
	if h.gateway.IsValid() {
		hop.Gw, hop.Flags = h.gateway.AsSlice(), unix.RTNH_F_ONLINK
	}
	entry.MultiPath = []*netlink.NexthopInfo{{LinkIndex: entry.LinkIndex}, hop}
	entry.LinkIndex, entry.Scope = 0, netlink.SCOPE_UNIVERSE
}
