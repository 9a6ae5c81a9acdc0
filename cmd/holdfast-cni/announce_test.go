package main

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// deafHost returns a host that ignores gratuitous ARP and unsolicited advertisements.
func deafHost(t *testing.T, lan *nettest.Switch, addrs ...netip.Prefix) *nettest.Namespace {
	t.Helper()
	host, _ := lan.Host(t, addrs...)
	host.Set(t, "1", "ipv4/conf/eth0/drop_gratuitous_arp", "ipv6/conf/eth0/drop_unsolicited_na")
	return host
}

// rememberEarlierPod makes a host cache another MAC address for each of the addresses.
func rememberEarlierPod(t *testing.T, host *nettest.Namespace, addrs ...netip.Prefix) {
	t.Helper()
	for _, a := range addrs {
		host.Run(t, "ip", "neigh", "replace", a.Addr().String(), "lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "reachable")
	}
}

func macOf(t *testing.T, n *nettest.Namespace) string {
	t.Helper()
	return strings.Fields(n.Run(t, "ip", "-brief", "link", "show", "eth0"))[2]
}

func TestGatewayThatIgnoresAnnouncementsLearnsOfAMovedPod(t *testing.T) {
	t.Parallel()
	networks, lan := nets{lan4, lan6}, nettest.NewSwitch(t)
	router := deafHost(t, lan, networks.at(1)...)
	p := newMachine(t, lan, "", networks.at(11)...).pod(t, "a1")
	p.underlay(t, networks, 101)
	rememberEarlierPod(t, router, networks.at(101)...)
	p.add(t, "eth0", "")
	for _, a := range networks.at(101) {
		awaitNeighbour(t, router, a.Addr(), macOf(t, p.Namespace))
	}
}

// The network's IPAM leaves the announcement to the coordinator, because it does not know the SpiderCoordinator.
func TestCoordinatorThatTheClusterHasTurnedOffStillAnnounces(t *testing.T) {
	t.Parallel()
	networks, lan := nets{lan4, lan6}, nettest.NewSwitch(t)
	router, node := deafHost(t, lan, networks.at(1)...), newMachine(t, lan, "", networks.at(11)...)
	node.agent = newAgent(t, 200, `{"mode":"disabled"}`)
	p := node.pod(t, "a3")
	p.underlay(t, networks, 101)
	rememberEarlierPod(t, router, networks.at(101)...)
	p.add(t, "eth0", "")
	for _, a := range networks.at(101) {
		awaitNeighbour(t, router, a.Addr(), macOf(t, p.Namespace))
	}
}

// A client that keeps trying finds the new pod before the coordinator has changed the MAC address.
func TestHostThatAskedBeforeTheMACPrefixWasAppliedLearnsTheFinalAddress(t *testing.T) {
	t.Parallel()
	networks, lan := nets{lan4, lan6}, nettest.NewSwitch(t)
	client := deafHost(t, lan, networks.at(2)...)
	p := newMachine(t, lan, "", networks.at(11)...).pod(t, "a2")
	p.attach(t, "eth0", "eth0", nic{addrs: networks.at(101)})
	serve(t, p.Namespace, networks.at(101)...)
	for _, a := range networks.at(101) {
		mustReach(t, "the pod", client, on(a.Addr()))
	}
	p.add(t, "eth0", `,"podMACPrefix":"0a:1b"`)
	for _, a := range networks.at(101) {
		awaitNeighbour(t, client, a.Addr(), "0a:1b:0a:06:00:65")
	}
}

// The test configures the interface as the plugins vlan and host-device do, which announce nothing themselves.
func TestAddressesAreAnnouncedWithoutTheCoordinator(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"down", "up"} {
		t.Run("link is "+state, func(t *testing.T) {
			t.Parallel()
			networks, lan, pod := nets{lan4, lan6}, nettest.NewSwitch(t), nettest.New(t)
			host, _ := lan.Host(t, networks.at(2)...)
			node, _ := lan.Host(t)
			node.Run(t, "ip", "link", "add", "link", "eth0", "name", "new", "netns", pod.Path, "type", "macvlan")
			pod.Run(t, "ip", "link", "set", "new", "name", "eth0", state)
			rememberEarlierPod(t, host, networks.at(101)...)
			agent := newAgent(t, 200, `{"addresses": [{"prefix": "10.6.0.101/16"}, {"prefix": "fd00:6::65/64"}]}`)
			mustSucceed(t, runPlugin(t, "spiderpool", network("1.0.0", agent.socket, "", ""), environment("ADD", "CNI_NETNS="+pod.Path)...))
			for _, a := range networks.at(101) {
				pod.Run(t, "ip", "address", "add", a.String(), "dev", "eth0")
			}
			pod.Run(t, "ip", "link", "set", "eth0", "up")
			for _, a := range networks.at(101) {
				awaitNeighbour(t, host, a.Addr(), macOf(t, pod))
			}
		})
	}
}

func TestInterfaceOfAMachineAnnouncesNothing(t *testing.T) {
	t.Parallel()
	pod := nettest.New(t)
	nettest.NewSwitch(t).Plug(t, pod, "eth0")
	agent := newAgent(t, 200, `{"addresses": [{"prefix": "10.6.0.101/16"}], "machine": true}`)
	mustSucceed(t, runPlugin(t, "spiderpool", network("1.0.0", agent.socket, "", ""), environment("ADD", "CNI_NETNS="+pod.Path)...))
	if notify := pod.Get(t, "ipv4/conf/eth0/arp_notify"); notify != "0" {
		t.Errorf("arp_notify is %q, so a migration's target would draw the machine's traffic", notify)
	}
}

func TestEveryKindOfNetworkTellsARouterThatIgnoresAnnouncements(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ links, conf string }{
		"bridge":                      {connectedBridge, render(t, `{cniType: bridge, bridge: {name: br0}}`)},
		"bridge written by hand":      {connectedBridge, handWritten("")},
		"macvlan without coordinator": {"", render(t, `{cniType: macvlan, enableCoordinator: false, macvlan: {master: [up0]}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, router, own := newLinkNode(t, true, c.links), nettest.New(t), netip.MustParsePrefix("10.6.0.101/16")
			n.ip(t, "link set sw0 down", "link set sw0 name eth0 netns "+router.Path)
			router.Up(t, "eth0", netip.MustParsePrefix("10.6.0.1/16"))
			router.Set(t, "1", "ipv4/conf/eth0/drop_gratuitous_arp")
			rememberEarlierPod(t, router, own)
			awaitNeighbour(t, router, own.Addr(), attributes(t, n.mustStartPod(t, c.conf), "net1").HardwareAddr.String())
		})
	}
}

func TestIPAMLeavesTheInterfaceDownIfTheCoordinatorAnnounces(t *testing.T) {
	t.Parallel()
	pod := nettest.New(t)
	nettest.NewSwitch(t).Plug(t, pod, "eth0")
	agent := newAgent(t, 200, `{"addresses": [{"prefix": "10.6.0.101/16"}]}`)
	mustSucceed(t, runPlugin(t, "spiderpool", network("1.0.0", agent.socket, "", `,"announce":false`), environment("ADD", "CNI_NETNS="+pod.Path)...))
	if flags := attributes(t, pod, "eth0").Flags; flags&net.FlagUp != 0 {
		t.Errorf("the interface is %s", flags)
	}
}
