//go:build e2e

//scenario:covers cmd/kubectl-holdfast/internal/trial/ internal/diagnose/probe/
//scenario:takes 6m

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// rack is a switch to which each node has the NIC lan0. The switch is also the gateway of 10.78.73.0/24.
type rack struct {
	*scenario
	nodes []string
}

const rackSwitch = "holdfast-switch-try"

// newRack builds the switch, and the network rack with a pool of each IP version. Node i is on port i, and has 10.78.73.1i.
// The namespace admits only pods without privileges.
func newRack(s *scenario) rack {
	s.Helper()
	r := rack{s, append(s.workers(), s.podsOf("controller")[0].Spec.NodeName)}
	remove := func() {
		s.shell(`docker rm --force --volumes "$1"; for node in "${@:2}"; do docker exec "$node" ip link del lan0 || true; done`, append([]string{rackSwitch}, r.nodes...)...)
	}
	remove() // of an interrupted run
	s.Cleanup(remove)
	s.shell(`docker run --detach --name "$1" --network none --cap-add NET_ADMIN --sysctl net.ipv6.conf.all.disable_ipv6=0 --pull never --entrypoint sleep \
		"$(docker inspect --format '{{.Image}}' "$2")" infinity`, rackSwitch, r.nodes[0])
	r.onSwitch(`ip link add switch address 02:00:00:00:00:01 up type bridge; ip link set switch mtu 1499; ip link set switch mtu 1500
		ip address add 10.78.73.1/24 dev switch; ip address add fe80::1/64 dev switch nodad; ip route add fd00:73::/64 dev switch
	 echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore`)
	for i, node := range r.nodes {
		s.shell(`pid() { docker inspect --format '{{.State.Pid}}' "$1"; }
			ip link add "port$3" netns "$(pid "$1")" type veth peer lan0 address "02:00:00:00:00:1$3" netns "$(pid "$2")"
			docker exec "$2" sh -ec "ip link set lan0 up; ip address add 10.78.73.1$3/24 dev lan0"`, rackSwitch, node, fmt.Sprint(i))
		r.onSwitch(fmt.Sprintf("ip link set port%d master switch up", i))
	}
	s.must(s.kubectl("", "label", "namespace", s.namespace, "pod-security.kubernetes.io/enforce=restricted"))
	r.network("rack", "macvlan: {master: [lan0], ippools: {ipv4: ["+s.poolIn("v4", "10.78.73.0/24", "10.78.73.1", "10.78.73.101-10.78.73.110")+"]}}")
	return r
}

// onSwitch runs a script in the switch's network namespace.
func (r rack) onSwitch(script string) string {
	r.Helper()
	return r.shell(`nsenter --net --target "$(docker inspect --format '{{.State.Pid}}' "$1")" bash -euc "$2"`, rackSwitch, script)
}

// network applies a macvlan network, and waits until it is rendered.
func (s *scenario) network(name, spec string) {
	s.Helper()
	if !strings.HasPrefix(spec, "cniType") {
		spec = "cniType: macvlan, " + spec
	}
	s.must(s.kubectl(fmt.Sprintf("{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: %s}, spec: {%s}}", name, spec), "apply", "-f", "-"))
	s.await(grace, "network "+name+" is rendered", func(ctx context.Context) error {
		_, err := s.cluster.Kubectl(ctx, "", "--namespace", s.namespace, "get", "network-attachment-definitions", name)
		return err
	})
}

// prints runs the plugin, and wants an exit code and some patterns in its output, in which all white space is one blank.
func (s *scenario) prints(command string, wantCode int, patterns ...string) string {
	s.Helper()
	began := time.Now()
	printed, err := s.plugin(strings.Fields(command)...)
	code, flat := 0, strings.Join(strings.Fields(printed), " ")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	}
	if s.Logf("exit code %d after %.0f s", code, time.Since(began).Seconds()); code != wantCode {
		s.Errorf("%s: exit code %d, want %d", command, code, wantCode)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(flat) {
			s.Errorf("%s does not print %s", command, pattern)
		}
	}
	return flat
}

// leftovers returns an error if the namespace has an object of a trial.
func (r rack) leftovers(ctx context.Context) error {
	left, err := r.cluster.Kubectl(ctx, "", "--namespace", r.namespace, "get", "pods,services,jobs", "-o", "name", "--ignore-not-found")
	if err == nil && strings.TrimSpace(left) != "" {
		err = fmt.Errorf("these are left: %s", left)
	}
	return err
}

// tries runs a trial, which has to find exactly some number of failures, and to leave nothing behind.
func (r rack) tries(args string, failures int, patterns ...string) {
	r.Helper()
	printed := r.prints("try "+args, min(failures, 1), patterns...)
	if found := strings.Count(printed, " On holdfast-"); found != failures {
		r.Errorf("try %s finds %d failures, want %d", args, found, failures)
	}
	r.must(r.leftovers(r.ctx))
}

// row returns the pattern of a node's row, from the column GATEWAY on.
func row(node, cells string) string { return node + ` macvlan on \w+ [0-9a-f.:]+ ` + cells + " " }

func TestTrialPassesOnASoundNetworkAndLeavesNothingBehind(t *testing.T) {
	r := newRack(begin(t, "try"))
	const sound, asFirst = "ok ok ok ok 1500 - ok", "ok ok ok ok 1500 ok ok"
	r.tries("rack", 0, row(r.nodes[0], asFirst), row(r.nodes[1], asFirst), row(r.nodes[2], asFirst), `has moved from .* has followed within [0-2]\.\d s`)

	t.Log("a second interface with both IP versions and a link-local router, on two nodes")
	v6 := r.poolIn("v6", "fd00:73::/64", "fe80::1", "fd00:73::101-fd00:73::110")
	r.tries(fmt.Sprintf("rack --interface net1 --node %s,%s --pool %s,%s", r.nodes[0], r.nodes[1], r.pools[0], v6), 0,
		r.nodes[0]+` macvlan on lan0 fd00:73::\w+ `+sound, r.nodes[1]+` macvlan on lan0 10\.78\.73\.\d+ `+sound)

	t.Log("a pool with fewer addresses than nodes, and a gateway that ignores pings")
	r.onSwitch("echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all")
	r.tries("rack --pool "+r.poolIn("small", "10.78.73.0/24", "10.78.73.1", "10.78.73.121-10.78.73.122"), 0,
		"on 2 nodes at a time", row(r.nodes[0], "no ping ok ok ok 1500"), row(r.nodes[2], "no ping ok ok ok 1500"), "no address is moved")

	for _, signal := range []os.Signal{os.Interrupt, os.Kill} {
		t.Log("the command gets the signal", signal)
		command := r.cluster.Command(r.ctx, "kubectl-holdfast", "try", "rack", "--namespace", r.namespace)
		r.must(command.Start())
		r.await(patience, "a pod of the trial runs", func(ctx context.Context) error {
			running, err := r.cluster.Kubectl(ctx, "", "--namespace", r.namespace, "get", "spiderendpoints", "-o", "name")
			if err == nil && strings.Count(running, "holdfast-try") < 2 {
				err = errors.New("none has an address")
			}
			return err
		})
		r.must(command.Process.Signal(signal))
		if err := command.Wait(); err == nil {
			t.Error("the command reports success")
		}
		if signal == os.Interrupt {
			r.must(r.leftovers(r.ctx))
		}
		r.await(patience, "the trial's objects are gone", r.leftovers)
		r.counts(grace, r.pools[0], 0)
	}
}

func TestTrialNamesEachFaultOfTheNetwork(t *testing.T) {
	r := newRack(begin(t, "try-faults"))
	a, b, c := r.nodes[0], r.nodes[1], r.nodes[2]
	pools := "ippools: {ipv4: [" + r.pools[0] + "]}"

	t.Log("port security: the first port accepts only its node's own MAC address")
	r.onSwitch("bridge link set dev port0 learning off locked on; bridge fdb replace 02:00:00:00:00:10 dev port0 master static")
	r.tries("rack", 1, row(a, "FAILS FAILS ok ok -"), row(b, "ok ok ok ok 1500"), "On "+a+", gateway 10.78.73.1 does not answer", "drops the pods' MAC addresses", "Ask the network team: allow a MAC address")
	r.onSwitch("bridge link set dev port0 learning on locked off")

	t.Log("the second port has a small MTU. Some kernels pass four bytes more, for a VLAN's tag")
	r.onSwitch("ip link set port1 mtu 1400")
	r.tries("rack", 1, row(b, "ok ok ok ok 140[04] of 1500"), row(a, "ok ok ok ok 1500"), "set the network's mtu to 140[04]")
	r.network("lowered", "macvlan: {master: [lan0], mtu: 1400, "+pools+"}")
	r.tries("lowered", 0, row(b, "ok ok ok ok 1400"))
	r.onSwitch("ip link set port1 mtu 1500")

	t.Log("two ports are isolated from each other")
	r.onSwitch("bridge link set dev port0 isolated on; bridge link set dev port1 isolated on")
	r.tries("rack", 2, row(a, "ok FAILS ok ok 1500"), row(b, "ok FAILS ok ok 1500"), row(c, "ok ok ok ok 1500"), "private VLAN")
	r.onSwitch("bridge link set dev port0 isolated off; bridge link set dev port1 isolated off")

	t.Log("the first port is in no VLAN, and its node has no address there")
	r.onSwitch("ip link set port0 nomaster")
	r.shell(`docker exec "$1" ip address del 10.78.73.10/24 dev lan0`, a)
	r.tries("rack", 1, row(a, "FAILS FAILS ok ok -"), "the node's port is not in the VLAN of 10.78.73.0/24")
	r.shell(`docker exec "$1" ip address add 10.78.73.10/24 dev lan0`, a)
	r.onSwitch("ip link set port0 master switch")

	t.Log("the pool has a wrong gateway")
	wrong := r.poolIn("wrong", "10.78.73.0/24", "10.78.73.254", "10.78.73.131-10.78.73.140")
	r.tries("rack --pool "+wrong, 1, row(a, "FAILS ok ok ok 1500"), "spec.gateway of pool "+wrong+" is wrong")

	t.Log("the master is missing, or is another NIC")
	r.network("missing", "macvlan: {master: [lan9], "+pools+"}")
	r.tries("missing --node "+a, 1, a+" FAILS - - - - - -", `has no interface lan9\. Its NICs are .*lan0 \(10\.78\.73\.10/24\)`)
	r.network("other", "macvlan: {master: [ens192], "+pools+"}")
	r.tries("other", 1, "the master is wrong", "make lan0 the network's master")

	t.Log("the network has no coordinator")
	r.network("plain", "enableCoordinator: false, macvlan: {master: [lan0], "+pools+"}")
	r.tries("plain --interface eth0", 1, row(a, "ok ok FAILS FAILS 1500"), "the network has no coordinator")

	t.Log("one node's firewall drops its own packets, and another's those that it forwards")
	firewall := `docker exec "$1" iptables "$3" OUTPUT -p tcp --dport 5730 -j DROP; docker exec "$2" iptables "$3" FORWARD -p tcp --dport 5730 -j DROP`
	r.shell(firewall, a, b, "--insert")
	r.tries("rack", 2, row(a, "ok ok FAILS ok 1500"), row(b, "ok ok ok FAILS 1500"), "the node's firewall", "does not forward")
	r.shell(firewall, a, b, "--delete")

	t.Log("the gateway never forgets a MAC address")
	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	r.onSwitch("ip neighbour flush dev switch")
	freeze := r.cluster.Command(ctx, "docker", "exec", rackSwitch, "bash", "-c", `ip monitor neigh | while read -r addr _ _ key mac state; do
		if [[ $key == lladdr && $state != PERMANENT* ]]; then ip neighbour replace "$addr" dev switch lladdr "$mac" nud permanent; fi; done`)
	r.must(freeze.Start())
	r.tries("rack", 1, row(a, "ok ok ok ok 1500"), "has not followed within 20s", "podMACPrefix")
	r.onSwitch("ip neighbour flush dev switch nud all")
	r.network("derived", `coordinator: {podMACPrefix: "0a:1b"}, macvlan: {master: [lan0], `+pools+"}")
	r.tries("derived", 0, "has followed within")
	stop()
	_ = freeze.Wait() // It was killed.
}
