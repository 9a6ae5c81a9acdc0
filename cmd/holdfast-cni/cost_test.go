package main

import (
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

// netlinkCost counts what one run of the coordinator asks of the kernel.
type netlinkCost struct {
	sockets, transactions, dumps, requests int
	// bytesFromNode is the size of all answers from the node's namespace. It depends on the kernel, and so has no
	// budget.
	bytesFromNode int
}

func (tr *netlinkTrace) cost() netlinkCost {
	c := netlinkCost{sockets: len(tr.sockets)}
	for _, r := range tr.requests {
		if r.interrupted {
			continue // The repetition of the dump is counted.
		}
		c.requests++
		if r.isTransaction() {
			c.transactions++
		}
		if r.isDump() {
			c.dumps++
		}
		if r.socket.onNode {
			c.bytesFromNode += r.receivedBytes
		}
	}
	return c
}

func (c netlinkCost) exceeds(budget netlinkCost) bool {
	return c.sockets > budget.sockets || c.transactions > budget.transactions || c.dumps > budget.dumps || c.requests > budget.requests
}

// The pods have both IP families. `make counts` sets LONG, and so compares 10 pods on the node with 250.
func TestCoordinatorStaysWithinItsNetlinkBudgets(t *testing.T) {
	t.Parallel()
	crowds := []int{2, 12}
	if os.Getenv("LONG") != "" {
		crowds = []int{10, 250}
	}
	runs := []struct {
		verb, nic string
		budget    netlinkCost
	}{
		{"ADD", "eth0", netlinkCost{sockets: 5, transactions: 2, dumps: 10, requests: 48}},
		{"DEL", "eth0", netlinkCost{sockets: 2, transactions: 1, dumps: 7, requests: 15}},
		{"ADD", "net1", netlinkCost{sockets: 4, transactions: 1, dumps: 10, requests: 68}},
		{"DEL", "net1", netlinkCost{sockets: 3, transactions: 1, dumps: 11, requests: 22}},
	}
	networks := nets{lan4, lan6}
	node := newMachine(t, nettest.NewSwitch(t), services, networks.at(11)...)
	// Each crowd is measured with new pods: one has eth0 on the underlay, and one has net1 beside another network.
	var measured []map[string]*pod
	for i := range byte(len(crowds)) {
		underlay, overlay := node.pod(t, fmt.Sprintf("a%d", i)), node.pod(t, fmt.Sprintf("b%d", i))
		underlay.underlay(t, networks, 101+i)
		overlay.overlay(t, 5+i)
		overlay.attach(t, "net1", "eth0", nic{networks.at(111 + i), routers(networks)})
		awaitLinkLocalAddress(t, underlay.Namespace, "eth0")
		awaitLinkLocalAddress(t, overlay.Namespace, "net1")
		awaitLinkLocalAddress(t, node.Namespace, fmt.Sprintf("cali%d", 5+i))
		measured = append(measured, map[string]*pod{"eth0": underlay, "net1": overlay})
	}
	awaitLinkLocalAddress(t, node.Namespace, "eth0")

	crowdNetworks := nets{netip.MustParsePrefix("10.6.1.0/16"), netip.MustParsePrefix("fd00:6::100/64")}
	inSmallCrowd, running := make([]netlinkCost, len(runs)), 0
	for i, crowd := range crowds {
		for ; running < crowd; running++ {
			p := node.pod(t, fmt.Sprintf("c%03d", running))
			p.attach(t, "eth0", "eth0", nic{crowdNetworks.at(byte(running)), routers(networks)})
			p.add(t, "eth0", "")
		}
		for j, run := range runs {
			got := measured[i][run.nic].trace(t, run.verb, run.nic, nil).cost()
			what := fmt.Sprintf("%s of %s among %d pods", run.verb, run.nic, crowd)
			t.Logf("%s: %+v", what, got)
			if got.exceeds(run.budget) {
				t.Errorf("%s exceeds its budget of %+v", what, run.budget)
			}
			if got.transactions == 0 || got.dumps == 0 || got.bytesFromNode == 0 {
				t.Errorf("the trace of %s misses requests or answers", what)
			}
			if i == 0 {
				inSmallCrowd[j] = got
			}
			// A DEL reads the routes and set elements of all pods, to clean up after pods that had no DEL.
			if run.verb == "ADD" && got != inSmallCrowd[j] {
				t.Errorf("%s differs from the same among %d pods: %+v", what, crowds[0], inSmallCrowd[j])
			}
		}
	}
}

// Each plugin is called as the chart's macvlan network configures it. The budgets of ADD and DEL are a tenth above
// the counts on amd64.
func TestPluginsStayWithinTheirSystemCalls(t *testing.T) {
	t.Parallel()
	node, pods := newNodeWithPods(t, 2)
	pods[0].add(t, "eth0", "") // A node's first pod sets the node up.
	p := pods[1]
	agent := newAgent(t, http.StatusOK, `{"addresses":[{"prefix":"10.6.0.102/16","gateway":"10.6.0.1","pool":"p"}],"enableLinkDetection":true}`)
	ipam := func(keys string) func(string) (string, []string) {
		return func(verb string) (string, []string) {
			const conf = `{"cniVersion":"1.0.0","name":"lan","type":"macvlan","master":"eth0","ipam":{"type":"spiderpool","ipam_unix_socket_path":%q%s}}`
			return fmt.Sprintf(conf, agent.socket, keys), environment(verb, "CNI_NETNS="+p.Path)
		}
	}
	for _, run := range []struct {
		what, plugin string
		invocation   func(verb string) (stdin string, env []string)
		budgets      [2]int
	}{
		{"the IPAM", "spiderpool", ipam(`,"announce":false`), [2]int{140, 45}},
		{"the IPAM without a coordinator", "spiderpool", ipam(""), [2]int{195, 45}},
		{"the coordinator", "coordinator", func(verb string) (string, []string) { return p.invocation(verb, "eth0", "") }, [2]int{560, 175}},
	} {
		// On a busy host, a plugin polls for the carrier. So the least of several runs counts.
		verbs, least := []string{"ADD", "DEL"}, [2]int{math.MaxInt, math.MaxInt}
		for range 8 {
			for i, verb := range verbs {
				stdin, env := run.invocation(verb)
				least[i] = min(least[i], tracePlugin(t, node.Path, run.plugin, stdin, env, nil).calls)
			}
		}
		for i, budget := range run.budgets {
			if t.Logf("%s of %s: %d system calls", verbs[i], run.what, least[i]); least[i] > budget || least[i] < budget/2 {
				t.Errorf("%s of %s has a budget of %d, and has to need at least half of it", verbs[i], run.what, budget)
			}
		}
	}
}

// awaitLinkLocalAddress waits until the kernel has seen the carrier of an interface, and has finished configuring it.
func awaitLinkLocalAddress(t *testing.T, n *nettest.Namespace, ifname string) {
	t.Helper()
	await(t, "a link-local address on "+ifname, func() bool {
		return strings.Contains(n.Run(t, "ip", "-6", "addr", "show", "dev", ifname, "-tentative"), "fe80:")
	})
}

// await polls until a condition holds.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline, tick := time.After(soon), time.Tick(5*time.Millisecond)
	for !holds() {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("the test has waited in vain for %s", what)
		}
	}
}

// The plugin leaves the release of its packet socket to the kernel. A socket that stayed would keep the pod's
// network namespace alive.
func TestAddLeavesNoPacketSocketInThePod(t *testing.T) {
	t.Parallel()
	_, pods := newNodeWithPods(t, 1)
	pods[0].add(t, "eth0", "")
	await(t, "the release of the packet socket", func() bool {
		// The kernel looks for unreachable sockets whenever any process closes a unix socket.
		socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		must(t, err)
		must(t, unix.Close(socket))
		return !strings.Contains(pods[0].Run(t, "cat", "/proc/net/packet"), "\n") // The first line is a heading.
	})
}
