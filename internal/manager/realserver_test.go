package manager

import (
	"cmp"
	"fmt"
	"maps"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestRealServerAcceptsTheControllersWrites has the cases that need what the server in memory lacks. It also repeats
// some cases of [TestControllers], whose writes have to pass the schemas' rules in CEL or Kubernetes' own validation.
// All share one cluster.
func TestRealServerAcceptsTheControllersWrites(t *testing.T) {
	s := newServer(t)
	apitest.Grant(t, s.apiConfig, "")
	s.lead(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *server)
	}{
		{"AddressesAreRetainedAsTheirStatefulSetAsks", retainedAddresses},
		{"WhatAUserAppliesStaysAsItIsWritten", serverSideApplied},
		{"PoolThatCannotBeFilledInIsCountedAllTheSame", sealedPool},
		{"NetworkIsRenderedOnceMultusIsThere", network},
		{"NodesOfAPoolWithPartsGetTheLowestFreeNumbers", numberedNodes},
		{"WorkloadsWithTheServersDefaultsGetPools", defaultedWorkloads},

		{"PoolJoinsItsSubnetInEitherOrderAndOutlivesIt", subnetMembership},
		{"SubnetOfSpiderpoolLosesItsFinalizerAndGetsDefaults", subnetOfSpiderpool},
		{"DeletedPoolStaysUntilItsLastPodHasGone", stayingPool},
		{"NewNodeLosesItsTaintOnceItsAgentIsReady", newNode},
		{"NodesWithOneNumberHaveEvents", twinNodes},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, s) })
	}
}

// defaultedWorkloads has one workload of each of Kubernetes' kinds. Each gets an address for each pod, and a spare one.
func defaultedWorkloads(t *testing.T, s *server) {
	const (
		template = `template: {metadata: {labels: {a: b}, annotations: {ipam.spidernet.io/subnet: '{"ipv4": ["shared"]}'}}, spec: {containers: [{name: a, image: none}]`
		service  = "selector: {matchLabels: {a: b}}, " + template + "}}"
		job      = template + ", restartPolicy: Never}}"
	)
	specs := map[string]string{"ReplicationController": template + "}}", "Job": job, "CronJob": "schedule: '@daily', jobTemplate: {spec: {" + job + "}}"}
	s.spiderSubnet(t, "shared", v2beta1.SubnetSpec{Subnet: "172.24.0.0/24", IPs: []string{"172.24.0.1-172.24.0.99"}, Gateway: "172.24.0.254"})
	want := map[string]int64{}
	for _, k := range new(subnetSettings()).Kinds() {
		var object unstructured.Unstructured
		text := fmt.Appendf(nil, "{apiVersion: %s, kind: %s, metadata: {name: app}, spec: {%s}}", k.APIVersion, k.Kind, cmp.Or(specs[k.Kind], service))
		if err := yaml.Unmarshal(text, &object); err != nil {
			t.Fatal(err)
		}
		client := dynamic.NewForConfigOrDie(s.apiConfig).Resource(k.GroupVersionResource()).Namespace("default")
		apitest.Must[*unstructured.Unstructured](t)(client.Create(t.Context(), &object, metav1.CreateOptions{}))
		want[k.Kind] = 2
	}
	sized := func() string {
		got := map[string]int64{}
		for _, p := range apitest.Must[*v2beta1.SpiderIPPoolList](t)(s.kinds.IPPools().List(t.Context(), metav1.ListOptions{LabelSelector: application.LabelSubnet + "=shared"})).Items {
			got[application.KeyOfPool(&p).Application.Kind] = valueOr(p.Status.TotalIPCount, 0)
		}
		if !maps.Equal(got, want) {
			return fmt.Sprintf("the pools have the sizes %v, want %v", got, want)
		}
		return ""
	}
	want["DaemonSet"] = 1 // It has no pods yet.
	apitest.Eventually(t, sized)
	apitest.Must[*appsv1.Deployment](t)(s.kube.AppsV1().Deployments("default").Patch(t.Context(), "app", types.MergePatchType, []byte(`{"spec":{"replicas":3}}`), metav1.PatchOptions{}))
	want["Deployment"] = 4
	apitest.Eventually(t, sized)
	s.awaitEvent(t, "app", "PoolResized", "172.24.0.")
}
