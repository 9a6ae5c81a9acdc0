//go:build e2e

package kernels

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/testing/linktest"
)

// mustStayAsItIs fails the test if action changes the node, or sets one of its NICs down for a moment.
func (n *node) mustStayAsItIs(action func()) {
	n.t.Helper()
	state := func() []string {
		counters := n.Run(n.t, "sh", "-c", `ip -s -s -j link show | grep -oE '"(ifname|carrier_changes)":[^,}]+' | grep -A 1 '"e[12]"'`)
		return append(linktest.State(n.t, n.Namespace), counters)
	}
	before := state()
	action()
	if diff := cmp.Diff(before, state()); diff != "" {
		n.t.Errorf("the node has changed (-before +after):\n%s", diff)
	}
}

func TestBondTakesNoNICThatCarriesTheNodesVLAN(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a := l.node(nodeA, 11, "")
	l.ip(a.Namespace, "link set eth0 down; link add link e2 name e2.120 up type vlan id 120;"+addresses("e2.120", l.network, 11)+routes("default", "default", both(l.network, routerHost)))
	db := newWorkload(l.render(spec("macvlan", bond(1, "")+", vlanID: 140")), l.pools(101, 109))
	a.mustStayAsItIs(func() { a.refuses(db, "e2 carries the vlan interface e2.120") })
	serve(t, l.router)
	l.reaches("the node reaches another subnet", a.Namespace, both(nodesNetwork, routerHost))
}

func TestBondTakesNoNICThatCarriesPods(t *testing.T) {
	t.Parallel()
	for cniType, keys := range map[string]string{"macvlan": "master: [e2]", "ipvlan": "master: [e2]", "vlan": "master: [e2], vlanID: 120"} {
		t.Run(cniType, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			a, pools := l.node(nodeA, 11, ""), l.pools(101, 109)
			p := a.start(newWorkload(l.render(spec(cniType, keys, "enableCoordinator: false")), pools))
			db := newWorkload(l.render(spec("macvlan", bond(1, "")+", vlanID: 140")), pools)
			a.mustStayAsItIs(func() {
				a.refuses(db, fmt.Sprintf("e2 carries the %s interface eth0 of the pod with the address %s", cniType, p.addrs[0]))
			})
		})
	}
}

func TestVLANInterfaceTakesNoVLANFromThePodsOfABridge(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a, pools := l.node(nodeA, 11, ""), l.pools(101, 109)
	a.addBridge()
	p := a.start(newWorkload(l.render(spec("bridge", "name: br0, vlanID: 120")), pools))
	for _, cniType := range []string{"macvlan", "vlan"} {
		a.refuses(newWorkload(l.render(spec(cniType, "master: [e1], vlanID: 120")), pools), "e1 carries VLAN 120 for veth", "use cniType bridge")
	}
	l.reaches("the peer reaches the bridge's pod", l.peer, p.addrs)
	l.reaches("a pod of the advised type reaches it too", a.start(newWorkload(l.render(spec("bridge", "name: br0, vlanID: 120")), pools)).Namespace, p.addrs)
}

// Each ADD fails: in ifacer, in the main plugin, or at the latest because the pod's pools do not exist.
func TestFailedStartLeavesTheNodeAsItWas(t *testing.T) {
	t.Parallel()
	l := &lab{t: t}
	kept := 0
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := &node{Namespace: linktest.NewNamespace(t), lab: l, name: nodeA}
		links, names := linktest.RandomLinks(random, linktest.NewNamespace(t))
		l.ip(n.Namespace, links)
		random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		cniType, vlan := []string{"macvlan", "ipvlan", "vlan"}[random.IntN(3)], []int{0, 7, 120}[random.IntN(3)]
		keys, own := fmt.Sprintf("master: [%s]", names[0]), []string{fmt.Sprint(names[0], ".", vlan), names[0]}
		if random.IntN(2) == 0 {
			keys = fmt.Sprintf("master: [%s, %s], bond: {name: bond0, mode: %d}", names[0], names[1], random.IntN(7))
			own = []string{fmt.Sprint("bond0.", vlan), "bond0", names[0], names[1]}
		}
		network := spec(cniType, fmt.Sprintf("%s, vlanID: %d, mtu: %d", keys, vlan, []int{0, 0, 1500}[random.IntN(3)]))
		before := linktest.State(t, n.Namespace)
		_, err := n.try(newWorkload(l.render(network), `{"ipv4": ["none"], "ipv6": ["none"]}`))
		if err == nil {
			t.Fatalf("%s has started a pod without pools", network)
		}
		after := linktest.State(t, n.Namespace)
		// Once the network's own links are complete, they stay for the kubelet's next attempt.
		if isAfterIfacer := !strings.Contains(err.Error(), `type="ifacer"`) || strings.Contains(err.Error(), "the pod would be cut off"); isAfterIfacer {
			lost := slices.DeleteFunc(slices.Clone(before), func(line string) bool {
				isLinkOrSysctl := strings.HasPrefix(line, "link ") || strings.HasPrefix(line, "sysctl ")
				return isLinkOrSysctl || slices.Contains(after, line) || strings.Contains(line, " fe80:")
			})
			if len(lost) > 0 {
				t.Errorf("%s has taken %q from a node with %s", network, lost, links)
			}
			own = linktest.WithMembers(own)
			before, after, kept = linktest.Without(before, own...), linktest.Without(after, own...), kept+1
		}
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("%s fails with %v on a node with %s, and changes it (-before +after):\n%s", network, err, links, diff)
		}
	}
	if kept == 0 || kept == 12 {
		t.Errorf("%d of the starts have failed after ifacer, want some before and some after", kept)
	}
}

func TestNodeTakesNoAddressAndNoRouteFromThePodsRouter(t *testing.T) {
	t.Parallel()
	for master, network := range map[string]string{
		"e1.120":    spec("macvlan", "master: [e1], vlanID: 120", "enableCoordinator: false"),
		"bond0.120": spec("ipvlan", bond(1, "")+", vlanID: 120", "enableCoordinator: false"),
		"bond0":     spec("macvlan", bond(1, ""), "enableCoordinator: false"),
	} {
		t.Run(master, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			a := l.node(nodeA, 11, "")
			a.Set(t, "0", "ipv6/conf/all/forwarding", "ipv6/conf/default/forwarding") // Only such a node listens to routers.
			p := a.start(newWorkload(l.render(network), l.pools(101, 109)))
			routersLink := "v120"
			if master == "bond0" {
				routersLink = "eth0"
			}
			hasPrefix := func(n *nettest.Namespace, link string) bool {
				return slices.ContainsFunc(linktest.State(t, n), func(line string) bool { return strings.HasPrefix(line, "route "+link+" to 2001:db8::/64") })
			}
			// The node may hear the first advertisement after the pod, but not after the second has reached the pod.
			for range 2 {
				l.within(patience, "the pod hears the router", func() error {
					if err := l.advertise(routersLink); err != nil || !hasPrefix(p.Namespace, "eth0") {
						return fmt.Errorf("it has no route from it (%v)", err)
					}
					return nil
				})
				l.ip(p.Namespace, "route del 2001:db8::/64")
			}
			if got := a.Run(t, "sh", "-c", fmt.Sprintf("ip -6 -o addr show dev %s scope global; ip -6 route show default dev %[1]s", master)); got != "" {
				t.Errorf("the node has:\n%s", got)
			}
			if got := a.Run(t, "ip", "-6", "-o", "addr", "show", "dev", master); got != "" && master != "bond0.120" {
				t.Errorf("the node can be reached from the pods' link:\n%s", got)
			}
		})
	}
}

// advertise sends a router advertisement with a prefix.
func (l *lab) advertise(link string) (err error) {
	l.router.Do(l.t, func() error {
		var on *net.Interface
		var conn *ndp.Conn
		if on, err = net.InterfaceByName(link); err != nil {
			return err
		}
		if conn, _, err = ndp.Listen(on, ndp.LinkLocal); err != nil {
			return nil // The router's own address may not be ready yet.
		}
		defer conn.Close()
		return conn.WriteTo(&ndp.RouterAdvertisement{RouterLifetime: time.Hour, Options: []ndp.Option{&ndp.PrefixInformation{
			Prefix: netip.MustParseAddr("2001:db8::"), PrefixLength: 64, OnLink: true, AutonomousAddressConfiguration: true,
			ValidLifetime: time.Hour, PreferredLifetime: time.Hour,
		}}}, nil, netip.IPv6LinkLocalAllNodes())
	})
	return err
}

// The test unloads the driver, so it runs before all parallel tests, and no earlier one has a bond.
func TestBondMayHaveTheNameThatTheDriverTakesWhenItIsLoaded(t *testing.T) {
	for _, c := range []struct{ name, prepare, bond string }{
		{"driver is not loaded", "modprobe -r bonding", "bond0"},
		{"driver is loaded", "modprobe -r bonding && modprobe bonding", "bond0"},
		{"another name", "modprobe -r bonding", "lan0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLab(t)
			a := l.guestAsNode()
			a.Run(t, "sh", "-c", c.prepare)
			keys := strings.Replace(bond(1, ""), "bond0", c.bond, 1)
			p := a.start(newWorkload(l.render(spec("macvlan", keys+", vlanID: 120", "enableCoordinator: false")), l.pools(101, 109)))
			l.reaches("the peer reaches the pod", l.peer, p.addrs)
			if bonds := a.Run(t, "cat", "/sys/class/net/bonding_masters"); bonds != c.bond {
				t.Errorf("the node has the bonds %q, want only %s", bonds, c.bond)
			}
		})
	}
}

// guestAsNode makes the guest's first namespace a node until the test ends.
func (l *lab) guestAsNode() *node {
	n := &node{Namespace: guestItself(l.t), lab: l, name: nodeA, host: 11}
	n.plugIn("")
	l.t.Cleanup(func() {
		for _, nic := range []string{"eth0", "e1", "e2"} {
			l.change(n.Namespace, nic, netlink.LinkDel)
		}
	})
	return n
}

func TestOptionThatTheKernelWouldRefuseIsNamed(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a, pools := l.node(nodeA, 11, ""), l.pools(101, 109)
	for keys, words := range map[string]string{
		bond(1, "miimon=0;updelay=200"):   "updelay, which needs miimon",
		bond(1, "lacp_rate=fast"):         "lacp_rate, which has no effect in mode 1",
		bond(4, "primary=e1"):             "primary, which has no effect in mode 4",
		bond(1, "miimon=100;updelay=150"): "use a multiple of miimon",
	} {
		db := newWorkload(l.render(spec("macvlan", keys, "enableCoordinator: false")), pools)
		a.mustStayAsItIs(func() { a.refuses(db, words) })
	}
}
