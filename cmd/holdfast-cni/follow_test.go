package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// requested returns the files with the requests of ADDs on the node.
func (m *machine) requested(t *testing.T) (paths []string) {
	t.Helper()
	entries, err := os.ReadDir(m.requests())
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		paths = append(paths, filepath.Join(m.requests(), entry.Name()))
	}
	return paths
}

// CHECK asks the agent for the present settings, and misses what an ADD would make by them.
func TestRunningPodsFollowTheSettingsOfTheCluster(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{
		"services get a second network":  `,"serviceCIDR":["10.96.0.0/12","fd00:96::/112","10.112.0.0/24","fd00:97::/112"],"overlayPodCIDR":["10.244.0.0/16"]`,
		"pods get a second network":      `,"serviceCIDR":["10.96.0.0/12","fd00:96::/112"],"overlayPodCIDR":["10.244.0.0/16","10.245.0.0/16","fd00:245::/64"]`,
		"hijackCIDR":                     services + `,"hijackCIDR":["198.18.0.0/15","169.254.20.10/32","fd00:198::/64"]`,
		"policyRoutes":                   services + `,"policyRoutes":[{"dst":"203.0.113.0/24","gw":"10.6.0.4"},{"dst":"203.0.113.0/24","gw":"10.7.0.4"},{"dst":"2001:db8:9::/64","gw":"fd00:6::4"}]`,
		"hostRuleTable":                  services + `,"hostRuleTable":600`,
		"there was no SpiderCoordinator": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := services
			if settings == "" {
				first, settings = "", services
			}
			campus := newCampus(t, first)
			one, two := campus.pod(t, "b1", ""), campus.node.pod(t, "b2")
			two.overlay(t, 5)
			for i, lan := range []string{"eth0", "eth1"} {
				two.attach(t, []string{"net1", "net2"}[i], lan, nic{campus.lans[i].at(102), routers(campus.lans[i])})
				two.add(t, []string{"net1", "net2"}[i], "")
			}
			three := campus.node.pod(t, "b3")
			for i, name := range []string{"eth0", "net1"} {
				three.attach(t, name, []string{"eth0", "eth1"}[i], nic{campus.lans[i].at(103), routers(campus.lans[i])})
				three.add(t, name, "")
			}
			pods := []*pod{one, two, three}
			was := campus.node.agent
			before := [][]string{state(t, campus.node.Namespace), state(t, one.Namespace), state(t, two.Namespace), state(t, three.Namespace)}
			u := campus.node.upkeep(t, pods...)

			campus.node.agent = newAgent(t, 200, `{"mode":"auto"`+settings+`}`)
			u.changes <- nodenet.DesiredStateChange{Cluster: campus.node.present(t)}
			mustCheck(t, one, "eth0")
			mustCheck(t, two, "net1")
			mustCheck(t, two, "net2")
			mustCheck(t, three, "eth0")
			mustCheck(t, three, "net1")

			campus.node.agent = was
			u.changes <- nodenet.DesiredStateChange{Cluster: campus.node.present(t)}
			mustBecome(t, campus.node.Namespace, before[0])
			for i, p := range pods {
				mustBecome(t, p.Namespace, before[i+1])
			}
		})
	}
}

// The agent tells no settings while there is no SpiderCoordinator, and the container may start meanwhile.
func TestRunningPodsLoseNothingWhileTheSettingsAreNotKnown(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "b4", "", "")
	t.Run("hijackCIDR gets a network", func(t *testing.T) {
		u, was := campus.node.upkeep(t, p), campus.node.agent
		campus.node.agent = newAgent(t, 200, `{"mode":"auto"`+services+`,"hijackCIDR":["198.18.0.0/15"]}`)
		u.changes <- nodenet.DesiredStateChange{Cluster: campus.node.present(t)}
		mustCheck(t, p, "eth0")
		mustCheck(t, p, "net1")
		campus.node.agent = was
	})
	onNode, inPod := state(t, campus.node.Namespace), state(t, p.Namespace)
	campus.node.ignorant(t, p)
	for range 2 { // the container has looked into all pods when this is back
		campus.node.Run(t, "ip", "route", "flush", "table", "500")
		mustBecome(t, campus.node.Namespace, onNode)
	}
	mustBe(t, p.Namespace, inPod)
	for _, a := range campus.lans[0].at(11) {
		campus.node.Run(t, "ip", "addr", "del", a.String(), "dev", "eth0")
	}
	campus.node.Up(t, "eth0", campus.lans[0].at(12)...)
	mustCheck(t, p, "eth0")
	mustRoute(t, p.Namespace, "198.18.0.1", "dev veth0")
}

// A process in the pod may give the pod any address, and rules as if the coordinator had made them.
func TestPodGetsNoAddressByItsOwnWord(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "b5", "", "")
	before := state(t, campus.node.Namespace)
	// An unused address of the pod's own subnet would get a route after a probe.
	p.Run(t, "ip", "addr", "add", "192.0.2.9/32", "dev", "eth0")
	p.Run(t, "ip", "rule", "add", "from", "192.0.2.9", "lookup", "99", "pref", "1100", "protocol", "72")
	campus.node.Run(t, "ip", "route", "flush", "table", "500")
	campus.node.upkeep(t, p)
	for range 2 {
		mustBecome(t, campus.node.Namespace, before)
		campus.node.Run(t, "ip", "route", "flush", "table", "500")
	}
}

// A pod may be a router or a client of a VPN.
func TestRoutesOfProcessesInAPodStay(t *testing.T) {
	t.Parallel()
	campus := newCampus(t, services)
	p := campus.pod(t, "b6", "", "")
	p.Run(t, "ip", "link", "add", "tun0", "type", "veth", "peer", "tun1")
	p.Run(t, "ip", "link", "set", "tun1", "up")
	p.Run(t, "ip", "link", "set", "tun0", "up")
	p.Run(t, "ip", "route", "replace", "default", "dev", "tun0")
	p.Run(t, "ip", "route", "add", "10.6.0.250", "dev", "tun0")
	p.Run(t, "ip", "route", "replace", "10.96.0.0/12", "dev", "tun0")
	campus.node.upkeep(t, p)
	campus.node.Up(t, "eth0", at(lan4, 250), at(lan4, 251)) // the pod's process has a route to the first
	serve(t, campus.node.Namespace, at(lan4, 251))
	mustReach(t, "the pod to a new address of its node", p.Namespace, on(at(lan4, 251).Addr()))
	routes := p.Run(t, "ip", "route", "show")
	for _, route := range []string{"default dev tun0", "10.6.0.250 dev tun0", "10.96.0.0/12 dev tun0"} {
		if !strings.Contains(routes, route) {
			t.Errorf("the pod has lost its route %s:\n%s", route, routes)
		}
	}
}

// A request may be missing a part after a crash, or be of a later release.
func TestPodWithAnUnreadableRequestKeepsItsRoutesAndStopsNoOther(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func([]byte) []byte{
		"empty":              func([]byte) []byte { return nil },
		"cut off":            func(text []byte) []byte { return text[:len(text)/2] },
		"of a later release": func([]byte) []byte { return []byte(`{"config": 2, "addrs": {}}`) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			campus := newCampus(t, services)
			p := campus.pod(t, "b7", "", "")
			path := campus.node.requested(t)[0]
			text, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(path, spoil(text), 0)
			}
			if err != nil {
				t.Fatal(err)
			}
			other := campus.node.pod(t, "b8")
			other.attach(t, "eth0", "eth0", nic{campus.lans[0].at(102), routers(campus.lans[0])})
			other.add(t, "eth0", "")
			campus.node.upkeep(t, p, other)
			campus.node.Up(t, "eth0", at(lan4, 251))
			mustCheck(t, other, "eth0")
			mustRoute(t, p.Namespace, "10.96.0.1", "dev veth0")
			mustSucceed(t, other.run(t, "DEL", "eth0", ""))
			mustSucceed(t, p.run(t, "DEL", "eth0", ""))
			mustSucceed(t, p.run(t, "DEL", "net1", ""))
			if left := campus.node.requested(t); len(left) > 0 {
				t.Errorf("after each DEL, there are %v", left)
			}
		})
	}
}

// startWithoutCoordinator starts a pod while the agent answers as it does without a SpiderCoordinator.
func (m *machine) startWithoutCoordinator(t *testing.T, p *pod, n byte) {
	t.Helper()
	p.underlay(t, nets{lan4, lan6}, n)
	stdin := chain("1.0.0", fmt.Sprintf(`,"ipam_unix_socket_path":%q,"prevResult":%s`, m.agentBeside(t, `{"mode":"auto"}`, n), p.result("eth0")))
	mustSucceed(t, m.run(t, "coordinator", stdin, environment("ADD", "CNI_CONTAINERID="+p.id, "CNI_NETNS="+p.Path)...))
}

// agentBeside returns the socket of a second agent. The coordinator saves the requests of both agents' pods in
// the same directory.
func (m *machine) agentBeside(t *testing.T, answer string, n byte) string {
	t.Helper()
	socket := fmt.Sprintf("%s%d", m.agent.socket, n)
	if err := os.Symlink(newAgent(t, 200, answer).socket, socket); err != nil {
		t.Fatal(err)
	}
	return socket
}

func TestPodWithoutRoutesToServicesIsReportedAndMended(t *testing.T) {
	t.Parallel()
	node := newMachine(t, nettest.NewSwitch(t), services, nets{lan4, lan6}.at(11)...)
	p := node.pod(t, "bb")
	node.startWithoutCoordinator(t, p, 101)
	u := node.ignorant(t, p)
	u.mustReport(t, "that a pod waits", func(r nodenet.ProblemReport) bool { return r.WaitsForCIDRs })
	u.changes <- nodenet.DesiredStateChange{Cluster: node.present(t)}
	mustCheck(t, p, "eth0")
	u.mustReport(t, "that no pod waits", func(r nodenet.ProblemReport) bool { return !r.WaitsForCIDRs })
}

// The SpiderCoordinator is deleted and comes back unchanged, so the agent has nothing new to send.
func TestPodThatStartsWhileTheSpiderCoordinatorIsMissingGetsItsRoutes(t *testing.T) {
	t.Parallel()
	node := newMachine(t, nettest.NewSwitch(t), services, nets{lan4, lan6}.at(11)...)
	p, dir := node.pod(t, "b8"), t.TempDir()
	if err := os.Symlink(p.Path, filepath.Join(dir, p.id)); err != nil {
		t.Fatal(err)
	}
	var u *coordinator.Upkeep
	node.Do(t, func() (err error) {
		u, err = coordinator.NewUpkeep(dir)
		return err
	})
	defer u.Close()
	u.Requests = node.requests()
	records := &coordinator.Records{Cluster: node.present(t)}
	look := func(visitPods bool) {
		node.Do(t, func() error {
			_, err := u.Look(records, visitPods)
			return err
		})
	}
	look(true)
	node.startWithoutCoordinator(t, p, 101)
	look(false)
	p.check(t, "eth0", "")
}
