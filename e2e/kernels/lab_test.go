//go:build e2e

package kernels

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/linktest"
)

// A network N has the subnets 10.N.0.0/24 and fd00:N::/64. These are the networks that all labs have.
const nodesNetwork, servicesNetwork = 254, 255

// These hosts have the same numbers in each lab.
const routerHost, peerHost, foreignHost = 1, 50, 101

// lab is a switch that filters VLANs, with a router and a peer behind tagged links. The nodes' network is untagged,
// and the pods' network is VLAN 120.
type lab struct {
	t                *testing.T
	sw, router, peer *nettest.Namespace
	// network is the number of the pods' network.
	network int
}

func newLab(t *testing.T) *lab {
	l := &lab{t: t, sw: newHost(t), router: newHost(t), peer: newHost(t), network: int(cluster.labs.Add(1))}
	l.sw.Set(t, "1", "ipv6/conf/default/disable_ipv6")
	l.sw.Set(t, "0", "bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables", "bridge/bridge-nf-call-arptables")
	l.router.Set(t, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding")
	l.ip(l.sw, "link add sw up type bridge vlan_filtering 1 mcast_snooping 0;"+cable("router", l.router, "eth0")+cable("peer", l.peer, "eth0"))
	l.trunk("router", "peer")
	const tagged = "link set eth0 up; link add link eth0 name v120 up type vlan id 120;"
	l.ip(l.router, tagged+addresses("eth0", nodesNetwork, routerHost)+addresses("v120", l.network, routerHost))
	l.ip(l.peer, tagged+addresses("v120", l.network, peerHost)+routes("default", "default", both(l.network, routerHost)))
	serve(t, l.peer)
	return l
}

// makeReal has the router advertise the pods' prefix, and gives the peer the first addresses of the usual pools.
func (l *lab) makeReal() {
	l.t.Helper()
	l.ip(l.peer, addresses("v120", l.network, foreignHost))
	l.peer.Set(l.t, "0", "ipv6/conf/v120/accept_ra")
	l.router.Advertise(l.t, "v120", nettest.Advertisement{Prefix: netip.PrefixFrom(both(l.network, 0)[1], 64)})
}

// isAsDeclared ends the test unless a pod has learned the router, and has and uses only the addresses of its pools.
func (l *lab) isAsDeclared(p *pod) {
	l.t.Helper()
	l.within(patience, "the pod hears the router", func() error {
		if counter := strings.Fields(p.Run(l.t, "grep", "InRouterAdvertisements", "/proc/net/dev_snmp6/eth0")); counter[1] == "0" {
			return errors.New("no advertisement has come")
		}
		return nil
	})
	if formed := p.Run(l.t, "ip", "-6", "address", "show", "dynamic"); formed != "" {
		l.t.Errorf("the pod has formed an address:\n%s", formed)
	}
	for family, own := range p.addrs {
		seen, err := p.Ask(l.t, "tcp", netip.Addr{}, netip.AddrPortFrom(both(l.network, peerHost)[family], serverPort))
		if seen != own.String() || own == both(l.network, foreignHost)[family] {
			l.t.Errorf("the pod has %s, the peer sees %q (%v), and a foreign host has %s", own, seen, err, both(l.network, foreignHost))
		}
	}
}

// switchHasSeenOnly fails the test if the switch has a MAC address on a node's ports that is neither the pod's nor one
// of the node's own links, or if it lacks the pod's.
func (n *node) switchHasSeenOnly(p *pod, earlier map[string]string) {
	n.t.Helper()
	own := strings.Fields(p.Run(n.t, "ip", "-brief", "link", "show", "eth0"))[2]
	ofNode, table := n.Run(n.t, "ip", "link"), n.sw.LearnedMACs(n.t)
	isOfNode := func(port string) bool { return strings.HasSuffix(port, n.port("")) }
	for mac, port := range table {
		if isOfNode(port) && mac != own && earlier[mac] == "" && !strings.Contains(ofNode, mac) {
			n.t.Errorf("the switch has seen %s on %s, and the pod has %s", mac, port, own)
		}
	}
	// A bond in the mode balance-tlb or balance-alb sends from the MAC addresses of its NICs.
	if !isOfNode(table[own]) && !strings.Contains(n.Run(n.t, "ip", "-details", "link"), "lb ") {
		n.t.Errorf("the switch has the pod's %s on port %q", own, table[own])
	}
}

// newHost returns a namespace whose IPv6 addresses work at once.
func newHost(t *testing.T) *nettest.Namespace {
	n := linktest.NewNamespace(t)
	n.Set(t, "0", "ipv6/conf/default/accept_dad")
	return n
}

// both returns the IPv4 and the IPv6 address of a host in a network.
func both(network, host int) []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(fmt.Sprintf("10.%d.0.%d", network, host)), netip.MustParseAddr(fmt.Sprintf("fd00:%d::%d", network, host))}
}

// cable, addresses and routes return commands of the program ip.

func cable(port string, to *nettest.Namespace, nic string) string {
	return fmt.Sprintf("link add %s type veth peer name %s netns %s;", port, nic, to.Path)
}

func addresses(link string, network, host int) string {
	a := both(network, host)
	return fmt.Sprintf("addr add %s/24 dev %s; addr add %s/64 dev %[2]s nodad;", a[0], link, a[1])
}

func routes(to4, to6 string, via []netip.Addr) string {
	return fmt.Sprintf("route add %s via %s; route add %s via %s;", to4, via[0], to6, via[1])
}

func (l *lab) ip(n *nettest.Namespace, commands string) {
	l.t.Helper()
	linktest.IP(l.t, n, commands)
}

// change calls a function of package netlink for a link, which costs less than a process.
func (l *lab) change(n *nettest.Namespace, name string, change func(netlink.Link) error) {
	l.t.Helper()
	n.Do(l.t, func() error {
		link, err := netlink.LinkByName(name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return change(link)
	})
}

// addVLAN adds VLAN 120 to a bridge's port.
func addVLAN(port netlink.Link) error {
	return netlink.BridgeVlanAdd(port, 120, false, false, false, true)
}

// trunk makes links ports of the switch, with both networks.
func (l *lab) trunk(ports ...string) {
	l.t.Helper()
	for _, name := range ports {
		l.change(l.sw, name, func(port netlink.Link) error {
			sw, err := netlink.LinkByName("sw")
			if err != nil {
				return err
			}
			return errors.Join(netlink.LinkSetMaster(port, sw), addVLAN(port), netlink.LinkSetUp(port))
		})
	}
}

// node has its addresses on eth0, and two further NICs without addresses, e1 and e2.
type node struct {
	*nettest.Namespace
	*lab
	// name is the Node whose agent the plugins ask.
	name string
	host int
}

// node adds a node. If lag is not empty, the switch joins the ports of e1 and e2 in a bond of that mode.
func (l *lab) node(name string, host int, lag string) *node {
	n := &node{Namespace: linktest.NewNamespace(l.t), lab: l, name: name, host: host}
	n.plugIn(lag)
	return n
}

func (n *node) plugIn(lag string) {
	commands := cable(n.port("eth0"), n.Namespace, "eth0") + cable(n.port("e1"), n.Namespace, "e1") + cable(n.port("e2"), n.Namespace, "e2")
	ports := []string{n.port("eth0"), n.port("e1"), n.port("e2")}
	if lag != "" {
		commands += fmt.Sprintf("link add %s type bond mode %s miimon 100; link set %s master %[1]s; link set %[4]s master %[1]s", n.port("lag"), lag, ports[1], ports[2])
		ports = []string{ports[0], n.port("lag")}
	}
	n.ip(n.sw, commands)
	n.trunk(ports...)
	n.Set(n.t, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/conf/all/rp_filter")
	n.Set(n.t, "0", "ipv6/conf/eth0/accept_dad")
	n.ip(n.Namespace, "link set eth0 up; link set e1 up; link set e2 up;"+addresses("eth0", nodesNetwork, n.host)+routes("default", "default", both(nodesNetwork, routerHost)))
	serve(n.t, n.Namespace)
}

// guestItself returns the guest's first namespace. Only that has what drivers create, and shows its NICs in /sys.
func guestItself(t *testing.T) *nettest.Namespace {
	n := linktest.NewNamespace(t)
	n.Do(t, func() error {
		first, err := os.Open("/proc/1/ns/net")
		if err != nil {
			return err
		}
		defer first.Close()
		return unix.Setns(int(first.Fd()), unix.CLONE_NEWNET)
	})
	return n
}

// port returns the switch's port for a NIC of the node.
func (n *node) port(nic string) string { return fmt.Sprint(nic, "-", n.host) }

func (n *node) pullCable(nic string) { n.change(n.sw, n.port(nic), netlink.LinkSetDown) }
func (n *node) plugCable(nic string) { n.change(n.sw, n.port(nic), netlink.LinkSetUp) }

// probing returns the same node with an agent that asks for conflict and gateway detection.
func (n *node) probing() *node {
	other := *n
	other.name = nodeProbing
	return &other
}

// addBridge gives the node the bridge br0, which filters VLANs and has the uplink e1.
func (n *node) addBridge() {
	n.ip(n.Namespace, "link add br0 up type bridge vlan_filtering 1; link set e1 master br0")
	n.change(n.Namespace, "e1", addVLAN)
}

// addServices does kube-proxy's work for a Service with each of the backends, and returns their addresses. The router
// reaches Services through this node, so a lab has them on one node only.
func (n *node) addServices(backends ...[]netip.Addr) (services [][]netip.Addr) {
	for i := range backends {
		services = append(services, both(servicesNetwork, i+1))
	}
	for family, program := range []string{"iptables-restore", "ip6tables-restore"} {
		rules := "*nat;"
		for i, backend := range backends {
			rules += fmt.Sprintf("-A PREROUTING -d %s -j DNAT --to-destination %s;", services[i][family], backend[family])
		}
		rules += fmt.Sprintf("-A POSTROUTING -s %s -m conntrack --ctstate DNAT -j MASQUERADE;COMMIT", both(nodesNetwork, routerHost)[family])
		linktest.Feed(n.t, n.Namespace, rules, program)
	}
	n.ip(n.router, routes("10.255.0.0/16", "fd00:255::/112", both(nodesNetwork, n.host)))
	return services
}

const serverPort = 8080

// serve answers on all addresses of a namespace, in both IP versions.
func serve(t *testing.T, n *nettest.Namespace) {
	n.Serve(t, netip.AddrPortFrom(netip.IPv4Unspecified(), serverPort))
}

// patience is how long a link may need to carry traffic. It is far below the time in which a switch forgets a port.
const patience = 10 * time.Second

// within ends the test unless check passes within the limit.
func (l *lab) within(limit time.Duration, what string, check func() error) {
	l.t.Helper()
	if err := apitest.Await(l.t.Context(), limit, what, func(context.Context) error { return check() }); err != nil {
		l.t.Fatal(err)
	}
}

// reaches ends the test unless a namespace gets an answer from each of the addresses.
func (l *lab) reaches(what string, from *nettest.Namespace, to []netip.Addr) {
	l.t.Helper()
	for _, addr := range to {
		l.within(patience, what, func() error {
			_, err := from.Ask(l.t, "tcp", netip.Addr{}, netip.AddrPortFrom(addr, serverPort))
			return err
		})
	}
}

// remember makes a neighbour of the pods cache an earlier MAC address for each of the addresses.
func (l *lab) remember(n *nettest.Namespace, addrs []netip.Addr) {
	l.t.Helper()
	l.change(n, "v120", func(link netlink.Link) (err error) {
		for _, addr := range addrs {
			entry := netlink.Neigh{LinkIndex: link.Attrs().Index, IP: addr.AsSlice(), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 1}, State: netlink.NUD_STALE}
			err = errors.Join(err, netlink.NeighSet(&entry))
		}
		return err
	})
}

// hasLearnt ends the test unless a neighbour, which sends nothing, comes to cache the pod's MAC address.
func (l *lab) hasLearnt(who string, n *nettest.Namespace, p *pod) {
	l.t.Helper()
	var mac string
	l.change(p.Namespace, "eth0", func(link netlink.Link) error { mac = link.Attrs().HardwareAddr.String(); return nil })
	for _, addr := range p.addrs {
		l.within(3*time.Second, fmt.Sprintf("%s learns that %s is at %s", who, addr, mac), func() error {
			var cache []netlink.Neigh
			n.Do(l.t, func() (err error) { cache, err = netlink.NeighList(0, netlink.FAMILY_ALL); return err })
			for _, entry := range cache {
				if entry.IP.Equal(addr.AsSlice()) && entry.HardwareAddr.String() == mac {
					return nil
				}
			}
			return errors.New("its cache has another MAC address")
		})
	}
}

// mustSay fails the test unless an error has each of the words.
func mustSay(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, word := range words {
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("the user is told %v, want %q", err, word)
		}
	}
}
