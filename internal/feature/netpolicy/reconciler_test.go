package netpolicy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestPolicies(t *testing.T) {
	config := cluster.NewRESTConfig(apitest.Start(t), "holdfast-test")
	apitest.InstallNetworks(t, config)
	apitest.Grant(t, config, "multus: {enableMultusConfig: false}\nipam: {enableKubevirtStaticIP: false}")
	root := &tenant{T: t, config: config, api: apitest.Must[*cluster.Client](t)(cluster.New(config, nil)), lastHost: new(atomic.Int32)}
	root.network("lan", vlanConfig)
	root.network("calico", `{"plugins":[{"type":"calico","ipam":{"type":"spiderpool"}}]}`)
	for i, test := range []struct {
		name string
		run  func(*tenant)
	}{
		{"WarningNamesPodsInterfaceAndNetworkInEitherOrder", eitherOrder},
		{"WarningFollowsLabels", labelsChange},
		{"CoveredAndEndedPodsAreNotNamed", coveredPods},
		{"MachinesAndNICsOfDRANETAreNamed", machinesAndNICs},
		{"EnforcementLeavesTheWarningsWhereRulesCannotHold", enforced},
		{"PodWithoutAnEndpointIsFound", withoutEndpoint},
		{"PodOfANetworkWithoutHoldfastsIPAMIsFound", withoutIPAM},
		{"DefaultNetworkOnTheUnderlayIsNamed", defaultUnderlay},
		{"AcknowledgementEndsTheWarningForItsNetworksOnly", acknowledgement},
		{"ExpiredEventIsWrittenAgain", expiredEvent},
		{"OnlyNamespacesWithAPolicyAndUnderlayPodsAreWatched", watchedNamespaces},
		{"PodsThatNameNoNetworkAreNotCached", hiddenPods},
		{"AdmissionWarnsAtTheSameCostAmongManyOtherPods", admissionCost},
		{"KubectlApplyWarnsAndIsNeverRefused", kubectlApply},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := &tenant{T: t, config: config, api: root.api, namespace: "tenant", lastHost: root.lastHost}
			test.run(n.neighbour(fmt.Sprint("-", i)))
		})
	}
}

func eitherOrder(n *tenant) {
	n.policy("early", "{}")
	n.start(Settings{}, time.Hour)
	for i := range 5 {
		n.pod(fmt.Sprintf("name: db-%d, labels: {app: db}, %s", i, onNet1), "net1")
	}
	n.pod("name: web, labels: {app: web}, "+onEth0, "eth0")
	n.awaitEvent("early", "Warning InterfaceNotCovered the policy does not cover eth0 (network kube-system/lan) of pod web; "+
		"the policy does not cover net1 (network kube-system/lan) of pods db-0, db-1, db-2 and 2 more; this traffic")
	n.policy("late", "matchExpressions: [{key: app, operator: NotIn, values: [db]}]")
	n.awaitEvent("late", "InterfaceNotCovered the policy does not cover eth0 (network kube-system/lan) of pod web; this traffic")
}

func labelsChange(n *tenant) {
	n.start(Settings{}, time.Hour)
	n.policy("db", "matchLabels: {app: db}")
	n.policy("all", "{}")
	n.pod("name: one, "+onNet1, "net1")
	n.awaitEvent("all", "of pod one;")
	if events := n.events("db"); len(events) > 0 {
		n.Errorf("a policy that selects no pod has %v", events)
	}
	n.patchPod("one", `{"metadata":{"labels":{"app":"db"}}}`)
	n.awaitEvent("db", "of pod one;")
	n.patchPod("one", `{"metadata":{"labels":{"app":"web"}}}`)
	n.awaitEvent("db", "Normal WarningEnded")
}

func coveredPods(n *tenant) {
	n.start(Settings{}, time.Hour)
	n.policy("all", "{}")
	n.pod("name: a-routed, annotations: {ipam.spidernet.io/ippool: '{}'}", "eth0")
	n.pod("name: a-calico, annotations: {v1.multus-cni.io/default-network: calico}", "eth0")
	n.podWithoutEndpoint("name: a-host, "+onNet1, "hostNetwork: true")
	n.podWithoutEndpoint("name: a-typo, annotations: {k8s.v1.cni.cncf.io/networks: '[{'}", "")
	n.pod("name: a-job, "+onNet1, "net1")
	n.patchPod("a-job", `{"status":{"phase":"Succeeded"}}`, "status")
	n.pod("name: db, "+onNet1, "net1")
	n.awaitEvent("all", "InterfaceNotCovered the policy does not cover net1 (network kube-system/lan) of pod db; this traffic")
}

func machinesAndNICs(n *tenant) {
	n.start(Settings{}, time.Hour)
	n.policy("all", "{}")
	n.pod(`name: virt-launcher-db-x, labels: {kubevirt.io: virt-launcher},
		ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: db, uid: u, controller: true}],
		annotations: {k8s.v1.cni.cncf.io/networks: '[{"name":"lan","namespace":"kube-system","interface":"pod16477688c0e"}]'}`, "pod16477688c0e")
	n.awaitEvent("all", "pod16477688c0e (network kube-system/lan) of pod virt-launcher-db-x (machine db)")
	n.endpoint(n.podWithoutEndpoint("name: gpu", "resourceClaims: [{name: nic, resourceClaimName: nic}]"), "dra:nic", netip.MustParseAddr("10.6.1.1"))
	n.awaitEvent("all", "dra:nic (network dra.net) of pod gpu")
}

func enforced(n *tenant) {
	n.start(Settings{Enforced: true}, time.Hour)
	n.policy("all", "{}")
	n.pod("name: db, "+onNet1, "net1")
	n.policy("large", "matchExpressions: [{key: app, operator: In, values: ["+strings.Repeat("abcdefgh,", 8000)+"]}]")
	n.awaitEvent("large", "Warning PolicyTooLarge the policy isolates pods on a LAN and allows them nothing, because it has more than 65536 bytes")
	n.network("vf", `{"type":"sriov","ipam":{"type":"spiderpool"}}`)
	n.network("other", `{"type":"macvlan","ipam":{"type":"whereabouts"}}`)
	n.pod("name: fast, annotations: {k8s.v1.cni.cncf.io/networks: 'kube-system/lan,kube-system/other,kube-system/vf'}", "net1")
	n.pod(`name: virt-launcher-db-x, labels: {kubevirt.io: virt-launcher},
		ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: db, uid: u, controller: true}], `+onNet1, "net1")
	n.awaitEvent("all", "InterfaceNotCovered the policy does not cover net1 (network kube-system/lan) of pod virt-launcher-db-x (machine db); "+
		"the policy does not cover net2 (network kube-system/other) of pod fast; the policy does not cover net3 (network kube-system/vf) of pod fast; this")
}

func withoutEndpoint(n *tenant) {
	n.start(Settings{SomePodsLackEndpoints: true}, time.Hour)
	n.policy("all", "{}")
	n.podWithoutEndpoint("name: web, "+onEth0, "")
	n.awaitEvent("all", "eth0 (network kube-system/lan) of pod web")
}

func withoutIPAM(n *tenant) {
	n.start(Settings{}, time.Hour)
	n.policy("all", "{}")
	n.podWithoutEndpoint("name: web, annotations: {k8s.v1.cni.cncf.io/networks: kube-system/plain@lan0}", "")
	n.network("plain", `{"type":"bridge"}`)
	n.awaitEvent("all", "lan0 (network kube-system/plain) of pod web")
}

func defaultUnderlay(n *tenant) {
	for i, settings := range []Settings{{ClusterNetwork: "kube-system/lan"}, {UnderlayNetwork: "holdfast"}} {
		n.Run(settings.defaultNetwork(), func(t *testing.T) {
			own := n.neighbour(fmt.Sprint("-", i))
			own.T = t
			own.start(settings, time.Hour)
			own.policy("all", "{}")
			own.pod("name: web", "eth0")
			own.awaitEvent("all", "eth0 (network "+settings.defaultNetwork()+") of pod web")
		})
	}
}

func acknowledgement(n *tenant) {
	n.start(Settings{}, time.Hour)
	n.policy("all", "{}")
	n.pod("name: db, "+onNet1, "net1")
	n.awaitEvent("all", "annotate the policy with holdfast.dev/uncovered-networks=kube-system/lan")
	patch := []byte(`{"metadata":{"annotations":{"holdfast.dev/uncovered-networks":"kube-system/lan, own"}}}`)
	n.must(n.api.Kube().NetworkPolicies(n.namespace).Patch(n.Context(), "all", types.MergePatchType, patch, metav1.PatchOptions{}))
	n.awaitEvent("all", "Normal WarningEnded")
	n.pod("name: web, annotations: {k8s.v1.cni.cncf.io/networks: 'own,kube-system/storage'}", "net1")
	n.awaitEvent("all", "InterfaceNotCovered the policy does not cover net2 (network kube-system/storage) of pod web; this traffic")
	n.awaitEvent("all", "uncovered-networks=kube-system/lan,own,kube-system/storage")
}

func expiredEvent(n *tenant) {
	n.start(Settings{}, 300*time.Millisecond)
	n.policy("all", "{}")
	n.pod("name: db, "+onNet1, "net1")
	for range 3 {
		n.awaitEvent("all", "of pod db")
		n.must(nil, n.api.Kube().Events(n.namespace).Delete(n.Context(), n.events("all")[0].Name, metav1.DeleteOptions{}))
	}
}

func watchedNamespaces(n *tenant) {
	onlyPolicy, onlyPods, routed := n.neighbour("-policy"), n.neighbour("-pods"), n.neighbour("-routed")
	onlyPolicy.policy("all", "{}")
	onlyPolicy.podWithoutEndpoint("name: web", "")
	onlyPods.pod("name: db, "+onNet1, "net1")
	addr := netip.MustParseAddr("10.244.0.1")
	block := apitest.Must[lease.Block](n.T)(lease.NewBlock(lease.BlockOf(addr)))
	block.Claim(lease.Node{Name: "node", UID: "node"}, 1<<lease.Size-1)
	n.must(n.api.PutBlock(n.Context(), block))
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:"1"}}}`, v1alpha1.RoutedLabel)
	n.must(n.api.Kinds().IPBlocks().Patch(n.Context(), lease.Name(lease.BlockOf(addr)), types.MergePatchType, patch, metav1.PatchOptions{}))
	routed.policy("all", "{}")
	routed.endpoint(routed.podWithoutEndpoint("name: web", ""), "eth0", addr)

	n.pod("name: db, "+onNet1, "net1")
	n.policy("first", "{}")
	n.start(Settings{}, time.Hour)
	n.awaitEvent("first", "of pod db")
	n.policy("second", "{}")
	n.awaitEvent("second", "of pod db")
	own := "/api/v1/namespaces/" + n.namespace + "/pods"
	if all, ours := n.countRequests("/pods"), n.countRequests(own); all != ours || ours > 2 {
		n.Errorf("the reconciler sent %d requests for pods, %d of them in its namespace, want one list and one watch there", all, ours)
	}
	if writes := n.countRequests("/events"); writes != 4 {
		n.Errorf("two events took %d requests, want a patch and a creation for each", writes)
	}
	n.must(nil, n.api.Kube().Pods(n.namespace).Delete(n.Context(), "db", *metav1.NewDeleteOptions(0)))
	n.must(nil, n.api.Kinds().Endpoints(n.namespace).Delete(n.Context(), "db", metav1.DeleteOptions{}))
	apitest.Eventually(n.T, func() string {
		n.mu.Lock()
		defer n.mu.Unlock()
		return strings.Repeat("the pods are still watched", n.watches[own])
	})
}

func hiddenPods(n *tenant) {
	n.podWithoutEndpoint("name: plain-before", "")
	n.podWithoutEndpoint("name: changed, "+onNet1, "")
	pods := watch.New(podSource{client: n.api.Kube().Pods(n.namespace)}, &corev1.Pod{}, watch.Options[*corev1.Pod]{})
	go pods.RunWithContext(n.Context())
	watch.WaitForCacheSync(n.Context(), pods)
	n.podWithoutEndpoint("name: plain-after", "")
	n.patchPod("changed", `{"metadata":{"annotations":null}}`)
	n.podWithoutEndpoint("name: db, "+onNet1, "")
	apitest.Eventually(n.T, func() string {
		if keys := pods.GetStore().ListKeys(); !slices.Equal(keys, []string{n.namespace + "/db"}) {
			return fmt.Sprintf("the cache has %v", keys)
		}
		return ""
	})
}

func admissionCost(n *tenant) {
	var meter apitest.Meter
	config := apitest.As(n.T, n.config, apitest.ControllerAccount)
	config.Wrap(meter.Wrap)
	warner := AdmissionWarner{Kube: apitest.Must[*cluster.Client](n.T)(cluster.New(config, nil)).Kube()}
	n.podWithoutEndpoint("name: db-0, labels: {app: db}, "+onNet1, "")
	n.podWithoutEndpoint("name: db-1, labels: {app: db}, "+onNet1, "")
	for _, others := range []int{0, 32} {
		for i := range others {
			n.podWithoutEndpoint(fmt.Sprintf("name: web-%d, %s", i, onNet1), "")
		}
		warnings, err := warner.Warn(n.Context(), &admissionv1.AdmissionRequest{
			Namespace: n.namespace, Object: runtime.RawExtension{Raw: []byte(`{"spec":{"podSelector":{"matchLabels":{"app":"db"}}}}`)},
		})
		if err != nil || len(warnings) != 2 || warnings[0] != "the policy does not cover net1 (network kube-system/lan) of pods db-0, db-1" {
			n.Errorf("the warnings are %q, %v", warnings, err)
		}
		if cost, want := meter.Take(), (apitest.Cost{Requests: 2, Objects: 3}); cost != want {
			n.Errorf("among %d other pods, the warnings cost %s, want %s", others, cost, want)
		}
	}
}

func TestMainPluginDecidesWhetherAnInterfaceIsCovered(t *testing.T) {
	for config, want := range map[string]struct{ eth0, net1 bool }{
		vlanConfig:         {true, true},
		`{"type":"sriov"}`: {true, true},
		`{"plugins":[{"type":"ptp"},{"type":"portmap"}]}`: {false, false},
		`{"type":"bridge","isGateway":true}`:              {false, true},
		``:                                                {false, true},
	} {
		if kind := parseNetwork(config).kind; kind.bypassesPolicies("eth0") != want.eth0 || kind.bypassesPolicies("net1") != want.net1 {
			t.Errorf("%q is of kind %d, want warnings %+v", config, kind, want)
		}
	}
}
