package trial

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

// world says what happens to the packets between two ends. An end is a node's name, or "gateway".
type world struct {
	// drops loses all frames, filters only IP packets, and limit returns the largest that passes, or 0 for any.
	drops, filters func(from, to string) bool
	limit          func(from, to string) int
	// fromNode is what a node sees whose pod does not find the gateway.
	fromNode *nodeView
	plugin   string
	// closes keeps a node from reaching a pod through a Service, and seenAs replaces the source of a node's pod.
	closes func(from, to string) bool
	seenAs map[string]string
}

func touches(ends ...string) func(from, to string) bool {
	return func(from, to string) bool {
		return !slices.ContainsFunc(ends, func(end string) bool { return end != from && end != to })
	}
}

// observe returns what the pods of the nodes a to e would report.
func (w world) observe() (seen []*observation) {
	gateway, names := netip.MustParseAddr("10.0.0.1"), map[netip.Addr]string{}
	for i, name := range strings.Fields("a b c d e") {
		prefix := netip.MustParsePrefix(fmt.Sprintf("10.0.0.1%d/24", i))
		names[prefix.Addr()], names[gateway] = name, "gateway"
		seen = append(seen, &observation{
			node: Node{Name: name}, link: nodeinfo.Link{MTU: 1500, Addresses: []netip.Prefix{prefix, netip.MustParsePrefix("10.0.0.77/24")}}, addresses: []address{{prefix, "lan", gateway}},
			isReady: true, result: probe.Result{ServiceAnswers: true, WaysIn: map[netip.AddrPort]bool{}}, fromNode: map[netip.Addr]nodeView{},
			waysIn: offerWayIn(&corev1.Pod{Spec: corev1.PodSpec{Containers: make([]corev1.Container, 1)}}, i, []netip.Addr{netip.MustParseAddr("10.96.0.9")}),
		})
	}
	choosePeers(seen)
	for _, o := range seen {
		for _, target := range o.targets() {
			from, to, path := names[target.From], names[target.To], probe.Path{Target: target}
			path.Resolves = w.drops == nil || !w.drops(from, to)
			if path.Answers = path.Resolves && (w.filters == nil || !w.filters(from, to)); path.Answers {
				path.Largest = 1500
			}
			if path.Answers && w.limit != nil && w.limit(from, to) > 0 {
				path.Largest = w.limit(from, to)
			}
			if path.Answers && !target.IsGateway {
				path.SeenAs = netip.MustParseAddr(cmp.Or(w.seenAs[from], target.From.String()))
			}
			o.result.Paths = append(o.result.Paths, path)
		}
		for _, way := range o.waysToPeers() {
			from, to := o.node.Name, seen[way.Port()-firstWayIn].node.Name
			o.result.WaysIn[way] = !slices.ContainsFunc([]func(from, to string) bool{w.closes, w.drops, w.filters}, func(is func(from, to string) bool) bool {
				return is != nil && is(from, to)
			})
		}
		if w.fromNode != nil {
			o.fromNode[gateway] = *w.fromNode
		}
	}
	return seen
}

func TestRouteOfTheNetworkIsBlamedForAServiceThatFails(t *testing.T) {
	network, err := forecast.ParseNetwork("shop/lan", `{"type": "macvlan", "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["lan"], "routes": [{"dst": "0.0.0.0/0"}]}}`)
	if err != nil {
		t.Fatal(err)
	}
	plan := &Plan{Interface: SecondInterface}
	plan.findHarmfulRoute(&forecast.Facts{
		Settings: forecast.DefaultSettings(), Networks: map[string]forecast.Network{network.Name: network},
		Pools: forecast.PoolsByName{"lan": {ObjectMeta: metav1.ObjectMeta{Name: "lan"}, Spec: v2beta1.IPPoolSpec{Subnet: "10.0.0.0/24"}}},
	}, &corev1.Pod{Namespace: "shop", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "lan"}})
	seen := world{}.observe()
	if failures := judge(plan, seen, nil).Failures; len(failures) > 0 {
		t.Errorf("a trial that works has the failures %v", failures)
	}
	seen[0].result.ServiceAnswers = false
	if failures := judge(plan, seen, nil).Failures; len(failures) != 1 || !strings.HasPrefix(failures[0].Cause, `net1 has a default route from "routes"`) {
		t.Errorf("the failures are %v", failures)
	}
}

func TestFailureIsPutOnItsOwnNodesWithTheCauseThatFits(t *testing.T) {
	limited := func(size int, on func(from, to string) bool) func(from, to string) int {
		return func(from, to string) int { return map[bool]int{true: size}[on(from, to)] }
	}
	betweenPods := func(_, to string) bool { return to != "gateway" }
	always := func(_, _ string) bool { return true }
	onMaster := &nodeView{isMaster: true, findsGateway: true}
	for name, test := range map[string]struct {
		world
		nodes, says string
	}{
		"sound":               {world{}, "", ""},
		"silent router":       {world{filters: touches("gateway")}, "", ""},
		"MAC filter":          {world{drops: touches("b"), fromNode: onMaster}, "b", "drops the pods' MAC addresses. The node itself"},
		"MAC filter on all":   {world{drops: always, fromNode: onMaster}, "a b c d e", "drops the pods' MAC addresses. The node itself"},
		"source guard":        {world{drops: always, fromNode: onMaster, plugin: "ipvlan"}, "a b c d e", "drops the pods' IP addresses"},
		"no VLAN":             {world{drops: touches("c")}, "c", "not in the VLAN of 10.0.0.0/24"},
		"wrong gateway":       {world{drops: touches("gateway")}, "a b c d e", "spec.gateway of pool lan is wrong"},
		"ARP inspection":      {world{drops: touches("gateway"), fromNode: onMaster}, "a b c d e", "the gateway ignores the pods"},
		"wrong master":        {world{drops: always, fromNode: &nodeView{link: nodeinfo.Link{Name: "eno2"}, findsGateway: true}}, "a b c d e", "make eno2 the network's master"},
		"wrong master of all": {world{drops: touches("gateway"), fromNode: &nodeView{link: nodeinfo.Link{Name: "eno2"}, findsGateway: true}}, "a b c d e", "make eno2 the network's master"},
		"private VLAN":        {world{drops: betweenPods}, "a b c d e", "private VLAN"},
		"access list":         {world{filters: betweenPods}, "a b c d e", "an access list"},
		"small MTU of a port": {world{limit: limited(1400, touches("d"))}, "d", "more than 1400 bytes"},
		"the same, unevenly": {world{limit: func(from, to string) int {
			return limited(map[bool]int{true: 1404, false: 1400}[to == "gateway"], touches("d"))(from, to)
		}}, "d", "more than 1400 bytes"},
		"closed VLAN":            {world{closes: always}, "a b c d e", "route between the nodes and 10.0.0.0/24"},
		"node without a route":   {world{closes: func(from, _ string) bool { return from == "c" }}, "c", "the nodes have no route"},
		"second address":         {world{seenAs: map[string]string{"b": "10.0.0.77"}}, "b", "sees the pod as 10.0.0.77, and not as 10.0.0.11 the interface has that address too"},
		"route through the node": {world{seenAs: map[string]string{"b": "10.0.0.2"}}, "b", "hijackCIDR"},
		"small MTU of a trunk":   {world{limit: limited(1450, betweenPods)}, "a b c d e", "on the way to other nodes"},
	} {
		seen := test.observe()
		move := chooseMove(seen)
		if move != nil {
			move.Follows = true
		}
		report := judge(&Plan{Plugin: test.plugin, Master: "eno1"}, seen, move)
		var nodes []string
		for _, f := range report.Failures {
			if nodes = append(nodes, f.Nodes...); !strings.Contains(fmt.Sprint(f.diagnosis), test.says) || f.Ask+f.Do == "" {
				t.Errorf("%s: want %q and a remedy: %+v", name, test.says, f)
			}
		}
		if slices.Sort(nodes); strings.Join(nodes, " ") != test.nodes {
			t.Errorf("%s: the failures are on %q, want %q: %+v", name, nodes, test.nodes, report.Failures)
		}
	}
}

func TestPodThatCannotBeAskedIsNeitherSoundNorAFaultOfTheNetwork(t *testing.T) {
	seen := world{}.observe()
	seen[1].notProbed, seen[1].result = "no answer", probe.Result{}
	if report := judge(&Plan{}, seen, nil); !report.IsIncomplete || len(report.Failures) > 0 || report.Rows[1].Gateway != NotTried {
		t.Errorf("the report is %+v", report)
	}
}

func TestGroupsLeaveHalfOfThePoolAndNoNodeAlone(t *testing.T) {
	for addresses, want := range map[int]string{1: "a b c d e", 2: "ab cd de", 3: "ab cd de", 6: "abc de", 8: "abcd de", 10: "abcde"} {
		var groups []string
		for _, group := range divide([]Node{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}, {Name: "e"}}, addresses) {
			names := ""
			for _, node := range group {
				names += node.Name
			}
			groups = append(groups, names)
		}
		if got := strings.Join(groups, " "); got != want {
			t.Errorf("with %d addresses, the groups are %q, want %q", addresses, got, want)
		}
	}
}
