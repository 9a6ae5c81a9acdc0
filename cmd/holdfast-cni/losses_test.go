package main

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// namedWithin is how soon the container must report what makes its node lose packets. The agent needs up to
// two seconds more for the event.
const namedWithin = 25 * time.Second

// mustReport waits for a report that meets the condition, and returns it.
func (u *upkeep) mustReport(t *testing.T, what string, meets func(nodenet.ProblemReport) bool) (last nodenet.ProblemReport) {
	t.Helper()
	for waited := time.After(namedWithin); ; {
		select {
		case last = <-u.reports:
			if meets(last) {
				return last
			}
		case <-waited:
			t.Fatalf("the container does not report %s: %+v", what, last)
		}
	}
}

// mustName waits for a report with a problem that contains the words.
func (u *upkeep) mustName(t *testing.T, words string) {
	t.Helper()
	u.mustReport(t, words, func(r nodenet.ProblemReport) bool { return mentions(r, words) })
}

// mustNotName waits for a report without a problem that contains the words.
func (u *upkeep) mustNotName(t *testing.T, words string) {
	t.Helper()
	u.mustReport(t, "the end of "+words, func(r nodenet.ProblemReport) bool { return !mentions(r, words) })
}

func mentions(r nodenet.ProblemReport, words string) bool {
	return strings.Contains(strings.Join(slices.Concat(r.Problems, r.Forwarding), "\n"), words)
}

// routedCluster is a node with a pod of the routed network, and another node that stands in for its pod.
type routedCluster struct {
	*upkeep
	node   *machine
	pod    *pod
	remote []netip.Prefix
}

func newRoutedCluster(t *testing.T) *routedCluster {
	t.Helper()
	lan, networks := nettest.NewSwitch(t), nets{lan4, lan6}
	c := &routedCluster{node: newMachine(t, lan, dualStackCluster, networks.at(11)...)}
	other, _ := lan.Host(t, networks.at(12)...)
	c.pod = c.node.pod(t, "d1")
	likeHoldfast(t, c.pod, podNetworkOf(1), 5)
	var routes []nodenet.Route
	for f, a := range podNetworkOf(2).at(16) {
		c.remote = append(c.remote, netip.PrefixFrom(a.Addr(), a.Addr().BitLen()))
		own, bits := podNetworkOf(1)[f], a.Addr().BitLen()-4
		other.Run(t, "ip", "route", "add", own.String(), "via", networks.at(11)[f].Addr().String())
		routes = append(routes, nodenet.Route{Destination: netip.PrefixFrom(own.Addr(), bits)},
			nodenet.Route{Destination: netip.PrefixFrom(a.Addr(), bits), Via: networks.at(12)[f].Addr()})
	}
	other.Up(t, "lo", c.remote...)
	serve(t, other, c.remote...)
	c.upkeep = c.node.upkeep(t, c.pod)
	c.changes <- nodenet.DesiredStateChange{Whole: true, Put: routes}
	c.mustConnect(t)
	return c
}

func (c *routedCluster) mustConnect(t *testing.T) {
	t.Helper()
	for _, a := range c.remote {
		mustReach(t, "a pod to a pod of another node", c.pod.Namespace, on(a.Addr()))
	}
}

func TestForwardingOfTheRoutedNetworkIsTurnedOnAgainAndNamedEachTime(t *testing.T) {
	t.Parallel()
	for _, sysctl := range []string{"ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/conf/eth0/forwarding", "ipv4/conf/vethd1000000/forwarding"} {
		t.Run(sysctl, func(t *testing.T) {
			t.Parallel()
			c := newRoutedCluster(t)
			var known []string
			for range 2 {
				c.node.Set(t, "0", sysctl)
				known = c.mustReport(t, sysctl, func(r nodenet.ProblemReport) bool {
					return !slices.Equal(r.Forwarding, known) && mentions(r, "Holdfast set net."+strings.ReplaceAll(sysctl, "/", ".")+"=1 again")
				}).Forwarding
				c.mustConnect(t)
			}
		})
	}
}

func TestForwardingOfAnInterfaceThatPodsDoNotUseStaysOff(t *testing.T) {
	t.Parallel()
	c := newRoutedCluster(t)
	nettest.NewSwitch(t).Plug(t, c.node.Namespace, "mgmt")
	c.node.Set(t, "0", "ipv4/conf/mgmt/forwarding", "ipv4/conf/eth0/forwarding")
	c.mustName(t, "set net.ipv4.conf.eth0.forwarding=1 again")
	if value := c.node.Get(t, "ipv4/conf/mgmt/forwarding"); value != "0" {
		t.Errorf("the forwarding of mgmt became %s", value)
	}
}

// The coordinator needs forwarding for Services, but has not turned it on.
func TestForwardingThatHoldfastHasNotTurnedOnIsOnlyNamed(t *testing.T) {
	t.Parallel()
	for _, sysctl := range []string{"ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/conf/eth0/forwarding"} {
		t.Run(sysctl, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, services)
			u, words := campus.node.upkeep(t, campus.pod(t, "d2", "")), "set net."+strings.ReplaceAll(sysctl, "/", ".")+"=1 on the node"
			for range 2 {
				campus.node.Set(t, "0", sysctl)
				u.mustName(t, words)
				if value := campus.node.Get(t, sysctl); value != "0" {
					t.Errorf("%s became %s", sysctl, value)
				}
				campus.node.Set(t, "1", sysctl)
				u.mustNotName(t, words)
			}
		})
	}
}

func TestForwardingOfIPv6IsNotDemandedInAClusterWithOnlyIPv4(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, `,"serviceCIDR":["10.96.0.0/12"],"overlayPodCIDR":["10.244.0.0/16"]`)
	u := campus.node.upkeep(t, campus.pod(t, "d2", ""))
	campus.node.Set(t, "0", "ipv6/conf/all/forwarding")
	campus.node.Set(t, "0", "ipv4/ip_forward") // The check that finds this setting has seen the other too.
	u.mustReport(t, "the forwarding of IPv4", func(r nodenet.ProblemReport) bool {
		if mentions(r, "IPv6") {
			t.Errorf("the node reports %q", r.Forwarding)
		}
		return mentions(r, "ip_forward")
	})
}

func TestTunedFilterIsSetAgain(t *testing.T) {
	t.Parallel()
	node := newMachine(t, nettest.NewSwitch(t), services, at(lan4, 11))
	node.ignorantWithFlags(t, []string{"--tune-sysctls"}).mustName(t, "set net.ipv4.conf.all.rp_filter=2 again")
	if value := node.Get(t, "ipv4/conf/all/rp_filter"); value != "2" {
		t.Errorf("rp_filter is %s, want 2", value)
	}
}

func TestForeignRulesAndRoutesThatTakePacketsOfPodsAreNamed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ add, remove, want string }{
		"a blackhole":          {"rule add pref 90 to 10.244.2.0/24 blackhole", "rule del pref 90", "discards packets"},
		"the node's own pods":  {"rule add pref 90 to 10.244.1.0/24 prohibit", "rule del pref 90", "discards packets"},
		"IPv6":                 {"-6 rule add pref 90 to fd00:244::/56 unreachable", "-6 rule del pref 90", "discards packets for pods in fd00:244::/56"},
		"a VPN for everything": {"rule add pref 90 not fwmark 51820 lookup 52", "rule del pref 90", "selects table 52"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := newRoutedCluster(t)
			cluster.node.Run(t, "ip", "route", "add", "default", "via", "10.6.0.1", "table", "52")
			// This rule stays, and harms no pod.
			cluster.node.Run(t, "ip", "route", "add", "10.244.0.0/16", "via", "10.6.0.1", "table", "53")
			cluster.node.Run(t, "ip", "rule", "add", "pref", "80", "to", "10.244.9.0/24", "lookup", "53")
			for range 2 {
				cluster.node.Run(t, "ip", strings.Fields(c.add)...)
				cluster.mustName(t, c.want)
				cluster.node.Run(t, "ip", strings.Fields(c.remove)...)
				cluster.mustNotName(t, "routing rule")
			}
		})
	}
	for _, route := range []string{"blackhole 10.244.2.17", "10.244.2.17 via 10.6.0.1"} {
		t.Run(route, func(t *testing.T) {
			t.Parallel()
			cluster := newRoutedCluster(t)
			for _, verb := range []string{"add", "del", "add"} {
				cluster.node.Run(t, "ip", strings.Fields("route "+verb+" "+route)...)
				cluster.mustReport(t, verb+" "+route, func(r nodenet.ProblemReport) bool { return (len(r.Taken) == 1) == (verb == "add") })
			}
		})
	}
	t.Run("a pod of the coordinator", func(t *testing.T) {
		t.Parallel()
		campus := newCampus(t, services)
		u := campus.node.upkeep(t, campus.pod(t, "d3", ""))
		campus.node.Run(t, "ip", "rule", "add", "pref", "90", "lookup", "main")
		u.mustName(t, "selects table 254")
	})
}

// iptables runs a command of iptables and of ip6tables on the node.
func (m *machine) iptables(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		m.Run(t, "iptables", strings.Fields(line)...)
		m.Run(t, "ip6tables", strings.Fields(line)...)
	}
}

func TestPodsPassAFirewallWhoseLastRuleRejects(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]string{
		"REJECT":                        {"-A FORWARD -j REJECT"},
		"DROP with a comment":           {"-A FORWARD -m comment --comment last -j DROP"},
		"ufw, which rejects in a chain": {"-N ufw-reject-forward", "-A ufw-reject-forward -j REJECT", "-A FORWARD -j ufw-reject-forward", "-P FORWARD DROP"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newRoutedCluster(t)
			// These rules of kube-proxy and of the administrator decide first.
			c.node.iptables(t, "-N KUBE-SERVICES", "-A FORWARD -m conntrack --ctstate NEW -m comment --comment portals -j KUBE-SERVICES",
				"-A FORWARD -m addrtype --dst-type LOCAL -m mark --mark 0x4000/0x4000 -j ACCEPT", "-A FORWARD -p udp --dport 8080 -j REJECT")
			c.node.iptables(t, rules...)
			c.mustName(t, "accepted those of pods")
			c.mustConnect(t)
			if _, err := c.pod.Ask(t, "udp", netip.Addr{}, on(c.remote[0].Addr())); err == nil {
				t.Error("a packet passes that the administrator's rule rejects")
			}
			// The rules are saved and restored, and one more is put in front of Holdfast's.
			c.node.Run(t, "sh", "-c", "iptables-save | iptables-restore")
			c.node.Run(t, "iptables", "-I", "FORWARD", "4", "-j", "REJECT")
			c.mustConnect(t)
			if listed := c.node.Run(t, "iptables", "-S", "FORWARD"); strings.Count(listed, "holdfast:") != 2 {
				t.Errorf("the chain has\n%s\nwant two rules of Holdfast", listed)
			}
		})
	}
}

// bridgedPod returns a pod on a new bridge of the node, and a host that is plugged into the bridge's uplink.
func (m *machine) bridgedPod(t *testing.T, bridge, id, nic string) (*pod, *nettest.Namespace) {
	t.Helper()
	lan, networks := nettest.NewSwitch(t), lans()[1]
	outside, _ := lan.Host(t, networks.at(50)...)
	lan.Plug(t, m.Namespace, "up"+bridge)
	p := m.pod(t, id)
	m.Run(t, "ip", "link", "add", bridge, "type", "bridge")
	m.Run(t, "ip", "link", "add", "veth"+id, "type", "veth", "peer", "name", "tmp")
	p.take(t, "tmp", nic)
	for _, port := range []string{"up" + bridge, "veth" + id} {
		m.Run(t, "ip", "link", "set", port, "master", bridge, "up")
	}
	m.Up(t, bridge)
	p.Up(t, nic, networks.at(101)...)
	serve(t, p.Namespace, networks.at(101)...)
	return p, outside
}

func TestBridgesOfHoldfastsNetworksPassAFirewallThatFiltersBridges(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/sys/net/bridge"); err != nil {
		t.Skip("the kernel has not loaded br_netfilter")
	}
	node := newMachine(t, nettest.NewSwitch(t), services, at(lan4, 11))
	node.Set(t, "1", "bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables")
	node.iptables(t, "-P FORWARD DROP")
	p, toPod := node.bridgedPod(t, "br1", "e1", "net1")
	machine, toMachine := node.bridgedPod(t, "br2", "e2", "net1-nic") // KubeVirt has renamed the interface.
	foreign, toForeign := node.bridgedPod(t, "br10", "e3", "net1")
	addrs := lans()[1].at(101)
	node.upkeep(t, p, machine, foreign).changes <- nodenet.DesiredStateChange{Attachments: []nodenet.Attachment{
		{Netns: p.id, Interface: "net1", Addr: addrs[0].Addr()}, {Netns: machine.id, Interface: "net1", Addr: addrs[0].Addr()},
	}}
	for _, a := range addrs {
		mustReach(t, "a host to a pod on a bridge", toPod, on(a.Addr()))
		mustReach(t, "a host to a machine on a bridge", toMachine, on(a.Addr()))
	}
	if _, err := toForeign.Ask(t, "tcp", netip.Addr{}, on(addrs[0].Addr())); err == nil {
		t.Error("the bridge of another network was opened too")
	}
	if listed := node.Run(t, "iptables", "-S", "FORWARD"); !strings.Contains(listed, "-i br1 -o br1 ") {
		t.Errorf("iptables lists\n%s", listed)
	}
}

// nft commits the changes that edit queues, in the node's namespace.
func (m *machine) nft(t *testing.T, edit func(*nftables.Conn)) {
	t.Helper()
	m.Do(t, func() error {
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		edit(conn)
		return conn.Flush()
	})
}

func TestPodsPassTheForwardChainOfNftablesConf(t *testing.T) {
	t.Parallel()
	c := newRoutedCluster(t)
	c.node.nft(t, func(conn *nftables.Conn) {
		table := conn.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyINet})
		conn.AddChain(&nftables.Chain{Table: table, Name: "forward", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward,
			Priority: nftables.ChainPriorityFilter, Policy: new(nftables.ChainPolicyDrop)})
	})
	c.mustConnect(t)
}

// The chains have the names that firewalld 2 gives them.
func TestFirewalldIsNamedUntilItTrustsThePods(t *testing.T) {
	t.Parallel()
	c := newRoutedCluster(t)
	table := &nftables.Table{Name: "firewalld", Family: nftables.TableFamilyINet}
	policies := &nftables.Chain{Table: table, Name: "filter_FORWARD_POLICIES"}
	trust := func(match ...expr.Any) {
		c.node.nft(t, func(conn *nftables.Conn) {
			conn.InsertRule(&nftables.Rule{Table: table, Chain: policies, Exprs: append(match, &expr.Verdict{Kind: expr.VerdictJump, Chain: "filter_FWD_trusted"})})
		})
	}
	source := func(offset uint32, data ...byte) []expr.Any {
		return []expr.Any{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: uint32(len(data))}, &expr.Cmp{Register: 1, Data: data}}
	}
	c.node.nft(t, func(conn *nftables.Conn) {
		conn.AddTable(table)
		conn.AddChain(policies)
		conn.AddRule(&nftables.Rule{Table: table, Chain: conn.AddChain(&nftables.Chain{Table: table, Name: "filter_FWD_trusted"}),
			Exprs: []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}})
		forward := conn.AddChain(&nftables.Chain{Table: table, Name: "filter_FORWARD", Type: nftables.ChainTypeFilter,
			Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityRef(10)})
		for _, action := range []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: policies.Name}, &expr.Reject{Type: 2, Code: 3}} {
			conn.AddRule(&nftables.Rule{Table: table, Chain: forward, Exprs: []expr.Any{action}})
		}
	})
	trust(source(12, 10, 88)...)
	trust(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Cmp{Register: 1, Data: []byte("docker0\x00")})
	trust(source(8, 0xfd, 0, 2, 0x44, 0, 0, 0)...)
	c.mustReport(t, "IPv4 alone", func(r nodenet.ProblemReport) bool {
		return mentions(r, "firewalld rejects IPv4") && !mentions(r, "firewalld rejects IPv6")
	})
	trust(&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: []byte{255, 254, 0, 0}, Xor: make([]byte, 4)},
		&expr.Cmp{Register: 1, Data: []byte{10, 244, 0, 0}})
	c.mustNotName(t, "firewalld")
	c.mustConnect(t)
}
