package main

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// campus is three networks with a node on each, and a router between them. The
// router drops a packet that comes in on another link than its route to the
// packet's source. An answer is lost if it takes another way than its request.
type campus struct {
	lans []nets
	node *machine
	// far is a host behind the router. It serves on farAddrs.
	far      *nettest.Namespace
	farAddrs []netip.Prefix
}

func lans() []nets {
	var all []nets
	for _, n := range []string{"6", "7", "8"} {
		all = append(all, nets{netip.MustParsePrefix("10." + n + ".0.0/16"), netip.MustParsePrefix("fd00:" + n + "::/64")})
	}
	return all
}

// newCampus returns a campus. The node has an address on the first network
// only.
func newCampus(t *testing.T, settings string) *campus {
	t.Helper()
	c := &campus{lans: lans()}
	first := nettest.NewSwitch(t)
	c.node = newMachine(t, first, settings, c.lans[0].at(11)...)
	router, _ := first.Host(t, c.lans[0].at(1)...)
	for i, lan := range c.lans[1:] {
		segment, name := nettest.NewSwitch(t), fmt.Sprintf("eth%d", i+1)
		segment.Plug(t, c.node.Namespace, name)
		c.node.Up(t, name)
		segment.Plug(t, router, name)
		router.Up(t, name, lan.at(1)...)
	}
	outside := nets{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/64")}
	wide := nettest.NewSwitch(t)
	wide.Plug(t, router, "eth9")
	router.Up(t, "eth9", outside.at(1)...)
	router.Set(t, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/conf/all/rp_filter")
	c.far, _ = wide.Host(t, outside.at(9)...)
	c.farAddrs = outside.at(9)
	for _, gateway := range outside.at(1) {
		c.far.Run(t, "ip", "route", "add", "default", "via", gateway.Addr().String())
	}
	for _, gateway := range c.lans[0].at(1) {
		c.node.Run(t, "ip", "route", "add", "default", "via", gateway.Addr().String())
	}
	serve(t, c.far, c.farAddrs...)
	serve(t, c.node.Namespace, c.lans[0].at(11)...)
	return c
}

// pod returns a pod with an interface on each of the networks, in order. The
// coordinator has run for each, with the further members of its configuration.
func (c *campus) pod(t *testing.T, id string, top ...string) *pod {
	t.Helper()
	p := c.node.pod(t, id)
	for i, more := range top {
		name := fmt.Sprintf("net%d", i)
		if i == 0 {
			name = "eth0"
		}
		p.attach(t, name, fmt.Sprintf("eth%d", i), nic{c.lans[i].at(101), routers(c.lans[i])})
		p.add(t, name, more)
		serve(t, p.Namespace, c.lans[i].at(101)...)
	}
	return p
}

// mustRoute fails the test unless `ip route get` with the arguments prints the
// words.
func mustRoute(t *testing.T, n *nettest.Namespace, get, want string) {
	t.Helper()
	if said := n.Run(t, "ip", append([]string{"route", "get"}, strings.Fields(get)...)...); !strings.Contains(said, want) {
		t.Errorf("ip route get %s says %s, want %s in it", get, said, want)
	}
}

// A pod with three interfaces answers each request on the interface on which it
// came. A packet with the address of an interface leaves on that interface.
// Each interface reaches the node, services and hosts outside. A packet without
// a source address leaves on the interface with the default route.
func TestEachInterfaceAnswersForItself(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, cluster, top string
		lead               int // the interface with the default route
	}{
		{"the first has the default route", "", "", 0},
		{"the second has it, by the network", "", `,"podDefaultRouteNic":"net1"`, 1},
		{"the third has it, by the pod", `,"defaultRouteInterface":"net2"`, `,"podDefaultRouteNic":"net1"`, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, services+c.cluster)
			p := campus.pod(t, "aa", c.top, c.top, c.top)
			checkAll(t, p, c.top)
			campus.reachAll(t, p, c.lead, 3)
			onNode, inPod := state(t, campus.node.Namespace), state(t, p.Namespace)
			for _, name := range []string{"net2", "net1", "eth0", "net1", "net2"} {
				p.add(t, name, c.top)
			}
			checkAll(t, p, c.top)
			mustBe(t, campus.node.Namespace, onNode)
			mustBe(t, p.Namespace, inPod)
			campus.node.mustStay(t, p)
		})
	}
}

// The pod, its network or the cluster choose the interface with the default
// route, in this order. If the pod does not have that interface, its
// first one gets the route.
func TestDefaultRouteIsOnTheChosenInterface(t *testing.T) {
	t.Parallel()
	node := newMachine(t, nettest.NewSwitch(t), "", lans()[0].at(11)...)
	for i, c := range []struct{ name, cluster, top, want string }{
		{"the first by name", "", `,"podDefaultRouteNic":"eth0"`, "eth0"},
		{"the cluster's", `,"podDefaultRouteNIC":"net2"`, "", "net2"},
		{"the network's before the cluster's", `,"podDefaultRouteNIC":"net2"`, `,"podDefaultRouteNic":"net1"`, "net1"},
		{"an unknown one", "", `,"podDefaultRouteNic":"net7"`, "eth0"},
		{"one that other pods of the cluster have", `,"podDefaultRouteNIC":"data","interfaces":["eth0","net1","net2"]`, "", "eth0"},
		{"one that other pods of the network have", `,"interfaces":["eth0"]`, `,"podDefaultRouteNic":"net7"`, "eth0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			node.agent = newAgent(t, 200, `{"mode":"auto"`+c.cluster+`}`)
			p := node.pod(t, fmt.Sprintf("ab%d", i))
			for j, name := range []string{"eth0", "net1", "net2"} {
				p.attach(t, name, "eth0", nic{lans()[j].at(101 + byte(i)), routers(lans()[j])})
				p.add(t, name, c.top)
			}
			for _, far := range []string{"192.0.2.9", "2001:db8::9"} {
				mustRoute(t, p.Namespace, far, "dev "+c.want+" ")
			}
		})
	}
}

func checkAll(t *testing.T, p *pod, top string) {
	t.Helper()
	for name := range p.nics {
		p.check(t, name, top)
	}
}

// reachAll fails the test unless the pod, its node and the far host reach each
// other. lead is the interface with the default route, and interfaces the
// number of the pod's interfaces.
func (c *campus) reachAll(t *testing.T, p *pod, lead, interfaces int) {
	t.Helper()
	for f := range c.farAddrs {
		far := c.farAddrs[f].Addr()
		service, node := netip.AddrPortFrom(virtual(c.farAddrs[f]), port), on(c.lans[0].at(11)[f].Addr())
		if interfaces == len(c.lans) {
			nodePort := netip.AddrPortFrom(node.Addr(), 30080)
			c.node.service(t, service, on(far), true)
			c.node.service(t, nodePort, on(c.lans[0].at(101)[f].Addr()), false)
			reaches(t, "the world to a NodePort", c.far, netip.Addr{}, nodePort, far)
		}
		reaches(t, "pod to the world", p.Namespace, netip.Addr{}, on(far), c.lans[lead].at(101)[f].Addr())
		for i, lan := range c.lans[:interfaces] {
			own, what := lan.at(101)[f].Addr(), fmt.Sprintf("interface %d: ", i)
			reaches(t, what+"the world to it", c.far, netip.Addr{}, on(own), far)
			reaches(t, what+"to the world", p.Namespace, own, on(far), own)
			reaches(t, what+"the node to it", c.node.Namespace, netip.Addr{}, on(own), node.Addr())
			reaches(t, what+"to the node", p.Namespace, own, node, own)
			if interfaces == len(c.lans) {
				reaches(t, what+"to a service", p.Namespace, own, service, node.Addr())
			}
		}
	}
}

// Without tunePodRoutes, routes stay as the main plugins have made them.
func TestRoutesStayWithoutTunePodRoutes(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services+`,"tunePodRoutes":false`)
	p := campus.pod(t, "ab", "", "")
	rules := p.Run(t, "ip", "rule") + p.Run(t, "ip", "-6", "rule")
	if strings.Contains(rules, "1100:") {
		t.Errorf("the pod has the rules %s", rules)
	}
	defaults := p.Run(t, "ip", "route", "show", "default")
	if !strings.Contains(defaults, "dev eth0") || !strings.Contains(defaults, "dev net1") {
		t.Errorf("the pod has the default routes %s, want both", defaults)
	}
	reaches(t, "the node to net1", campus.node.Namespace, netip.Addr{}, on(campus.lans[1].at(101)[0].Addr()), netip.Addr{})
	checkAll(t, p, "")
	campus.node.mustStay(t, p)
}

// The network of the cluster's pods may be the network of an interface, or a
// part of it: then these pods are on the interface's link. A wider network is
// reached through the node.
func TestPodsOnTheLinkNeedNoNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ pods, node, first, second string }{
		{`"10.6.0.0/16","fd00:6::/64"`, "", "10.6.3.3", ""},
		{`"10.6.3.0/24","fd00:6::/112"`, "", "10.6.3.3", ""},
		{`"10.7.0.0/16","fd00:7::/64"`, "", "", "10.7.3.3"},
		{`"10.7.3.0/24"`, "", "", "10.7.3.3"},
		{`"10.0.0.0/8","fd00::/16"`, "10.9.9.9", "10.6.3.3", "10.7.3.3"},
	} {
		t.Run(c.pods, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, `,"overlayPodCIDR":[`+c.pods+`]`)
			p := campus.pod(t, "fa", "", "")
			for to, dev := range map[string]string{c.node: "dev veth0", c.first: "dev eth0", c.second: "dev net1"} {
				if to != "" {
					mustRoute(t, p.Namespace, to, dev)
				}
			}
			p.add(t, "eth0", "")
			p.check(t, "eth0", "")
			p.check(t, "net1", "")
			campus.reachAll(t, p, 0, 2)
			campus.node.mustStay(t, p)
		})
	}
}

// The policyRoutes of an interface apply to packets that leave on it. The first
// interface's apply to the whole pod.
func TestPolicyRoutes(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "ac", `,"policyRoutes":[{"dst":"198.51.100.0/24","gw":"10.6.0.2"}]`,
		`,"policyRoutes":[{"dst":"198.51.100.0/24","gw":"10.7.0.3"},{"dst":"2001:db8:9::9","gw":"fd00:7::3"}]`)
	mustRoute(t, p.Namespace, "198.51.100.1", "via 10.6.0.2 dev eth0")
	mustRoute(t, p.Namespace, "198.51.100.1 from 10.6.0.101", "via 10.6.0.2 dev eth0")
	mustRoute(t, p.Namespace, "198.51.100.1 from 10.7.0.101", "via 10.7.0.3 dev net1")
	mustRoute(t, p.Namespace, "2001:db8:9::9 from fd00:7::65", "via fd00:7::3 dev net1")
	mustRoute(t, p.Namespace, "2001:db8:9::9", "via fd00:6::1 dev eth0")
	campus.node.mustStay(t, p)
	// The cluster's policy routes apply to the interface that has the router in
	// its network.
	campus.node.agent = newAgent(t, 200, `{"mode":"auto","policyRoutes":[{"dst":"203.0.113.0/24","gw":"10.8.0.4"}]}`)
	p = campus.pod(t, "ad", "", "", "")
	mustRoute(t, p.Namespace, "203.0.113.1 from 10.8.0.101", "via 10.8.0.4 dev net2")
	mustRoute(t, p.Namespace, "203.0.113.1 from 10.7.0.101", "via 10.7.0.1 dev net1")
	campus.node.mustStay(t, p)
}

func TestPolicyRouteThroughALinkLocalRouterLeavesOnItsOwnInterface(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services+`,"policyRoutes":[{"dst":"2001:db8:8::/64","gw":"fe80::8"}]`)
	p := campus.pod(t, "ac", "", `,"podDefaultRouteNic":"net1"`, `,"policyRoutes":[{"dst":"2001:db8:9::/64","gw":"fe80::9"}]`)
	mustRoute(t, p.Namespace, "2001:db8:9::9 from fd00:8::65", "via fe80::9 dev net2")
	mustRoute(t, p.Namespace, "2001:db8:8::8 from fd00:7::65", "via fe80::8 dev net1")
	mustRoute(t, p.Namespace, "2001:db8:8::8 from fd00:6::65", "via fe80::8 dev eth0")
	mustRoute(t, p.Namespace, "2001:db8:8::8", "via fe80::8 dev eth0")
	campus.node.mustStay(t, p)
}

// An interface without a router leaves the default route unchanged. The
// coordinator refuses to give it the default route.
func TestAnInterfaceWithoutARouter(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "ae", "")
	p.attach(t, "net1", "eth1", nic{addrs: campus.lans[1].at(101)})
	p.add(t, "net1", "")
	p.check(t, "net1", "")
	mustRoute(t, p.Namespace, "192.0.2.9", "via 10.6.0.1 dev eth0")
	serve(t, p.Namespace, campus.lans[1].at(101)...)
	reaches(t, "the node to net1", campus.node.Namespace, netip.Addr{}, on(campus.lans[1].at(101)[1].Addr()), netip.Addr{})
	campus.node.mustStay(t, p)
	before := state(t, p.Namespace)
	refused := p.run(t, "ADD", "net1", `,"podDefaultRouteNic":"net1"`)
	if printed := cniError(t, refused); !strings.Contains(printed.Msg, "net1 cannot have the pod's default route: it has no router") {
		t.Errorf("printed %+v, want that net1 has no router", printed)
	}
	mustBe(t, p.Namespace, before)
}

// An interface without addresses (disableIPAM) gets only the settings that need
// no address.
func TestAnInterfaceWithoutAddresses(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "a0", "")
	before := state(t, campus.node.Namespace)
	p.attach(t, "net1", "eth1", nic{})
	p.add(t, "net1", `,"txQueueLen":55,"podMACPrefix":"0a:1b"`)
	p.check(t, "net1", `,"txQueueLen":55,"podMACPrefix":"0a:1b"`)
	if said := p.Run(t, "ip", "link", "show", "net1"); !strings.Contains(said, "qlen 55") {
		t.Errorf("net1 is %s, want a queue of 55", said)
	}
	mustBe(t, campus.node.Namespace, before)
	bare := campus.node.pod(t, "a1")
	bare.attach(t, "eth0", "eth0", nic{})
	bare.add(t, "eth0", "")
	bare.check(t, "eth0", "")
	mustSucceed(t, bare.run(t, "DEL", "eth0", ""))
	mustBeWithoutPairs(t, campus.node.Namespace, before, bare)
}

// A DEL of one interface does not change the others.
func TestDelOfOneInterfaceLeavesTheOthers(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	empty := state(t, campus.node.Namespace)
	p := campus.pod(t, "af", "")
	one := state(t, campus.node.Namespace)
	for i, name := range []string{"net1", "net2"} {
		p.attach(t, name, fmt.Sprintf("eth%d", i+1), nic{campus.lans[i+1].at(101), routers(campus.lans[i+1])})
		p.add(t, name, "")
	}
	for _, name := range []string{"net2", "net1", "net1"} {
		mustSucceed(t, p.run(t, "DEL", name, "", "CNI_ARGS="))
	}
	mustBe(t, campus.node.Namespace, one)
	reaches(t, "the node to eth0", campus.node.Namespace, netip.Addr{}, on(campus.lans[0].at(101)[0].Addr()), netip.Addr{})
	mustSucceed(t, p.run(t, "DEL", "eth0", ""))
	mustSucceed(t, p.run(t, "DEL", "net1", ""))
	mustBeWithoutPairs(t, campus.node.Namespace, empty, p)
}

// GC removes the remains of its own network's ended sandboxes, and of no other
// network's.
func TestGCRemovesWhatIsOver(t *testing.T) {
	t.Parallel()
	networks := nets{lan4, lan6}
	lan := nettest.NewSwitch(t)
	node := newMachine(t, lan, services, networks.at(11)...)
	empty := state(t, node.Namespace)
	kept, over, others := node.pod(t, "ba"), node.pod(t, "bb"), node.pod(t, "bc")
	kept.underlay(t, networks, 101)
	kept.add(t, "eth0", "")
	others.underlay(t, networks, 103)
	stdin := strings.Replace(chain("1.0.0", fmt.Sprintf(`,"ipam_unix_socket_path":%q,"prevResult":%s`, node.agent.socket, others.result("eth0"))), `"lan"`, `"another"`, 1)
	if got := node.run(t, "coordinator", stdin, environment("ADD", "CNI_CONTAINERID="+others.id, "CNI_NETNS="+others.Path)...); got.Exit != 0 {
		t.Fatalf("ADD in another network ended with %+v", got)
	}
	node.Run(t, "ip", "link", "add", "vethabcdefabcd0", "type", "veth", "peer", "name", "foreign")
	before := state(t, node.Namespace)
	over.underlay(t, networks, 102)
	over.add(t, "eth0", "")
	gc := func(valid string) {
		t.Helper()
		mustSucceed(t, node.run(t, "coordinator", chain("1.1.0", fmt.Sprintf(`,"ipam_unix_socket_path":%q,"cni.dev/valid-attachments":%s`, node.agent.socket, valid)), environment("GC")...))
	}
	gc(fmt.Sprintf(`[{"containerID":%q,"ifname":"eth0"}]`, kept.id))
	mustBe(t, node.Namespace, before)
	if left := node.requested(t); len(left) != 2 || strings.Contains(fmt.Sprint(left), over.id) {
		t.Errorf("GC left the requests %v, want those of the other two pods", left)
	}
	mustSucceed(t, others.run(t, "DEL", "eth0", ""))
	node.Run(t, "ip", "link", "del", "foreign")
	gc(`null`)
	mustBeWithoutPairs(t, node.Namespace, empty, others)
	if left := node.requested(t); len(left) > 0 {
		t.Errorf("GC left the requests %v", left)
	}
}

// overlay gives the pod eth0 as the plugin of an overlay network does: one end
// of a veth pair. The other end is on the node, which routes.
func (p *pod) overlay(t *testing.T, n byte) {
	t.Helper()
	p.overlayOf(t, n, nets{netip.MustParsePrefix("10.244.1.0/24"), netip.MustParsePrefix("fd00:244::/64")})
}

// overlayOf is overlay with an address of each of the networks.
func (p *pod) overlayOf(t *testing.T, n byte, networks nets) {
	t.Helper()
	peer := fmt.Sprintf("cali%d", n)
	p.node.Run(t, "ip", "link", "add", peer, "type", "veth", "peer", "name", "tmp")
	p.take(t, "tmp", "eth0")
	p.node.Up(t, peer, networks.at(1)...)
	p.Up(t, "eth0", networks.at(n)...)
	for _, gateway := range networks.at(1) {
		p.Run(t, "ip", "route", "add", "default", "via", gateway.Addr().String())
	}
	p.nics["eth0"] = &nic{networks.at(n), routers(networks)}
}

// take moves an interface of the node into the pod.
func (p *pod) take(t *testing.T, from, to string) {
	t.Helper()
	into, err := os.Open(p.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer into.Close()
	p.node.Do(t, func() error {
		link, err := netlink.LinkByName(from)
		if err != nil {
			return err
		}
		if err := netlink.LinkSetName(link, to+"tmp"); err != nil {
			return err
		}
		return netlink.LinkSetNsFd(link, int(into.Fd()))
	})
	p.Run(t, "ip", "link", "set", to+"tmp", "name", to)
}

// In mode overlay, the pod's eth0 connects node and pod.
func TestOverlayPodWithInterfacesOfTheUnderlay(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"", `,"mode":"overlay"`} {
		t.Run("mode"+mode, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, services)
			empty := state(t, campus.node.Namespace)
			p := campus.node.pod(t, "ca")
			p.overlay(t, 5)
			plain := state(t, campus.node.Namespace)
			for i, name := range []string{"net1", "net2"} {
				p.attach(t, name, fmt.Sprintf("eth%d", i), nic{campus.lans[i].at(101), routers(campus.lans[i])})
				p.add(t, name, mode)
				serve(t, p.Namespace, campus.lans[i].at(101)...)
			}
			for _, name := range []string{"net2", "net1"} {
				p.check(t, name, mode)
				p.add(t, name, mode)
			}
			mustHaveNo(t, p.Namespace, "veth0")
			for f, far := range campus.farAddrs {
				node := on(campus.lans[0].at(11)[f].Addr())
				for i := range 2 {
					own := campus.lans[i].at(101)[f].Addr()
					reaches(t, "the world to the underlay", campus.far, netip.Addr{}, on(own), far.Addr())
					reaches(t, "the underlay to the world", p.Namespace, own, on(far.Addr()), own)
					reaches(t, "the node to the underlay", campus.node.Namespace, netip.Addr{}, on(own), netip.Addr{})
					reaches(t, "the underlay to the node", p.Namespace, own, node, own)
				}
				reaches(t, "the overlay to the node", p.Namespace, netip.Addr{}, node, p.nics["eth0"].addrs[f].Addr())
				mustRoute(t, p.Namespace, far.Addr().String(), "dev eth0")
				mustRoute(t, p.Namespace, virtual(far).String(), "dev eth0")
			}
			campus.node.mustStay(t, p)
			for _, name := range []string{"net2", "net1"} {
				mustSucceed(t, p.run(t, "DEL", name, "", "CNI_ARGS="))
			}
			mustBe(t, campus.node.Namespace, plain)
			campus.node.Run(t, "ip", "link", "del", "cali5")
			mustSucceed(t, p.run(t, "DEL", "net1", mode))
			mustBe(t, campus.node.Namespace, empty)
		})
	}
}

func mustHaveNo(t *testing.T, n *nettest.Namespace, name string) {
	t.Helper()
	n.Do(t, func() error {
		if _, err := netlink.LinkByName(name); err == nil {
			return fmt.Errorf("there is an interface %s", name)
		}
		return nil
	})
}

// An overlay pod with the default route on the underlay interface answers on
// both interfaces.
func TestOverlayPodWithItsDefaultRouteOnTheUnderlay(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.node.pod(t, "cb")
	p.overlay(t, 6)
	p.attach(t, "net1", "eth0", nic{campus.lans[0].at(101), routers(campus.lans[0])})
	p.add(t, "net1", `,"podDefaultRouteNic":"net1"`)
	p.check(t, "net1", `,"podDefaultRouteNic":"net1"`)
	serve(t, p.Namespace, p.nics["eth0"].addrs...)
	for f, far := range campus.farAddrs {
		reaches(t, "pod to the world", p.Namespace, netip.Addr{}, on(far.Addr()), campus.lans[0].at(101)[f].Addr())
		reaches(t, "the node to the overlay", campus.node.Namespace, netip.Addr{}, on(p.nics["eth0"].addrs[f].Addr()), netip.Addr{})
		mustRoute(t, p.Namespace, far.Addr().String()+" from "+p.nics["eth0"].addrs[f].Addr().String(), "dev eth0")
	}
	campus.node.mustStay(t, p)
}

// The pod reaches its node's addresses through veth0, and with keepalived one of them is the gateway of net1.
func TestNodeMayHaveTheGatewayAddressOfAFurtherInterface(t *testing.T) {
	t.Parallel()
	c := newCampus(t, "")
	c.node.Up(t, "eth1", c.lans[1].at(1)...)
	p := c.pod(t, "a1", "", "")
	for i, own := range c.lans[1].at(101) {
		mustRoute(t, p.Namespace, c.farAddrs[i].Addr().String()+" from "+own.Addr().String(), fmt.Sprintf("via %s dev net1", routers(c.lans[1])[i]))
	}
}
