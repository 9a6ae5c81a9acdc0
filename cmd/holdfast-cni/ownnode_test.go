package main

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// The sidecar of a service mesh gets the connections of its pod by such a rule. The kubelet's probes come from the
// pod's own node.
func TestRedirectedPortIsReachedFromThePodsNode(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	here, there := newMachine(t, lan, services, nets{lan4}.at(11)...), newMachine(t, lan, services, nets{lan4}.at(12)...)
	p := here.pod(t, "m1")
	p.underlay(t, nets{lan4}, 101)
	p.add(t, "eth0", "")
	p.check(t, "eth0", "")
	serve(t, p.Namespace, netip.MustParsePrefix("0.0.0.0/0"))
	p.Run(t, "iptables", "-t", "nat", "-A", "PREROUTING", "-p", "tcp", "--dport", "81", "-j", "REDIRECT", "--to-ports", fmt.Sprint(port))
	sidecar := netip.AddrPortFrom(at(lan4, 101).Addr(), 81)
	reachesBy(t, "another node", there.Namespace, netip.Addr{}, sidecar, at(lan4, 12).Addr(), "tcp")
	reachesBy(t, "the pod's node", here.Namespace, netip.Addr{}, sidecar, at(lan4, 11).Addr(), "tcp")
}

// A node announces the address of a load balancer on the link, where its own pods do not hear it.
func TestPodReachesTheAddressThatItsNodeAnnounces(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		for _, dev := range []string{"lo", "kube-ipvs0"} {
			lan := nettest.NewSwitch(t)
			here := newMachine(t, lan, services, networks.at(11)...)
			if dev != "lo" {
				here.Run(t, "ip", "link", "add", dev, "type", "bridge")
				here.Run(t, "ip", "link", "set", dev, "up")
			}
			p := here.pod(t, "n1")
			p.underlay(t, networks, 101)
			here.upkeep(t, p)
			p.add(t, "eth0", "")
			for _, network := range networks {
				addr := at(network, 200).Addr()
				here.Run(t, "ip", "addr", "add", fmt.Sprintf("%s/%d", addr, addr.BitLen()), "dev", dev, "nodad")
				serve(t, here.Namespace, netip.PrefixFrom(addr, addr.BitLen()))
				mustReach(t, "a running pod to an address on "+dev, p.Namespace, on(addr))
			}
		}
	})
}

// keepalived gives an address to the pod that is the master, and moves it to another one.
func TestNodeFollowsTheAddressThatPodsPassOn(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		lan := nettest.NewSwitch(t)
		here, there := newMachine(t, lan, services, networks.at(11)...), newMachine(t, lan, services, networks.at(12)...)
		first, second, far := here.pod(t, "o1"), here.pod(t, "o2"), there.pod(t, "o3")
		here.upkeep(t, first, second)
		there.upkeep(t, far)
		for n, p := range map[byte]*pod{101: first, 102: second, 103: far} {
			p.underlay(t, networks, n)
			p.add(t, "eth0", "")
			serve(t, p.Namespace, netip.MustParsePrefix("::/0"))
		}
		before := state(t, here.Namespace)
		for _, network := range networks {
			addr := at(network, 200).Addr()
			own := fmt.Sprintf("%s/%d", addr, addr.BitLen())
			for _, master := range []*pod{first, second, far} {
				master.Run(t, "ip", "addr", "add", own, "dev", "eth0", "nodad")
				there.Run(t, "ip", "neigh", "flush", "to", own) // keepalived announces the address
				mustReach(t, "a node to the address of pod "+master.id, here.Namespace, on(addr))
				mustReach(t, "another node to the address of pod "+master.id, there.Namespace, on(addr))
				master.Run(t, "ip", "addr", "del", own, "dev", "eth0")
			}
		}
		mustBecome(t, here.Namespace, before)
	})
}

// Two instances of keepalived are both the master until they hear each other.
func TestAddressOfTwoPodsIsRoutedToOneAtATime(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		here := newMachine(t, nettest.NewSwitch(t), services, networks.at(11)...)
		pods := []*pod{here.pod(t, "r1"), here.pod(t, "r2")}
		for i, p := range pods {
			p.underlay(t, networks, byte(101+i))
			p.add(t, "eth0", "")
			serve(t, p.Namespace, netip.MustParsePrefix("::/0"))
		}
		before, addr := state(t, here.Namespace), at(networks[0], 200).Addr()
		own := netip.PrefixFrom(addr, addr.BitLen()).String()
		for _, p := range pods {
			p.Run(t, "ip", "addr", "add", own, "dev", "eth0", "nodad")
		}
		here.upkeep(t, pods...)
		for _, p := range pods {
			mustReach(t, "the node to the address before pod "+p.id+" gives it up", here.Namespace, on(addr))
			p.Run(t, "ip", "addr", "del", own, "dev", "eth0")
		}
		mustBecome(t, here.Namespace, before)
	})
}

// A pod that takes the address of its node, its router or another pod gets nothing of what is sent there.
func TestPodGetsNoAddressThatIsInUseOnItsNode(t *testing.T) {
	t.Parallel()
	networks := nets{lan4}
	lan := nettest.NewSwitch(t)
	here := newMachine(t, lan, services, networks.at(11)...)
	thief, other := here.pod(t, "p1"), here.pod(t, "p2")
	for n, p := range map[byte]*pod{101: thief, 102: other} {
		p.underlay(t, networks, n)
		p.add(t, "eth0", "")
	}
	lan.Host(t, networks.at(50)...)
	here.upkeep(t, thief, other)
	before := state(t, here.Namespace)
	for n, p := range map[byte]*pod{1: thief, 102: thief, 50: thief, 11: other} {
		p.Run(t, "ip", "addr", "add", at(lan4, n).Addr().String()+"/32", "dev", "eth0")
	}
	thief.Run(t, "ip", "addr", "add", "192.0.2.9/24", "dev", "eth0") // of no network of the pod
	allowed := at(lan4, 200).Addr()
	serve(t, thief.Namespace, netip.MustParsePrefix("::/0"))
	thief.Run(t, "ip", "addr", "add", allowed.String()+"/32", "dev", "eth0")
	mustReach(t, "the node to an address that is free", here.Namespace, on(allowed))
	if lines := strings.Join(state(t, here.Namespace), "\n"); strings.Contains(lines, at(lan4, 50).Addr().String()+" dev veth") {
		t.Errorf("the pod gets the packets to another machine:\n%s", lines)
	}
	thief.Run(t, "ip", "addr", "del", allowed.String()+"/32", "dev", "eth0")
	mustBecome(t, here.Namespace, before)
}

// In ambient mode, AddLoopbackRoutes and CreateInpodRules of Istio's cni/pkg/iptables make this route and rule in the pod.
func TestNodeReachesAPodOfIstiosAmbientMode(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	here := newMachine(t, lan, services, nets{lan4}.at(11)...)
	p := here.pod(t, "q1")
	p.underlay(t, nets{lan4}, 101)
	p.add(t, "eth0", "")
	p.Run(t, "ip", "rule", "add", "fwmark", "0x111/0xfff", "pref", "32764", "lookup", "100")
	p.Run(t, "ip", "route", "replace", "local", "0.0.0.0/0", "dev", "lo", "table", "100")
	serve(t, p.Namespace, nets{lan4}.at(101)...)
	reaches(t, "the node", here.Namespace, netip.Addr{}, on(at(lan4, 101).Addr()), at(lan4, 11).Addr())
	p.check(t, "eth0", "")
}
