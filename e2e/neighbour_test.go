//go:build e2e

//scenario:covers cni/ipam.go cni/coordinator/announce.go cni/detect/

package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

// thirdNode has the hosts that watch a pod move between the workers.
const thirdNode = "holdfast-control-plane"

// lanHost is a Linux host on the underlay, in a network namespace of its own.
type lanHost struct {
	name, title          string
	ignoresAnnouncements bool
}

// lanNetwork is a macvlan network whose pods move.
type lanNetwork struct {
	name, title string
	// settings are further fields of the network's SpiderMultusConfig.
	settings   string
	hasGateway bool
	// followedAtOnce lists the hosts that must reach a pod as soon as it is Ready.
	followedAtOnce []string
}

// watchedPod is the only pod of a StatefulSet. One host alone talks to it, because the pod's ARP request for
// one host would update the caches of the others.
type watchedPod struct {
	lanHost
	network   lanNetwork
	addresses [2]string
}

func (p watchedPod) app() string { return p.name + "-" + p.network.name }

func lanAddresses(number int) [2]string {
	return [2]string{fmt.Sprintf("10.6.156.%d", number), fmt.Sprintf("fd00:156::%d", number)}
}

func TestNeighboursReachAMovedPodWhenItIsReady(t *testing.T) {
	s := begin(t, "neighbour")
	hosts := []lanHost{
		{"gateway", "the gateway, which ignores announcements", true},
		{"ignoring", "another host that ignores them", true},
		{"taking", "a host that takes them", false},
	}
	networks := []lanNetwork{
		{"plain", "default", "", true, []string{"taking", "gateway"}},
		{"prefix", "podMACPrefix", `coordinator: {podMACPrefix: "0a:1b"},`, true, []string{"taking", "gateway", "ignoring"}},
		{"alone", "no coordinator, no gateway", "enableCoordinator: false,", false, []string{"taking"}},
	}
	workers := s.workers()
	s.cordon(workers[1])
	var pods []watchedPod
	for _, n := range networks {
		s.must(s.kubectl(fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: %s},
  spec: {cniType: macvlan, %s macvlan: {master: [ens192]}}}`, n.name, n.settings), "apply", "-f", "-"))
		s.must(s.kubectl("", "wait", "--for=create", "network-attachment-definition/"+n.name))
		for _, h := range hosts {
			if h.name != "gateway" || n.hasGateway {
				pods = append(pods, watchedPod{h, n, lanAddresses(11 + len(pods))})
				s.createWatchedPod(pods[len(pods)-1], lanAddresses(1))
			}
		}
	}
	var before []corev1.Pod
	for _, p := range pods {
		before = append(before, s.ready(p.app(), 1)...)
	}
	started := time.Now()
	for i, h := range hosts {
		s.startPinging(h, lanAddresses(1+i), pods)
	}
	s.firstReplies(pods, func(watchedPod) time.Time { return started })

	s.uncordon(workers[1])
	s.cordon(workers[0])
	readyAt := s.recreateAndTimeReadiness(before)
	ready := func(p watchedPod) time.Time { return readyAt[p.app()+"-0"] }
	replies := s.firstReplies(pods, ready)

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nnetwork\tseconds from Ready to the first reply\tIPv4\tIPv6")
	for _, p := range pods {
		fmt.Fprintf(table, "%s\t%s", p.network.title, p.title)
		for _, addr := range p.addresses {
			waited := max(0, replies[addr].Sub(ready(p)))
			fmt.Fprintf(table, "\t%.2f", waited.Seconds())
			limit := 500 * time.Millisecond
			if !p.network.hasGateway && addr == p.addresses[1] {
				limit += 2 * time.Second // No plugin waits for the kernel's duplicate address detection, or ends it.
			}
			if slices.Contains(p.network.followedAtOnce, p.name) && waited > limit {
				t.Errorf("network %q: %s reached %s only %s after the pod was Ready", p.network.title, p.title, addr, waited)
			}
		}
		fmt.Fprintln(table)
	}
	s.must(table.Flush())
}

func (s *scenario) createWatchedPod(p watchedPod, gateways [2]string) {
	s.Helper()
	var pools [2]string
	for i, subnet := range []string{"10.6.0.0/16", "fd00:156::/64"} {
		spec := v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{p.addresses[i]}}
		if p.network.hasGateway {
			spec.Gateway = gateways[i]
		}
		pools[i] = s.poolWith(fmt.Sprintf("%s-%d", p.app(), i), spec)
	}
	s.statefulSet(p.app(), 1, template(p.app(), "", func(t *corev1.PodTemplateSpec) {
		t.Annotations = map[string]string{
			"k8s.v1.cni.cncf.io/networks": p.network.name,
			"ipam.spidernet.io/ippools":   fmt.Sprintf(`[{"interface": "eth0", "ipv4": ["default-v4-ippool"]}, {"interface": "net1", "ipv4": [%q], "ipv6": [%q]}]`, pools[0], pools[1]),
		}
	}))
}

// startPinging creates a host, which pings each address of its pods every 20 ms until the scenario ends.
func (s *scenario) startPinging(h lanHost, own [2]string, pods []watchedPod) {
	s.Helper()
	ignores := 0
	if h.ignoresAnnouncements {
		ignores = 1
	}
	script := fmt.Sprintf(`host=lan-%s
ip netns add $host
ip link add link ens192 name eth0 netns $host type macvlan mode bridge
ip netns exec $host sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0 net.ipv4.conf.eth0.drop_gratuitous_arp=%[2]d net.ipv6.conf.eth0.drop_unsolicited_na=%[2]d
ip -n $host address add %s/16 dev eth0
ip -n $host address add %s/64 dev eth0 nodad
ip -n $host link set eth0 up
`, h.name, ignores, own[0], own[1])
	for _, p := range pods {
		for _, addr := range p.addresses {
			if p.lanHost == h {
				script += fmt.Sprintf("ip netns exec $host setsid ping -Dn -i 0.02 %s >/tmp/$host-%[1]s 2>&1 </dev/null &\n", addr)
			}
		}
	}
	s.Cleanup(func() {
		if _, err := s.cluster.OnNode(s.ctx, thirdNode, "host=lan-"+h.name+"; ip netns pids $host | xargs -r kill; ip netns delete $host; rm /tmp/$host-*"); err != nil {
			s.Error(err)
		}
	})
	_, err := s.cluster.OnNode(s.ctx, thirdNode, script)
	s.must(err)
}

// firstReplies waits until each address of the pods has replied after the given time, and returns the times of
// these replies by address.
func (s *scenario) firstReplies(pods []watchedPod, after func(watchedPod) time.Time) map[string]time.Time {
	s.Helper()
	script := ""
	for _, p := range pods {
		for _, addr := range p.addresses {
			script += fmt.Sprintf("awk -F '[][]' '/bytes from/ && $2 * 1000 > %d { print \"%s\", $2; exit }' /tmp/lan-%s-%[2]s\n", after(p).UnixMilli(), addr, p.name)
		}
	}
	replies := map[string]time.Time{}
	s.await(patience, "each host reaches its pods", func(ctx context.Context) error {
		printed, err := s.cluster.OnNode(ctx, thirdNode, script)
		for line := range strings.Lines(printed) {
			addr, stamp, _ := strings.Cut(strings.TrimSpace(line), " ")
			seconds, err := strconv.ParseFloat(stamp, 64)
			s.must(err)
			replies[addr] = time.UnixMilli(int64(seconds * 1000))
		}
		if err == nil && len(replies) < 2*len(pods) {
			err = fmt.Errorf("only these have replied:\n%s", printed)
		}
		return err
	})
	return replies
}

// recreateAndTimeReadiness deletes the pods, and returns by name when a watch first showed each successor as
// Ready. The pod's own condition has only whole seconds.
func (s *scenario) recreateAndTimeReadiness(old []corev1.Pod) map[string]time.Time {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	changes, err := s.cluster.Kube.CoreV1().Pods(s.namespace).Watch(ctx, metav1.ListOptions{})
	s.must(err)
	defer changes.Stop()
	s.deletePods(old...)
	readyAt := map[string]time.Time{}
	for change := range changes.ResultChan() {
		pod, ok := change.Object.(*corev1.Pod)
		if !ok || pod.Spec.NodeName == old[0].Spec.NodeName || !cluster.Ready(pod) || !readyAt[pod.Name].IsZero() {
			continue
		}
		if readyAt[pod.Name] = time.Now(); len(readyAt) == len(old) {
			return readyAt
		}
	}
	s.Fatalf("only these pods became Ready on another node: %v", readyAt)
	return nil
}
