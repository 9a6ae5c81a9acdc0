//go:build e2e

package kernels

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/internal/testing/linktest"
)

// uplink is what a network's VLAN is on.
type uplink struct {
	name, keys string
	// lag is the mode in which the switch has to join the node's two ports, if any.
	lag string
}

// uplinks returns a NIC, and a bond of each mode with the default options.
func uplinks() []uplink {
	all := []uplink{{name: "nic", keys: "master: [e1]"}}
	for mode, lag := range []string{"balance-xor", "", "balance-xor", "balance-xor", "802.3ad", "", ""} {
		all = append(all, uplink{netlink.BondMode(mode).String(), bond(mode, ""), lag})
	}
	return all
}

func TestWholeNetworks(t *testing.T) {
	t.Parallel()
	for _, cniType := range []string{"macvlan", "ipvlan", "vlan"} {
		for _, u := range uplinks() {
			t.Run(cniType+"-on-"+u.name, func(t *testing.T) { wholeNetwork(t, cniType, u) })
		}
	}
	t.Run("bridge", func(t *testing.T) { wholeNetwork(t, "bridge", uplink{keys: "name: br0"}) })
}

// wholeNetwork has an advertising router, conflicts, a peer, Services, a move and a pulled cable, all in both IP versions.
func wholeNetwork(t *testing.T, cniType string, u uplink) {
	t.Parallel()
	l := newLab(t)
	l.makeReal()
	a, b := l.node(nodeA, 11, u.lag), l.node(nodeB, 12, u.lag)
	if cniType == "bridge" {
		a.addBridge()
		b.addBridge()
	}
	config := l.render(spec(cniType, u.keys+", vlanID: 120"))
	pools := l.pools(foreignHost, 109)

	// The node's first pod creates the links, and has to find the conflict while they come up.
	conflicts := both(l.network, peerHost)
	a.probing().refuses(newWorkload(config, l.pools(peerHost, peerHost)), conflicts[0].String()+" is used by", conflicts[1].String()+" is used by")

	db := newWorkload(config, pools)
	first := a.start(db)
	l.reaches("the peer reaches the pod", l.peer, first.addrs)
	l.reaches("the pod reaches the peer", first.Namespace, both(l.network, peerHost))
	l.isAsDeclared(first)
	l.reaches("the pod reaches its node", first.Namespace, both(nodesNetwork, a.host))
	l.reaches("the node reaches its pod", a.Namespace, first.addrs)
	l.reaches("another node reaches the pod", b.Namespace, first.addrs)
	if cniType == "bridge" {
		// Without the coordinator, the pod's own node cannot serve it, and the pod reaches no Service.
		l.reaches("a client outside reaches the pod's Service", l.router, b.addServices(first.addrs)[0])
	} else {
		services := a.addServices(first.addrs, both(l.network, peerHost))
		l.reaches("a client outside reaches the pod's Service", l.router, services[0])
		l.reaches("the pod reaches a Service", first.Namespace, services[1])
	}
	first.check()

	first.stop()
	if left := strings.Join(linktest.State(t, a.Namespace), "\n"); strings.Contains(left, "link veth") || strings.Contains(left, "table 500") {
		t.Errorf("the pod has left something on its node:\n%s", left)
	}
	l.remember(l.peer, first.addrs)
	l.remember(l.router, first.addrs)
	earlier := l.sw.LearnedMACs(t)
	moved := b.start(db)
	if u.lag == "802.3ad" {
		b.switchReceivesOn("e1", "e2")
	}
	if !slices.Equal(moved.addrs, first.addrs) {
		t.Fatalf("the pod has moved from %s to %s", first.addrs, moved.addrs)
	}
	l.hasLearnt("the peer", l.peer, moved)
	l.hasLearnt("the router", l.router, moved)
	l.reaches("the peer reaches the moved pod", l.peer, moved.addrs)
	b.switchHasSeenOnly(moved, earlier)

	if strings.Contains(u.keys, "bond") {
		for _, nic := range []string{"e1", "e2"} {
			b.pullCable(nic)
			l.reaches(fmt.Sprintf("the peer reaches the pod without the cable of %s", nic), l.peer, moved.addrs)
			b.plugCable(nic)
		}
		return
	}
	a.pullCable("e1")
	a.refuses(newWorkload(config, pools), "no carrier", "cable")
	b.pullCable("e1")
	b.plugCable("e1")
	l.reaches("the peer reaches the pod when its cable is back", l.peer, moved.addrs)
}

// The pod sends nothing by itself, and the switch's port of the former NIC stays up.
func TestIdleIPvlanPodIsReachedWhenItsBondReturnsToThePrimary(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ options, disableIPv6 string }{
		"node with IPv6":    {"primary=e1", "0"},
		"node without IPv6": {"primary=e1;fail_over_mac=active", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			a := l.node(nodeA, 11, "")
			a.Set(t, c.disableIPv6, "ipv6/conf/default/disable_ipv6")
			// A node that forwards IPv6 reports its multicast groups after a change of the NIC, which would teach the switch.
			a.Set(t, "0", "ipv6/conf/default/accept_dad", "ipv6/conf/all/forwarding", "ipv6/conf/default/forwarding")
			p := a.start(newWorkload(l.render(spec("ipvlan", bond(1, c.options)+", vlanID: 120", "enableCoordinator: false")), l.pools(101, 109)))
			p.Set(t, "1", "ipv6/conf/eth0/disable_ipv6")
			// With static entries, neither side sends a broadcast or a probe that would teach the switch.
			four := p.addrs[:1]
			l.reaches("the peer reaches the pod", l.peer, four)
			l.ip(p.Namespace, fmt.Sprintf("neigh change %s dev eth0 nud permanent", both(l.network, peerHost)[0]))
			a.pullCable("e1")
			a.awaitActiveNIC("e2")
			l.reaches("the peer reaches the pod through e2", l.peer, four)
			if c.disableIPv6 == "0" {
				l.ip(l.peer, fmt.Sprintf("neigh change %s dev v120 nud permanent", four[0]))
			}
			a.plugCable("e1")
			a.awaitActiveNIC("e1")
			l.reaches("the peer reaches the pod through e1 again", l.peer, four)
		})
	}
}

// switchReceivesOn fails the test if the switch's bond would drop a frame of one of the node's NICs now.
func (n *node) switchReceivesOn(nics ...string) {
	n.t.Helper()
	for _, nic := range nics {
		n.change(n.sw, n.port(nic), func(port netlink.Link) error {
			if member, ok := port.Attrs().Slave.(*netlink.BondSlave); !ok || member.State != netlink.BondStateActive {
				return fmt.Errorf("the pod has started, and the switch drops the frames of %s: its port is %+v", nic, member)
			}
			return nil
		})
	}
}

func (n *node) awaitActiveNIC(name string) {
	n.t.Helper()
	n.within(patience, name+" is the bond's active NIC", func() (err error) {
		n.change(n.Namespace, name, func(nic netlink.Link) error {
			if member, ok := nic.Attrs().Slave.(*netlink.BondSlave); !ok || member.State != netlink.BondStateActive {
				err = fmt.Errorf("it is %+v", member)
			}
			return nil
		})
		return err
	})
}

// The plugin vlan ignores the MAC address that a pod names, and ipvlan cannot give it.
func TestPodGetsTheMACAddressThatItNamesOrDoesNotStart(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a, pools := l.node(nodeA, 11, ""), l.pools(101, 109)
	named := func(cniType, master string) workload {
		w := newWorkload(l.render(spec(cniType, "master: ["+master+"], vlanID: 120")), pools)
		w.mac = "02:00:00:00:07:01"
		return w
	}
	p := a.start(named("vlan", "e1"))
	if link := p.Run(t, "ip", "link", "show", "eth0"); !strings.Contains(link, "02:00:00:00:07:01") {
		t.Errorf("the pod has %s", link)
	}
	a.switchHasSeenOnly(p, nil)
	a.refuses(named("ipvlan", "e2"), "an ipvlan interface has the MAC address of its node", "use macvlan")
}

func TestGatewayDetectionFindsAVLANThatTheSwitchLacks(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.node(nodeProbing, 11, "").refuses(newWorkload(l.render(spec("macvlan", "master: [e1], vlanID: 121")), l.pools(101, 109)), "does not answer")
}

func TestPodThatLinuxHasNoRoomForIsToldTheCause(t *testing.T) {
	t.Parallel()
	const tagged = "master: [e1], vlanID: 120"
	for _, c := range [][3]string{
		{"vlan", "vlan", "VLAN 120 of e1 is taken on this node by the vlan interface eth0 of the pod with the address POD"},
		{"vlan", "macvlan", "VLAN 120 of e1 is taken on this node by the vlan interface eth0 of the pod with the address POD"},
		{"macvlan", "vlan", "VLAN 120 of e1 is taken on this node by the vlan interface e1.120"},
		{"macvlan", "ipvlan", "e1.120 cannot carry ipvlan interfaces on this node, because it carries the macvlan interface eth0 of the pod with the address POD"},
		{"ipvlan", "macvlan", "e1.120 cannot carry macvlan interfaces on this node, because it carries the ipvlan interface eth0 of the pod with the address POD"},
	} {
		t.Run(c[1]+"-after-"+c[0], func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			a, pools := l.node(nodeA, 11, ""), l.pools(101, 109)
			config := l.render(spec(c[0], tagged))
			p := a.start(newWorkload(config, pools))
			a.refuses(newWorkload(l.render(spec(c[1], tagged)), pools), strings.Replace(c[2], "POD", p.addrs[0].String(), 1), "Linux allows")
			if c[0] == "vlan" { // The advice is macvlan for all networks. Otherwise it is one type for all.
				p.stop()
				config = l.render(spec("macvlan", tagged))
				p = a.start(newWorkload(config, pools))
			}
			l.reaches("the pod reaches a second one of its network", p.Namespace, a.start(newWorkload(config, pools)).addrs)
		})
	}
}

func TestPodIsInItsVLANOnceTheBridgeFiltersAsAdvised(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a := l.node(nodeA, 11, "")
	a.ip(a.Namespace, "link add br0 up type bridge; link set e1 master br0")
	w := newWorkload(l.render(spec("bridge", "name: br0, vlanID: 120")), l.pools(101, 109))
	a.refuses(w, "`ip link set br0 type bridge vlan_filtering 1` and `bridge vlan add dev UPLINK vid 120`")
	a.ip(a.Namespace, "link set br0 type bridge vlan_filtering 1")
	a.change(a.Namespace, "e1", addVLAN)
	l.reaches("the peer reaches the pod", l.peer, a.start(w).addrs)
}
