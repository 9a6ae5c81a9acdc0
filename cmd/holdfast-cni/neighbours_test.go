package main

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// The tests of this file give pods their eth0 as the common network plugins do. Nodes filter strictly by
// reverse path, and pods inherit that.

const dualStackCluster = `,"serviceCIDR":["10.96.0.0/12","fd00:96::/112"],"overlayPodCIDR":["10.244.0.0/16","fd00:244::/56"]`

// podNetworkOf returns the subnets of the pods on the n-th node.
func podNetworkOf(n int) nets {
	return nets{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", n)), netip.MustParsePrefix(fmt.Sprintf("fd00:244:0:%d::/64", n))}
}

// firstNetwork connects a pod to its node, and gives it the n-th address of each subnet.
type firstNetwork func(t *testing.T, p *pod, subnets nets, n byte)

// plugVeth creates eth0 in a pod that filters strictly, with its peer on the node.
func (p *pod) plugVeth(t *testing.T, peer string) {
	t.Helper()
	p.Set(t, "1", "ipv4/conf/default/rp_filter", "ipv4/conf/all/rp_filter", "ipv4/conf/all/arp_ignore")
	p.node.Run(t, "ip", "link", "add", peer, "type", "veth", "peer", "name", "tmp")
	p.take(t, "tmp", "eth0")
}

// likeFlannel does the work of the plugin bridge with isDefaultGateway, to which flannel delegates.
func likeFlannel(t *testing.T, p *pod, subnets nets, n byte) {
	t.Helper()
	if !strings.Contains(p.node.Run(t, "ip", "-br", "link"), "cni0") {
		p.node.Run(t, "ip", "link", "add", "cni0", "address", "02:00:00:00:0c:01", "type", "bridge")
		p.node.Up(t, "cni0", subnets.at(1)...)
	}
	peer := fmt.Sprintf("veth%08x", n)
	p.plugVeth(t, peer)
	p.node.Run(t, "ip", "link", "set", peer, "master", "cni0")
	p.node.Up(t, peer)
	p.Up(t, "eth0", subnets.at(n)...)
	p.Run(t, "ip", "route", "add", "10.244.0.0/16", "via", subnets.at(1)[0].Addr().String())
	for _, gateway := range routers(subnets) {
		p.Run(t, "ip", "route", "add", "default", "via", gateway.String())
	}
}

// likeCalico gives the pod single addresses, and gateways that are no addresses of its subnets.
func likeCalico(t *testing.T, p *pod, subnets nets, n byte) {
	t.Helper()
	peer := fmt.Sprintf("cali%011x", n)
	p.plugVeth(t, peer)
	p.node.Run(t, "ip", "link", "set", peer, "address", "ee:ee:ee:ee:ee:ee")
	p.node.Set(t, "1", "ipv4/conf/"+peer+"/proxy_arp")
	p.node.Set(t, "0", "ipv4/neigh/"+peer+"/proxy_delay")
	p.node.Up(t, peer)
	p.Up(t, "eth0")
	for _, a := range subnets.at(n) {
		p.Up(t, "eth0", netip.PrefixFrom(a.Addr(), a.Addr().BitLen()))
		p.node.Run(t, "ip", "route", "add", a.Addr().String(), "dev", peer)
	}
	p.Run(t, "ip", "route", "add", "169.254.1.1", "dev", "eth0", "scope", "link")
	p.Run(t, "ip", "route", "add", "default", "via", "169.254.1.1", "dev", "eth0")
	p.Run(t, "ip", "route", "add", "default", "via", "fe80::ecee:eeff:feee:eeee", "dev", "eth0")
}

// likeKindnet does the work of the plugin ptp: the node's end has the gateway as a single address.
func likeKindnet(t *testing.T, p *pod, subnets nets, n byte) {
	t.Helper()
	plugPointToPoint(t, p, subnets.at(n), routers(subnets))
}

// likeHoldfast is ptp with a pool: the pod's subnet is the whole cluster's pod CIDR.
func likeHoldfast(t *testing.T, p *pod, subnets nets, n byte) {
	t.Helper()
	addrs := []netip.Prefix{netip.PrefixFrom(subnets.at(n)[0].Addr(), 16), netip.PrefixFrom(subnets.at(n)[1].Addr(), 56)}
	plugPointToPoint(t, p, addrs, routers(podNetworkOf(0)))
}

func plugPointToPoint(t *testing.T, p *pod, addrs []netip.Prefix, gateways []netip.Addr) {
	t.Helper()
	peer := "veth" + p.id[:8]
	p.plugVeth(t, peer)
	p.Up(t, "eth0", addrs...)
	for i, gateway := range gateways {
		p.node.Up(t, peer, netip.PrefixFrom(gateway, gateway.BitLen()))
		p.node.Run(t, "ip", "route", "add", addrs[i].Addr().String(), "dev", peer)
		p.Run(t, "ip", "route", "del", addrs[i].Masked().String())
		p.Run(t, "ip", "route", "add", gateway.String(), "dev", "eth0")
		p.Run(t, "ip", "route", "add", addrs[i].Masked().String(), "via", gateway.String())
		p.Run(t, "ip", "route", "add", "default", "via", gateway.String())
	}
}

// neighbourhood is two nodes with another network plugin. Their eth0 is on the nodes' network, and their eth1
// on the underlay. A router connects both networks.
type neighbourhood struct {
	nodes    [2]*machine
	nodeNets nets
	underlay nets
	plug     firstNetwork
}

// newNeighbourhood returns the two nodes. With onUnderlay, they have addresses on the underlay, too.
func newNeighbourhood(t *testing.T, plug firstNetwork, onUnderlay bool) *neighbourhood {
	t.Helper()
	h := &neighbourhood{nodeNets: lans()[1], underlay: lans()[0], plug: plug}
	nodeLAN, underlay := nettest.NewSwitch(t), nettest.NewSwitch(t)
	router, _ := nodeLAN.Host(t, h.nodeNets.at(1)...)
	underlay.Plug(t, router, "eth1")
	router.Up(t, "eth1", h.underlay.at(1)...)
	router.Set(t, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding")
	for i := range h.nodes {
		m := newMachine(t, nodeLAN, dualStackCluster, h.nodeNets.at(11+byte(i))...)
		underlay.Plug(t, m.Namespace, "eth1")
		m.Up(t, "eth1")
		if onUnderlay {
			m.Up(t, "eth1", h.underlay.at(11+byte(i))...)
		}
		for f, command := range []string{"iptables", "ip6tables"} {
			m.Run(t, "ip", "route", "add", "default", "via", routers(h.nodeNets)[f].String())
			m.Run(t, "ip", "route", "add", podNetworkOf(2 - i)[f].String(), "via", h.nodeNets.at(12 - byte(i))[f].Addr().String())
			// kube-proxy drops invalid packets, and the plugins masquerade what leaves the cluster.
			m.Run(t, command, "-A", "FORWARD", "-m", "conntrack", "--ctstate", "INVALID", "-j", "DROP")
			cluster := []string{"10.244.0.0/16", "fd00:244::/56"}[f]
			m.Run(t, command, "-t", "nat", "-A", "POSTROUTING", "-s", cluster, "!", "-d", cluster, "-o", "eth+", "-j", "MASQUERADE")
		}
		serve(t, m.Namespace, h.nodeNets.at(11+byte(i))...)
		h.nodes[i] = m
	}
	return h
}

// member is a pod with the addresses on which it serves.
type member struct {
	*pod
	name  string
	addrs []netip.Prefix
}

// start starts a pod on a node. The pod has the interfaces "eth0" (of the other plugin), "eth0+net1" or "underlay".
func (h *neighbourhood) start(t *testing.T, node int, interfaces string, n byte) member {
	t.Helper()
	m := member{pod: h.nodes[node].pod(t, fmt.Sprintf("%02x", n)), name: fmt.Sprintf("the pod with %s on node %d", interfaces, node)}
	name := "eth0"
	if interfaces != "underlay" {
		h.plug(t, m.pod, podNetworkOf(node+1), n)
		name, m.addrs = "net1", podNetworkOf(node+1).at(n)
	}
	if interfaces != "eth0" {
		m.attach(t, name, "eth1", nic{h.underlay.at(n), routers(h.underlay)})
		m.add(t, name, "")
		m.check(t, name, "")
		m.addrs = append(m.addrs, h.underlay.at(n)...)
	}
	serve(t, m.Namespace, m.addrs...)
	return m
}

func TestPodsAreReachedBesideEachNetworkPluginWithAStrictFilter(t *testing.T) {
	t.Parallel()
	for name, plug := range map[string]firstNetwork{"flannel": likeFlannel, "Calico": likeCalico, "kindnet": likeKindnet, "Holdfast": likeHoldfast} {
		for _, onUnderlay := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, nodes on the underlay: %t", name, onUnderlay), func(t *testing.T) {
				t.Parallel()
				h := newNeighbourhood(t, plug, onUnderlay)
				var pods []member
				for node := range h.nodes {
					for _, interfaces := range []string{"eth0", "eth0+net1", "underlay"} {
						pods = append(pods, h.start(t, node, interfaces, 101+byte(len(pods))))
					}
				}
				servicePort := uint16(81)
				for _, server := range pods[:3] {
					for _, a := range server.addrs {
						service := netip.AddrPortFrom(virtual(a), servicePort)
						servicePort++
						for i, node := range h.nodes {
							node.service(t, service, on(a.Addr()), false)
							reaches(t, fmt.Sprintf("node %d to %s", i, server.name), node.Namespace, netip.Addr{}, on(a.Addr()), netip.Addr{})
						}
						for _, client := range pods {
							if client.pod != server.pod {
								reaches(t, client.name+" to "+server.name, client.Namespace, netip.Addr{}, on(a.Addr()), netip.Addr{})
								reaches(t, client.name+" to a Service of "+a.String(), client.Namespace, netip.Addr{}, service, netip.Addr{})
							}
						}
					}
				}
				h.nodes[0].mustStay(t, pods[0].pod, pods[1].pod, pods[2].pod)
			})
		}
	}
}

func TestRunningPodBehindABridgeIsMended(t *testing.T) {
	t.Parallel()
	h := newNeighbourhood(t, likeFlannel, false)
	node, p := h.nodes[0], h.start(t, 0, "eth0+net1", 101)
	addr := h.underlay.at(101)[0].Addr()
	node.Run(t, "ip", "route", "replace", addr.String(), "dev", "veth00000065", "table", "500", "proto", "72")
	node.upkeep(t, p.pod)
	mustReach(t, "the node to net1", node.Namespace, on(addr))
}

// A route that outlived its pod would keep the node from the address when another node has it.
func TestRouteThroughABridgeEndsWithItsPod(t *testing.T) {
	t.Parallel()
	h := newNeighbourhood(t, likeFlannel, false)
	node := h.nodes[0]
	h.start(t, 0, "eth0", 100)
	before := state(t, node.Namespace)
	for n, deleted := range map[byte]bool{101: true, 102: false} {
		p := h.start(t, 0, "eth0+net1", n)
		if deleted {
			mustSucceed(t, p.run(t, "DEL", "net1", ""))
		} else {
			node.Run(t, "ip", "link", "del", fmt.Sprintf("veth%08x", n))
		}
		if left := node.Run(t, "ip", "route", "show", "table", "all", "proto", "72"); left != "" {
			t.Errorf("with a DEL: %t, the node keeps %s", deleted, left)
		}
		if deleted {
			node.Run(t, "ip", "link", "del", fmt.Sprintf("veth%08x", n))
		}
		mustSucceed(t, p.run(t, "DEL", "net1", "", "CNI_NETNS="))
		mustBe(t, node.Namespace, before)
	}
}

// The pod's packets come through the router to the node's eth0, and the node's route to the pod uses eth1.
func TestUnderlayPodReachesAnotherNodeThatIsOnTheUnderlayToo(t *testing.T) {
	t.Parallel()
	h := newNeighbourhood(t, likeFlannel, true)
	there := h.nodes[1]
	remote, local := h.start(t, 0, "underlay", 101), h.start(t, 1, "underlay", 102)
	before, main := state(t, there.Namespace), h.nodeNets.at(12)[0].Addr()
	u := there.upkeep(t, local.pod)
	u.changes <- nodenet.DesiredStateChange{Underlays: []nodenet.Underlay{{Subnet: lan4, Gateway: at(lan4, 1).Addr()}}}
	mustReach(t, "a pod to another node", remote.Namespace, on(main))
	reaches(t, "a pod to another node", remote.Namespace, netip.Addr{}, on(main), remote.addrs[0].Addr())
	reaches(t, "a pod to its node", local.Namespace, netip.Addr{}, on(main), local.addrs[0].Addr())
	for _, p := range []member{remote, local} {
		reaches(t, "the node to "+p.name, there.Namespace, netip.Addr{}, on(p.addrs[0].Addr()), netip.Addr{})
		reaches(t, "the node's main address to "+p.name, there.Namespace, main, on(p.addrs[0].Addr()), main)
	}
	with := state(t, there.Namespace)
	there.Run(t, "ip", "rule", "del", "pref", "1001")
	mustBecome(t, there.Namespace, with)
	if filter := there.Get(t, "ipv4/conf/all/rp_filter"); filter != "1" {
		t.Errorf("the node's rp_filter became %s", filter)
	}
	there.Set(t, "2", "ipv4/conf/all/rp_filter")
	mustBecome(t, there.Namespace, before)
}
