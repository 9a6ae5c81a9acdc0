package affinity_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

func parse[T any](t *testing.T, text string) *T {
	t.Helper()
	object := new(T)
	if err := yaml.UnmarshalStrict([]byte(text), object); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return object
}

// nodes returns two nodes in rack a, one in rack b, and one without labels.
func nodes() (all []corev1.Node) {
	for _, n := range [][3]string{{"a1", "a", "0"}, {"a2", "a", "01"}, {"b1", "b", "2"}, {"x"}} {
		all = append(all, corev1.Node{Name: n[0]})
		if n[1] != "" {
			all[len(all)-1].Labels = map[string]string{"rack": n[1], v2beta1.LabelNodeNumber: n[2]}
		}
	}
	return all
}

func newInputs(t *testing.T) *affinity.Inputs {
	pools := forecast.PoolsByName{}
	for name, spec := range map[string]string{
		"rack-a":  `subnet: 10.1.0.0/24, ips: [10.1.0.1-10.1.0.9], nodeAffinity: {matchLabels: {rack: a}}`,
		"rack-b":  `subnet: 10.2.0.0/24, ips: [10.2.0.1-10.2.0.9], nodeAffinity: {matchLabels: {rack: b}}, default: true`,
		"both":    `subnet: 10.3.0.0/24, ips: [10.3.0.1-10.3.0.9], nodeName: [a2, b1, Invalid_Name], nodeAffinity: {matchLabels: {rack: a}}`,
		"any":     `subnet: 10.4.0.0/24, ips: [10.4.0.1-10.4.0.9]`,
		"parts":   `subnet: 10.5.0.0/24, perNode: {prefixLength: 25}`,
		"for-san": `subnet: 10.6.0.0/24, ips: [10.6.0.1-10.6.0.9], multusName: [san]`,
		"full":    `subnet: 10.7.0.0/24, ips: [10.7.0.1], nodeName: [x]`,
		"six":     `subnet: "fd00::/64", ips: ["fd00::1"], nodeName: [a1, b1]`,
	} {
		pools[name] = parse[v2beta1.SpiderIPPool](t, fmt.Sprintf("{metadata: {name: %s}, spec: {%s}}", name, spec))
	}
	pools["full"].Status.Conditions = []metav1.Condition{{Type: v2beta1.ConditionExhausted, Status: metav1.ConditionTrue}}
	in := &affinity.Inputs{Nodes: map[string]*corev1.Node{"a1": &nodes()[0]},
		Settings: forecast.DefaultSettings(), Keeping: identity.NewRules(true, true, nil),
		Pools: pools, Networks: map[string]forecast.Network{}, Namespace: &metav1.PartialObjectMetadata{}, Sources: feature.PoolSources(),
		IPAMClaims: map[string]*ipamclaim.IPAMClaim{"held": {ObjectMeta: metav1.ObjectMeta{Name: "held"}, Spec: ipamclaim.Spec{Network: "lan"}, Status: ipamclaim.Status{IPs: []string{"10.1.0.3/24"}}}}}
	for name, config := range map[string]string{
		"lan":     `"master": "ens1", "ipam": {"type": "spiderpool"}`,
		"san":     `"plugins": [{"type": "ifacer"}, {"bridge": "br0", "vlan": 7, "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["both"]}}]`,
		"fixed":   `"ipam": {"type": "spiderpool", "addresses": [{"address": "10.1.0.4/24"}]}`,
		"foreign": `"ipam": {"type": "whereabouts"}`,
	} {
		in.Networks["kube-system/"+name], _ = forecast.ParseNetwork("kube-system/"+name, fmt.Sprintf(`{"name": %q, %s}`, name, config))
	}
	return in
}

// allowedNodes returns the names of the nodes that the scheduler's own code allows for the pod.
func allowedNodes(t *testing.T, pod *corev1.Pod) string {
	var names []string
	for _, node := range nodes() {
		if ok, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(&node); err != nil {
			t.Fatal(err)
		} else if ok {
			names = append(names, node.Name)
		}
	}
	return strings.Join(names, " ")
}

func preferredNodes(t *testing.T, pod *corev1.Pod) string {
	terms, err := nodeaffinity.NewPreferredSchedulingTerms(affinity.NodeAffinityOf(pod).PreferredDuringSchedulingIgnoredDuringExecution)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, node := range nodes() {
		if terms.Score(&node) > 0 {
			names = append(names, node.Name)
		}
	}
	return strings.Join(names, " ")
}

func pools(names ...string) string {
	return `ipam.spidernet.io/ippool: '{"ipv4": ["` + strings.Join(names, `","`) + `"]}',`
}

const (
	everyNode = "a1 a2 b1 x"
	inLAN     = "v1.multus-cni.io/default-network: kube-system/lan,"
	inSAN     = "v1.multus-cni.io/default-network: kube-system/san,"
	secondary = "k8s.v1.cni.cncf.io/networks: "
	required  = "holdfast.dev/node-affinity: required,"
	ofSet     = "ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true}]"
	ofMachine = "labels: {kubevirt.io: virt-launcher}, ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: vm, controller: true}]"
	keptInA   = "{interface: eth0, ipv4: 10.1.0.1/24, ipv4Pool: rack-a, network: lan, link: ens1}"
	ownTerms  = "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: "
)

func TestPodGoesWhereItsAddressWorks(t *testing.T) {
	for _, test := range []struct {
		name, annotations, metadata, spec, kept string
		change                                  func(*affinity.Inputs)
		allowed, preferred, warning             string
	}{
		{name: "a pool of the pod", annotations: pools("rack-a"), allowed: "a1 a2"},
		{name: "a wildcard", annotations: pools("rack-*"), allowed: "a1 a2 b1"},
		{name: "one pool is for all nodes", annotations: pools("rack-a", "any"), allowed: everyNode},
		{name: "nodeName overrides nodeAffinity", annotations: pools("both"), allowed: "a2 b1"},
		{name: "dual-stack", annotations: `ipam.spidernet.io/ippool: '{"ipv4": ["rack-a"], "ipv6": ["six"]}'`, allowed: "a1"},
		{name: "a pool of the network", annotations: secondary + "kube-system/san", allowed: "a2 b1"},
		{name: "a default pool", annotations: inLAN, allowed: "b1"},
		{name: "a pool of the namespace", annotations: inLAN, allowed: "a1 a2", change: func(in *affinity.Inputs) {
			in.Namespace.Annotations = map[string]string{selection.NamespaceIPv4Annotation: `["rack-a"]`}
		}},
		{name: "several interfaces", annotations: inLAN + secondary + "kube-system/san", allowed: "b1"},
		{name: "a network of another IPAM", annotations: secondary + "kube-system/foreign", allowed: everyNode},
		{name: "a pool for another network", annotations: inLAN + pools("for-san", "rack-a"), allowed: "a1 a2"},
		{name: "a pool that does not exist yet", annotations: pools("rack-a", "later"), allowed: everyNode},
		{name: "a network that does not exist yet", annotations: secondary + "later", allowed: everyNode},
		{name: "an invalid annotation", annotations: "ipam.spidernet.io/ippool: '{'", allowed: everyNode},
		{name: "parts", annotations: pools("parts"), allowed: "a1 a2 x"},
		{name: "a static address in a part", annotations: `holdfast.dev/addresses: '{"eth0": ["10.5.0.130"]}'`, allowed: "a2"},
		{name: "a static address by ordinal", annotations: `holdfast.dev/addresses: '{"eth0": ["10.1.0.1", "10.2.0.1"]}'`, metadata: ofSet, allowed: "b1"},
		{name: "a static address of the network", annotations: secondary + "kube-system/fixed", allowed: "a1 a2"},
		{name: "a static address in cni-args", annotations: secondary + `'[{"name": "lan", "namespace": "kube-system", "cni-args": {"ips": ["10.1.0.2"]}}]'`, allowed: "a1 a2"},
		{name: "an IPAMClaim", annotations: secondary + `'[{"name": "lan", "namespace": "kube-system", "ipam-claim-reference": "held"}]'`, allowed: "a1 a2"},
		{name: "an exhausted pool", annotations: pools("full", "rack-b"), allowed: "b1 x", preferred: "b1"},
		{name: "own terms", annotations: pools("both"), spec: ownTerms + "[{}, {matchExpressions: [{key: rack, operator: In, values: [a]}]}]}}}", allowed: "a2"},
		{name: "a scheduling gate", annotations: pools("rack-a"), spec: "schedulingGates: [{name: wait}]", allowed: "a1 a2"},
		{name: "a bound pod", annotations: pools("rack-a"), spec: "nodeName: x", allowed: everyNode},
		{name: "hostNetwork", annotations: pools("rack-a"), spec: "hostNetwork: true", allowed: everyNode},
		{name: "a DaemonSet", annotations: pools("rack-a"), metadata: "ownerReferences: [{kind: DaemonSet}]", allowed: everyNode},
		{name: "none", annotations: pools("rack-a") + "holdfast.dev/node-affinity: none", allowed: everyNode},
		{name: "a misspelled mode", annotations: pools("rack-a") + "holdfast.dev/node-affinity: require", allowed: "a1 a2", warning: `want "preferred"`},
		{name: "pools without a common node", annotations: `ipam.spidernet.io/ippool: '{"ipv4": ["full"], "ipv6": ["six"]}'`, allowed: everyNode, warning: "no node suits"},
		{name: "too many names", annotations: pools("both"), allowed: everyNode, warning: "more than 256 terms", change: func(in *affinity.Inputs) {
			pool, _ := in.Pools.Get("both")
			for n := range 300 {
				pool.Spec.NodeName = append(pool.Spec.NodeName, fmt.Sprint("node-", n))
			}
		}},
		{name: "too large a product", annotations: pools("both"), allowed: "a1 a2 b1", warning: "terms together",
			spec: ownTerms + "[" + strings.Repeat("{matchExpressions: [{key: rack, operator: Exists}]},", 200) + "]}}}"},
		{name: "no room for the annotation", annotations: pools("rack-a") + "big: " + strings.Repeat("x", 256<<10-60), allowed: everyNode, warning: "no room"},

		{name: "a kept address is preferred", annotations: inLAN + pools("rack-*"), metadata: ofSet, kept: keptInA, allowed: "a1 a2 b1", preferred: "a1 a2"},
		{name: "a kept address is required", annotations: inLAN + pools("rack-*") + required, metadata: ofSet, kept: keptInA, allowed: "a1 a2"},
		{name: "a machine requires it", annotations: inLAN + pools("rack-*") + "holdfast.dev/node-affinity: preferred", metadata: ofMachine, kept: keptInA, allowed: "a1 a2"},
		{name: "a migration's target requires it", metadata: ofMachine, kept: keptInA, allowed: "a1 a2",
			annotations: inLAN + `kubevirt.io/migrationJobName: m, holdfast.dev/addresses: '{"eth0": ["10.2.0.1"]}'`},
		{name: "a static address replaces it", annotations: inLAN + `holdfast.dev/addresses: '{"eth0": ["10.2.0.1"]}'`, metadata: ofMachine, kept: keptInA, allowed: "b1"},
		{name: "its pool is no longer named", annotations: inLAN + pools("rack-b"), metadata: ofSet, kept: keptInA, allowed: "a1 a2 b1", preferred: "a1 a2"},
		{name: "it switches pools", annotations: inLAN + pools("rack-b") + required, metadata: ofSet, kept: keptInA, allowed: "b1",
			change: func(in *affinity.Inputs) { in.Settings.PoolChange = "switch" }},
		{name: "its pool is deleted", annotations: inLAN + pools("rack-b") + required, metadata: ofSet, kept: keptInA, allowed: everyNode,
			change: func(in *affinity.Inputs) { delete(in.Pools.(forecast.PoolsByName), "rack-a") }},
		{name: "it is lost with its network", annotations: inSAN, metadata: ofMachine, kept: keptInA, allowed: "a2 b1"},
		{name: "it follows its network", annotations: secondary + "kube-system/lan", metadata: ofMachine, kept: keptInA, allowed: "a1 a2"},
		{name: "its network is a file on the nodes", annotations: pools("rack-b") + required, metadata: ofSet, kept: keptInA, allowed: "a1 a2"},
		{name: "that file's interface is listed", metadata: ofSet, kept: keptInA, allowed: "a2",
			annotations: required + `ipam.spidernet.io/ippools: '[{"interface": "eth0", "ipv4": ["any"]}, {"interface": "net1", "ipv4": ["both"]}]',` + secondary + "kube-system/san"},
		{name: "only another interface is listed", metadata: ofSet, kept: keptInA, allowed: "a2 b1",
			annotations: required + `ipam.spidernet.io/ippools: '[{"interface": "net1", "ipv4": ["both"]}]',` + secondary + "kube-system/san"},
		{name: "the pod's pools may be for another interface", annotations: pools("both") + required + secondary + "kube-system/san", metadata: ofSet, kept: keptInA, allowed: "a2 b1"},
		{name: "its pool has lost the previous node", annotations: inLAN + pools("rack-b"), metadata: ofSet, allowed: "a1 b1", preferred: "b1",
			kept: "{interface: eth0, ipv4: 10.2.0.1/24, ipv4Pool: rack-b}"},
		{name: "it is renumbered into another rack", annotations: inLAN + pools("rack-*") + required, metadata: ofSet, kept: keptInA, allowed: "b1",
			change: func(in *affinity.Inputs) {
				pool, _ := in.Pools.Get("rack-a")
				pool.Annotations = map[string]string{"renumber.holdfast.dev/10.1.0.1": `{"namespace": "shop", "name": "db-1", "interface": "eth0", "pool": "rack-b"}`}
			}},
		{name: "a bare pod keeps nothing", annotations: inLAN + pools("rack-*") + required, kept: keptInA, allowed: "a1 a2 b1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			in := newInputs(t)
			if test.change != nil {
				test.change(in)
			}
			if test.kept != "" {
				owner := map[bool]string{true: identity.KindMachine, false: "StatefulSet"}[test.metadata == ofMachine]
				in.Endpoint = parse[v2beta1.SpiderEndpoint](t, fmt.Sprintf("{status: {ownerControllerType: %s, current: {node: a1, ips: [%s]}}}", owner, test.kept))
			}
			pod := parse[corev1.Pod](t, fmt.Sprintf("{metadata: {name: db-1, namespace: shop, annotations: {%s}, %s}, spec: {%s}}", test.annotations, test.metadata, test.spec))
			plan := in.Plan(pod)
			pod = plan.AddTo(pod)
			if allowed, preferred := allowedNodes(t, pod), preferredNodes(t, pod); allowed != test.allowed || preferred != test.preferred {
				t.Errorf("the pod is allowed on %q and prefers %q, want %q and %q", allowed, preferred, test.allowed, test.preferred)
			}
			if got := strings.Join(plan.Warnings, "\n"); !strings.Contains(got, test.warning) || (got == "") != (test.warning == "") {
				t.Errorf("the warnings are %q, want %q", got, test.warning)
			}
		})
	}
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func randomRequirement(r *rand.Rand) string {
	return fmt.Sprintf("{key: %s, operator: %s}", pick(r, "rack", "rack", v2beta1.LabelNodeNumber),
		pick(r, "In, values: [a]", "In, values: [b]", "In, values: [b, a]", `In, values: ["0", "2"]`, "NotIn, values: [a]", "Exists", "DoesNotExist"))
}

// randomCluster returns six pools with random limits, and a pod with two interfaces.
func randomCluster(t *testing.T, r *rand.Rand, in *affinity.Inputs) *corev1.Pod {
	all := forecast.PoolsByName{}
	for n, name := range []string{"p0", "p1", "p2", "both", "s0", "s1"} {
		spec := fmt.Sprintf("subnet: 10.%d.0.0/24, %s", n, pick(r, "perNode: {prefixLength: 25},", "perNode: {prefixLength: 26},", "", "", "", ""))
		if name[0] == 's' {
			spec = fmt.Sprintf(`subnet: "fd0%d::/64", ips: ["fd0%[1]d::1"],`, n)
		} else if !strings.Contains(spec, "perNode") {
			spec += fmt.Sprintf("ips: [10.%d.0.1-10.%[1]d.0.200],", n)
		}
		spec += pick(r, "nodeName: [a1],", "nodeName: [a2, b1],", "nodeName: [x, a1, b1],", "", "", "", "") + pick(r, "default: true,", "") +
			pick(r, "multusName: [san],", "disable: true,", "namespaceName: [other],", "", "", "", "", "", "") +
			pick(r, "", "nodeAffinity: {matchLabels: {rack: a}}", "nodeAffinity: {matchExpressions: ["+randomRequirement(r)+"]}",
				"nodeAffinity: {matchExpressions: ["+randomRequirement(r)+","+randomRequirement(r)+"]}")
		all[name] = parse[v2beta1.SpiderIPPool](t, fmt.Sprintf("{metadata: {name: %s}, spec: {%s}}", name, spec))
	}
	in.Pools = all
	annotations := inLAN + secondary + "kube-system/san," + pick(r, "", pools("p0"), pools("p1", "p2"), pools("p*"),
		`ipam.spidernet.io/ippool: '{"ipv4": ["p0", "p1"], "ipv6": ["s*"]}',`, `ipam.spidernet.io/ippools: '[{"ipv4": ["p*"]}, {"ipv6": ["s0", "s1"]}]',`) +
		pick(r, "", "", "", `holdfast.dev/addresses: '{"eth0": ["10.0.0.130"]}'`)
	spec := pick(r, "", ownTerms+"[{matchExpressions: ["+randomRequirement(r)+"]}, {matchExpressions: ["+randomRequirement(r)+"]}]}}}")
	return parse[corev1.Pod](t, fmt.Sprintf("{metadata: {name: web, namespace: shop, annotations: {%s}}, spec: {%s}}", annotations, spec))
}

func isServed(in *affinity.Inputs, pod *corev1.Pod, node *corev1.Node) bool {
	var failure error
	for ifname, network := range map[string]string{"eth0": "kube-system/lan", "net1": "kube-system/san"} {
		_, err := selection.Select(selection.Input{
			Pod: pod, Node: node, Interface: ifname, Namespace: in.Namespace, Pools: in.Pools, DefaultIPv4: in.Networks[network].IPv4,
			EnableIPv4: true, EnableIPv6: true, InstallNamespace: "kube-system",
		})
		failure = cmp.Or(failure, err)
	}
	return failure == nil
}

func TestAffinityAllowsExactlyTheNodesOnWhichTheAgentServesThePod(t *testing.T) {
	in, narrowed := newInputs(t), 0
	for seed := range uint64(1000) {
		pod := randomCluster(t, rand.New(rand.NewPCG(seed, 0)), in)
		changed := in.Plan(pod).AddTo(pod)
		own, allowed := strings.Fields(allowedNodes(t, pod)), strings.Fields(allowedNodes(t, changed))
		isServedSomewhere := slices.ContainsFunc(nodes(), func(n corev1.Node) bool { return isServed(in, pod, &n) })
		for _, node := range nodes() {
			want, got := isServed(in, pod, &node) && slices.Contains(own, node.Name), slices.Contains(allowed, node.Name)
			// Node x is allowed for pools with parts, because it is about to get a number.
			mustBeExact := isServedSomewhere && node.Name != "x"
			if matters := want || mustBeExact; got != want && matters {
				t.Fatalf("seed %d: node %s is allowed: %t, want %t: %s", seed, node.Name, got, want, changed.Annotations[affinity.AddedAnnotation])
			}
		}
		if isServedSomewhere && len(allowed) < len(own) {
			narrowed++
		}
		if again := in.Plan(changed).AddTo(changed); !equality.Semantic.DeepEqual(again.Spec, changed.Spec) {
			t.Fatalf("seed %d: a second call changes the affinity", seed)
		}
		if copied := affinity.WithoutAddedForPools(changed, in.Pools.List()); allowedNodes(t, copied) != strings.Join(own, " ") {
			t.Fatalf("seed %d: a copy without the added affinity is allowed on %q, want %q", seed, allowedNodes(t, copied), own)
		}
		if applied := affinity.KeepAdded(pod, changed); !equality.Semantic.DeepEqual(applied.Spec, changed.Spec) {
			t.Fatalf("seed %d: applying the manifest again changes the affinity", seed)
		}
	}
	if narrowed < 150 {
		t.Errorf("only %d pods were kept off a node", narrowed)
	}
}

func TestForgedAnnotationDoesNotRemoveTheAffinityOfAPolicy(t *testing.T) {
	pod := parse[corev1.Pod](t, `{metadata: {annotations: {holdfast.dev/added-affinity: '{"required": [["tenant In shop"]]}'}}, spec: {`+
		ownTerms+"[{matchExpressions: [{key: tenant, operator: In, values: [shop]}]}]}}}}}")
	if allowed := allowedNodes(t, affinity.WithoutAddedForPools(pod, newInputs(t).Pools.List())); allowed != "" {
		t.Errorf("the pod is allowed on %s", allowed)
	}
}

func TestPodThatNeedsHoldfastGoesOnlyToNodesWithAnAgent(t *testing.T) {
	in := newInputs(t)
	in.Settings.AgentNodes = "rack=a"
	for annotations, want := range map[string]string{
		`v1.multus-cni.io/default-network: kube-system/lan, ipam.spidernet.io/ippool: '{"ipv4": ["any"]}'`: "a1 a2",
		`k8s.v1.cni.cncf.io/networks: kube-system/san`:                                                     "a2",
		`k8s.v1.cni.cncf.io/networks: kube-system/foreign`:                                                 "a1 a2 b1 x",
		`team: shop`: "a1 a2 b1 x",
	} {
		pod, _ := in.Place(parse[corev1.Pod](t, "{metadata: {name: web, namespace: shop, annotations: {"+annotations+"}}}"))
		if allowed := allowedNodes(t, pod); allowed != want {
			t.Errorf("with %s, the pod may go to %q, want %q", annotations, allowed, want)
		}
	}
}
