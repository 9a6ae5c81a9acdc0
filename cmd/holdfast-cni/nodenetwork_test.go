package main

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/nftables"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// upkeep is the container of the node's network on a node, with an agent that talks to it.
type upkeep struct {
	// changes are sent to the container, and reports are its answers to them and to polls in between.
	changes chan nodenet.DesiredStateChange
	reports chan nodenet.ProblemReport
}

// upkeep runs the container of the node's network on a node until the test ends. It sees the namespaces of
// the pods, by their container IDs, and knows the networks of the cluster.
func (m *machine) upkeep(t *testing.T, pods ...*pod) *upkeep {
	t.Helper()
	u := m.ignorant(t, pods...)
	u.changes <- nodenet.DesiredStateChange{Cluster: m.present(t)}
	return u
}

// present returns the settings of the cluster, by the agent of the node.
func (m *machine) present(t *testing.T) *cni.Coordination {
	t.Helper()
	now, err := (&cni.Client{Socket: m.agent.socket}).Coordination(t.Context(), cni.CoordinationRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return now
}

// ignorant is upkeep with an agent that knows nothing yet.
func (m *machine) ignorant(t *testing.T, pods ...*pod) *upkeep {
	t.Helper()
	return m.ignorantWithFlags(t, nil, pods...)
}

func (m *machine) ignorantWithFlags(t *testing.T, flags []string, pods ...*pod) *upkeep {
	t.Helper()
	dir, err := os.MkdirTemp("", "hf")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	names, socket := filepath.Join(dir, "netns"), filepath.Join(dir, "socket")
	if err := os.Mkdir(names, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, p := range pods {
		if err := os.Symlink(p.Path, filepath.Join(names, p.id)); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.Command(filepath.Join(bin, "holdfast-cni"), "node-network", "--socket", socket, "--netns-dir", names, "--requests-dir", m.requests())
	command.Args = append(command.Args, flags...)
	command.Stderr = t.Output()
	m.Do(t, command.Start)
	u := &upkeep{make(chan nodenet.DesiredStateChange, 10), make(chan nodenet.ProblemReport, 1)}
	var talking sync.WaitGroup
	talking.Go(func() { u.talk(t, socket) })
	t.Cleanup(func() {
		talking.Wait()
		if err := command.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := command.Wait(); err != nil {
			t.Errorf("the container of the node's network: %v", err)
		}
	})
	return u
}

// talk talks to the container until the test ends.
func (u *upkeep) talk(t *testing.T, socket string) {
	client, err := nodenet.Dial(t.Context(), socket)
	for err != nil && t.Context().Err() == nil { // it starts
		client, err = nodenet.Dial(t.Context(), socket)
	}
	if err != nil {
		return
	}
	defer client.Close()
	for ask := time.Tick(100 * time.Millisecond); ; {
		var change nodenet.DesiredStateChange
		select {
		case change = <-u.changes:
		case <-ask:
		case <-t.Context().Done():
			return
		}
		report, err := client.Send(t.Context(), change)
		if err != nil {
			if t.Context().Err() == nil {
				t.Error(err)
			}
			return
		}
		select {
		case <-u.reports:
		default:
		}
		u.reports <- report
	}
}

// requests returns the directory in which ADDs on the node leave their requests.
func (m *machine) requests() string { return coordinator.RequestsDir(m.agent.socket) }

// mustStay fails the test unless running pods stay as their ADDs have made them.
func (m *machine) mustStay(t *testing.T, pods ...*pod) {
	t.Helper()
	before := [][]string{state(t, m.Namespace)}
	for _, p := range pods {
		before = append(before, state(t, p.Namespace))
	}
	m.upkeep(t, pods...)
	for range 2 { // the container has looked into all pods when this is back
		m.Run(t, "ip", "neigh", "flush", "nud", "permanent")
		mustBecome(t, m.Namespace, before[0])
	}
	for i, p := range pods {
		mustBe(t, p.Namespace, before[i+1])
	}
}

// soon is for how long a test waits until the node's network is restored. It takes a second or two, and
// longer on a machine that is busy with other tests.
const soon = time.Minute

// mustBecome waits until the namespace is in the earlier state.
func mustBecome(t *testing.T, n *nettest.Namespace, before []string) {
	t.Helper()
	for end := time.Now().Add(soon); time.Now().Before(end); {
		if cmp.Equal(before, state(t, n)) {
			return
		}
	}
	mustBe(t, n, before)
}

// mustCheck waits until a CHECK succeeds.
func mustCheck(t *testing.T, p *pod, name string) {
	t.Helper()
	for end := time.Now().Add(soon); time.Now().Before(end); {
		if p.run(t, "CHECK", name, "").Exit == 0 {
			return
		}
	}
	p.check(t, name, "")
}

// mustReach waits until the server answers.
func mustReach(t *testing.T, what string, from *nettest.Namespace, to netip.AddrPort) {
	t.Helper()
	var err error
	for end := time.Now().Add(soon); time.Now().Before(end); {
		if _, err = from.Ask(t, "tcp", netip.Addr{}, to); err == nil {
			return
		}
	}
	t.Errorf("%s: %v", what, err)
}

// damage is a way in which administrators and their programs remove what they have not made.
type damage struct {
	name string
	do   func(t *testing.T, node *nettest.Namespace, pod string)
}

func damages() []damage {
	ip := func(lines ...string) func(*testing.T, *nettest.Namespace, string) {
		return func(t *testing.T, node *nettest.Namespace, pod string) {
			t.Helper()
			for _, line := range lines {
				node.Run(t, "sh", "-c", fmt.Sprintf("ip "+line, pod))
			}
		}
	}
	all := []damage{
		{"a rule deleted by hand", ip("-4 rule del pref 1000 # %s")},
		{"ip rule flush", ip("-4 rule flush # %s", "-6 rule flush # %s", "-4 rule add pref 32766 lookup main # %s",
			"-4 rule add pref 32767 lookup default # %s", "-6 rule add pref 32766 lookup main # %s")},
		{"systemctl restart systemd-networkd", ip("-4 route flush table 500 # %s", "-6 route flush table 500 # %s", "-4 rule del pref 1000 || true # %s", "-6 rule del pref 1000 || true # %s")},
		{"a neighbour deleted by hand", ip("neigh flush nud permanent dev %s")},
		{"an interface that goes down and up", ip("link set %s down", "link set %[1]s up")},
		{"nft flush ruleset", flushRuleset},
		{"a chain of nftables flushed by hand", flushChain},
	}
	return append(all, damage{"everything at once", func(t *testing.T, node *nettest.Namespace, pod string) {
		for _, d := range all[1:6] {
			d.do(t, node, pod)
		}
	}})
}

func flushRuleset(t *testing.T, node *nettest.Namespace, _ string) {
	t.Helper()
	node.Do(t, func() error {
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		conn.FlushRuleset()
		return conn.Flush()
	})
}

func flushChain(t *testing.T, node *nettest.Namespace, _ string) {
	t.Helper()
	node.Do(t, func() error {
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		table := &nftables.Table{Name: "holdfast", Family: nftables.TableFamilyIPv4}
		conn.FlushChain(&nftables.Chain{Name: "postrouting", Table: table})
		return conn.Flush()
	})
}

// hostEnd returns the node's end of the pod's veth pair.
func (p *pod) hostEnd() string { return "veth" + p.id[:11] }

func TestNodeGetsBackWhatOtherProgramsRemove(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "f1", "", "")
	campus.node.upkeep(t, p)
	before := state(t, campus.node.Namespace)
	for _, d := range damages() {
		t.Run(d.name, func(t *testing.T) {
			d.do(t, campus.node.Namespace, p.hostEnd())
			mustBecome(t, campus.node.Namespace, before)
		})
	}
}

// The container may start, for the first time or again, when everything is lost already.
func TestNodeGetsBackWhatIsGoneBeforeTheContainerStarts(t *testing.T) {
	t.Parallel()
	for _, d := range damages() {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, services)
			p := campus.pod(t, "f2", "", "")
			before := state(t, campus.node.Namespace)
			d.do(t, campus.node.Namespace, p.hostEnd())
			campus.node.upkeep(t, p)
			mustBecome(t, campus.node.Namespace, before)
		})
	}
}

// In mode overlay, the interfaces between pod and node are another plugin's.
func TestNodeGetsBackRoutesToOverlayPods(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.node.pod(t, "f3")
	p.overlay(t, 5)
	p.attach(t, "net1", "eth0", nic{campus.lans[0].at(101), routers(campus.lans[0])})
	p.add(t, "net1", "")
	before := state(t, campus.node.Namespace)
	for _, family := range []string{"-4", "-6"} {
		campus.node.Run(t, "ip", family, "route", "flush", "table", "500")
		campus.node.Run(t, "ip", family, "rule", "del", "pref", "1000")
	}
	campus.node.Run(t, "ip", "neigh", "flush", "nud", "permanent", "dev", "cali5")
	campus.node.upkeep(t, p)
	mustBecome(t, campus.node.Namespace, before)
}

// Rules and routes of other programs stay, also with the priority and in the table of the
// coordinator, and so do networks of pods that the coordinator has not connected.
func TestNetworksOfOthersAreLeftAlone(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p, foreign := campus.pod(t, "f4", ""), campus.node.pod(t, "f5")
	foreign.overlay(t, 6)
	p.attach(t, "net1", "eth1", nic{campus.lans[1].at(101), nil})
	campus.node.Run(t, "ip", "rule", "add", "pref", "1000", "to", "198.51.100.0/24", "lookup", "600")
	campus.node.Run(t, "ip", "route", "add", "198.51.100.7", "dev", "eth0", "table", "500")
	campus.node.Run(t, "ip", "neigh", "add", "10.6.0.77", "lladdr", "02:00:00:00:00:77", "dev", "eth0")
	before, inside := state(t, campus.node.Namespace), state(t, foreign.Namespace)
	campus.node.Run(t, "ip", "-6", "rule", "del", "pref", "1000")
	campus.node.upkeep(t, p, foreign)
	mustBecome(t, campus.node.Namespace, before)
	mustBe(t, foreign.Namespace, inside)
}

// An address that keepalived or kube-vip moves from node to node is reached where it is.
func TestPodsFollowAnAddressThatMoves(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		lan := nettest.NewSwitch(t)
		here := newMachine(t, lan, services, networks.at(11)...)
		there, _ := lan.Host(t, networks.at(12)...)
		move := func(verb string, n *nettest.Namespace) {
			for _, a := range networks.at(250) {
				n.Run(t, "ip", "addr", verb, netip.PrefixFrom(a.Addr(), a.Addr().BitLen()).String(), "dev", "eth0")
			}
		}
		here.Set(t, "0", "ipv6/conf/eth0/accept_dad")
		there.Set(t, "0", "ipv6/conf/eth0/accept_dad")
		move("add", here.Namespace)
		p := here.pod(t, "f6")
		p.underlay(t, networks, 101)
		p.add(t, "eth0", "")
		here.upkeep(t, p)
		here.Serve(t, on(netip.IPv6Unspecified()))
		there.Serve(t, on(netip.IPv6Unspecified()))
		for range 2 {
			move("del", here.Namespace)
			move("add", there)
			for _, a := range networks.at(250) {
				mustReach(t, "the address on another node", p.Namespace, on(a.Addr()))
			}
			move("del", there)
			move("add", here.Namespace)
			for _, a := range networks.at(250) {
				mustReach(t, "the address on the pod's node", p.Namespace, on(a.Addr()))
			}
			mustCheck(t, p, "eth0")
		}
	})
}

// The pod's routes to services lead through the first address of its node. That address may change,
// and may then be another machine's.
func TestPodsFollowTheFirstAddressOfTheirNode(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, networks nets) {
		lan := nettest.NewSwitch(t)
		here := newMachine(t, lan, services, networks.at(11)...)
		p := here.pod(t, "f7")
		p.underlay(t, networks, 101)
		p.add(t, "eth0", "")
		here.upkeep(t, p)
		for _, a := range networks.at(11) {
			here.Run(t, "ip", "addr", "del", a.String(), "dev", "eth0")
		}
		here.Up(t, "eth0", networks.at(12)...)
		other, _ := lan.Host(t, networks.at(11)...)
		serve(t, other, networks.at(11)...)
		for i, network := range networks {
			to := networks.at(11)[i].Addr()
			mustReach(t, "the node's earlier address", p.Namespace, on(to))
			service := netip.AddrPortFrom(virtual(network), 81)
			here.service(t, service, on(to), false)
			reaches(t, "pod to service", p.Namespace, netip.Addr{}, service, networks.at(12)[i].Addr())
		}
		mustCheck(t, p, "eth0")
	})
}

// After a boot, pods may start before the node has its first IPv6 address.
func TestPodsGetAFamilyThatTheirNodeGetsLater(t *testing.T) {
	t.Parallel()
	for late, network := range map[string]netip.Prefix{"IPv4": lan4, "IPv6": lan6} {
		t.Run(late, func(t *testing.T) {
			t.Parallel()
			lan := nettest.NewSwitch(t)
			networks := nets{lan4, lan6}
			first := at(lan4, 11)
			if network == lan4 {
				first = at(lan6, 11)
			}
			here := newMachine(t, lan, services, first)
			p := here.pod(t, "f8")
			p.underlay(t, networks, 101)
			p.add(t, "eth0", "")
			here.upkeep(t, p)
			here.Up(t, "eth0", at(network, 11))
			other, _ := lan.Host(t, networks.at(50)...)
			for _, n := range []*nettest.Namespace{here.Namespace, p.Namespace, other} {
				n.Serve(t, on(netip.IPv6Unspecified()))
			}
			service := netip.AddrPortFrom(virtual(network), 81)
			here.service(t, service, on(at(network, 50).Addr()), false)
			mustReach(t, "the pod to its node", p.Namespace, on(at(network, 11).Addr()))
			mustReach(t, "the node to its pod", here.Namespace, on(at(network, 101).Addr()))
			mustReach(t, "the pod to a service", p.Namespace, service)
			mustCheck(t, p, "eth0")
		})
	}
}

// A runtime may keep the namespaces elsewhere, and a node may lack shared mounts.
func TestPodThatTheContainerDoesNotSeeIsReported(t *testing.T) {
	t.Parallel()
	lan := nettest.NewSwitch(t)
	here := newMachine(t, lan, services, at(lan4, 11))
	p := here.pod(t, "f9")
	p.underlay(t, nets{lan4}, 101)
	p.add(t, "eth0", "")
	before := state(t, here.Namespace)
	reports := here.upkeep(t).reports
	for waited := time.After(soon); ; {
		select {
		case r := <-reports:
			if len(r.Problems) == 0 {
				continue // before the first look
			}
			if len(r.Problems) != 1 || !strings.Contains(r.Problems[0], p.hostEnd()) {
				t.Errorf("the agent learns of %q, want one problem with %s", r.Problems, p.hostEnd())
			}
			mustBe(t, here.Namespace, before)
			return
		case <-waited:
			t.Fatal("the agent learns of no problem")
		}
	}
}
