package firewall

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
)

// The servers of all hosts listen on these ports.
const web, other = 80, 81

// lan is a LAN with nodes, in one IP version. Each address has a network of 0 to 2, and a host.
type lan struct {
	*testing.T
	is6   bool
	link  *nettest.Switch
	nodes []*node
	// isolated is what the controller would publish.
	isolated rules.Set
}

// These are the networks of a lan.
const onLAN, ofCluster, ofServices = 0, 1, 2

func inBothVersions(t *testing.T, test func(*lan)) {
	t.Parallel()
	for _, version := range []int{4, 6} {
		t.Run(fmt.Sprint("IPv", version), func(t *testing.T) { test(&lan{T: t, is6: version == 6, link: nettest.NewSwitch(t)}) })
	}
}

func (l *lan) addr(network, host int) netip.Addr {
	if l.is6 {
		return netip.MustParseAddr(fmt.Sprintf("fd00:6:%d::%x", network, host))
	}
	return netip.AddrFrom4([4]byte{10, 6, byte(network), byte(host)})
}

func (l *lan) prefix(network, host int) netip.Prefix {
	addr := l.addr(network, host)
	return netip.PrefixFrom(addr, addr.BitLen()-8)
}

type host struct {
	*nettest.Namespace
	name string
	addr netip.Addr
}

func (l *lan) serve(name string, n *nettest.Namespace, addr netip.Addr) host {
	n.Serve(l.T, netip.AddrPortFrom(addr, web))
	n.Serve(l.T, netip.AddrPortFrom(addr, other))
	return host{n, name, addr}
}

func (l *lan) host(number int) host {
	n, _ := l.link.Host(l.T, l.prefix(onLAN, number))
	return l.serve(fmt.Sprint("host ", number), n, l.addr(onLAN, number))
}

type node struct {
	host
	*Firewall
	state rules.Node
}

// node adds a node that translates as kube-proxy does: the Service with a host's number leads to that host on the LAN,
// and so does the NodePort 30000 more than that number. Everything that it forwards to the LAN is masqueraded.
func (l *lan) node(number int, backends ...int) *node {
	n := &node{host: l.host(number)}
	n.Firewall = &Firewall{NodeNetns: n.Path, NetnsDir: l.TempDir(), Print: func(line string) { l.Log(line) }}
	n.state = rules.Node{
		Addrs: []netip.Addr{n.addr}, Sandboxes: map[string][]rules.Interface{}, PodNetworks: []netipx.IPRange{netipx.RangeOfPrefix(l.prefix(ofCluster, 0))},
	}
	n.Set(l.T, "1", "ipv4/ip_forward", "ipv6/conf/all/forwarding")
	n.Set(l.T, "0", "ipv4/conf/all/rp_filter", "ipv4/conf/eth0/rp_filter", "ipv4/conf/default/rp_filter")
	f := families()[0]
	if l.is6 {
		f = families()[1]
	}
	l.must(inNamespace(n.Path, func(k *kernel) error {
		table := k.AddTable(&nftables.Table{Name: "proxy", Family: nftables.TableFamily(f.protocol)})
		dnat := k.AddChain(&nftables.Chain{Table: table, Name: "dnat", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest})
		snat := k.AddChain(&nftables.Chain{Table: table, Name: "snat", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource})
		for _, b := range backends {
			toBackend := &expr.Immediate{Register: 1, Data: l.addr(onLAN, b).AsSlice()}
			k.AddRule(&nftables.Rule{Table: table, Chain: dnat, Exprs: append(f.addr(f.destination),
				&expr.Cmp{Register: 1, Data: l.addr(ofServices, b).AsSlice()}, toBackend, &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.protocol), RegAddrMin: 1})})
			k.AddRule(&nftables.Rule{Table: table, Chain: dnat, Exprs: []expr.Any{
				destinationPort(1), &expr.Cmp{Register: 1, Data: binaryutil.BigEndian.PutUint16(uint16(30000 + b))},
				toBackend, &expr.Immediate{Register: 2, Data: binaryutil.BigEndian.PutUint16(web)},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.protocol), RegAddrMin: 1, RegProtoMin: 2},
			}})
		}
		k.AddRule(&nftables.Rule{Table: table, Chain: snat, Exprs: append(stateIs(expr.CtStateBitNEW), &expr.Masq{})})
		return k.Flush()
	}))
	l.nodes = append(l.nodes, n)
	return n
}

// connect gives a pod a veth pair to its node, through which it reaches that node and some networks.
func (l *lan) connect(n *node, pod *nettest.Namespace, ifname string, addr netip.Addr, networks ...int) {
	outer, podMAC, nodeMAC := fmt.Sprint("veth", addr.As16()[15]), "02:00:00:00:00:01", "02:00:00:00:00:02"
	n.host.Run(l.T, "ip", "link", "add", outer, "address", nodeMAC, "up", "type", "veth", "peer", ifname, "address", podMAC, "netns", pod.Path)
	if ifname == vethName {
		pod.Up(l.T, ifname)
	} else {
		pod.Up(l.T, ifname, netip.PrefixFrom(addr, addr.BitLen()))
	}
	pod.Set(l.T, "0", "ipv4/conf/all/rp_filter", "ipv4/conf/eth0/rp_filter", "ipv4/conf/"+ifname+"/rp_filter")
	n.host.Run(l.T, "sh", "-ec", fmt.Sprintf("ip route add %s dev %s; ip neigh add %[1]s dev %[2]s lladdr %s", addr, outer, podMAC))
	script := fmt.Sprintf("ip route add %s dev %s; ip neigh add %[1]s dev %[2]s lladdr %s", n.addr, ifname, nodeMAC)
	for _, network := range networks {
		script += fmt.Sprintf("; ip route add %s via %s dev %s src %s", l.prefix(network, 0), n.addr, ifname, addr)
	}
	pod.Run(l.T, "sh", "-ec", script)
}

// pod adds a pod with eth0 on the LAN.
func (l *lan) pod(n *node, number int) host {
	pod, name := nettest.New(l.T), fmt.Sprint("pod-", number)
	n.Macvlan(l.T, "eth0", pod, "eth0", l.prefix(onLAN, number))
	l.connect(n, pod, vethName, l.addr(onLAN, number), ofCluster, ofServices)
	l.must(os.Symlink(pod.Path, filepath.Join(n.NetnsDir, name)))
	n.state.Sandboxes[name] = []rules.Interface{{Name: "eth0", Namespace: "shop", Addrs: []netip.Addr{l.addr(onLAN, number)}}}
	return l.serve(name, pod, l.addr(onLAN, number))
}

// clusterPod adds a pod of the cluster's own network, which the other nodes have a route to.
func (l *lan) clusterPod(n *node, number int) host {
	pod, addr := nettest.New(l.T), l.addr(ofCluster, number)
	l.connect(n, pod, "eth0", addr, onLAN, ofServices)
	for _, another := range l.nodes {
		if another != n {
			another.host.Run(l.T, "ip", "route", "add", addr.String(), "via", n.addr.String())
		}
	}
	return l.serve(fmt.Sprint("cluster pod ", number), pod, addr)
}

// isolate lets the node of a pod know of its policies.
func (l *lan) isolate(pod host, d rules.Direction, ids ...string) {
	for _, n := range l.nodes {
		if interfaces := n.state.Sandboxes[pod.name]; interfaces != nil {
			interfaces[0].Isolation[d] = rules.Isolation{Isolated: true, Policies: ids}
		}
	}
}

// publish lets all nodes know that a pod is isolated for ingress.
func (l *lan) publish(pod host, ids ...string) {
	l.isolated.Groups = append(l.isolated.Groups, rules.Group{Policies: ids, Ranges: rules.Ranges([]netip.Addr{pod.addr})})
}

func setOf(port uint16, hosts ...host) *rules.Set {
	var addrs []netip.Addr
	for _, h := range hosts {
		addrs = append(addrs, h.addr)
	}
	return &rules.Set{Groups: []rules.Group{{Port: port, Ranges: rules.Ranges(addrs)}}}
}

func allows(d rules.Direction, list ...rules.Rule) *rules.Policy {
	p := &rules.Policy{Name: "shop/policy"}
	p.Rules[d] = list
	return p
}

// apply sends a change to all nodes, with their own state and the sets of nodes and isolated pods.
func (l *lan) apply(sets map[string]*rules.Set, policies map[string]*rules.Policy) {
	l.Helper()
	var nodes []host
	for _, n := range l.nodes {
		nodes = append(nodes, n.host)
	}
	all := map[string]*rules.Set{rules.NodesSet: setOf(0, nodes...), rules.IsolatedPrefix + "shop": new(l.isolated)}
	maps.Copy(all, sets)
	for _, n := range l.nodes {
		if report := n.Apply(rules.Change{Whole: n.written == nil, Sets: all, Policies: policies, Node: &n.state}); len(report.Problems) > 0 {
			l.Fatal(report.Problems)
		}
	}
}

func (l *lan) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// expect fails unless a connection by TCP succeeds or fails, as wanted. The kernel delivers a packet between
// namespaces at once, so a short silence means that it was dropped.
func (l *lan) expect(want bool, from host, to netip.Addr, port uint16) {
	l.Helper()
	timeout := map[bool]time.Duration{true: 10 * time.Second, false: 50 * time.Millisecond}[want]
	var failed error
	from.Do(l.T, func() error {
		conn, err := (&net.Dialer{Timeout: timeout}).DialContext(l.Context(), "tcp", netip.AddrPortFrom(to, port).String())
		if failed = err; err == nil {
			return conn.Close()
		}
		return nil
	})
	if silence, ok := failed.(net.Error); want && failed != nil || !want && !(ok && silence.Timeout()) {
		l.Errorf("from %s to %s, port %d: %v, want a connection: %t", from.name, to, port, failed, want)
	}
}

func (l *lan) hasTable(h host) (has bool) {
	l.must(inNamespace(h.Path, func(k *kernel) error {
		_, err := k.ListTableOfFamily(TableName, nftables.TableFamilyINet)
		has = err == nil
		return nil
	}))
	return has
}
