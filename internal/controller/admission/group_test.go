package admission

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

const annotationRDMAGroup, annotationNetworkGroup = v2beta1.AnnotationRDMAGroup, v2beta1.AnnotationNetworkGroup

// member returns a SpiderMultusConfig of the group "ai" for the annotation, with a spec in YAML.
func member(t *testing.T, name, key, spec string) v2beta1.SpiderMultusConfig {
	t.Helper()
	smc := v2beta1.SpiderMultusConfig{Namespace: "net", Name: name, Annotations: map[string]string{key: "ai"}}
	if err := yaml.UnmarshalStrict([]byte(spec), &smc.Spec); err != nil {
		t.Fatal(err)
	}
	return smc
}

func TestPodNamesItsGroupByEitherAnnotation(t *testing.T) {
	for _, c := range []struct {
		annotations map[string]string
		want        networkGroup
		ok          bool
	}{
		{nil, networkGroup{}, false},
		{map[string]string{"cni.spidernet.io/network-resource-inject": "a"}, networkGroup{annotationNetworkGroup, "a"}, true},
		{map[string]string{"cni.spidernet.io/network-resource-inject": "a", "cni.spidernet.io/rdma-resource-inject": "b"}, networkGroup{annotationRDMAGroup, "b"}, true},
		{map[string]string{"cni.spidernet.io/rdma-resource-inject": ""}, networkGroup{annotationRDMAGroup, ""}, true},
	} {
		if got, ok := networkGroupFromAnnotations(c.annotations); got != c.want || ok != c.ok {
			t.Errorf("%v name %+v, %t, want %+v", c.annotations, got, ok, c.want)
		}
	}
}

func TestGroupIsOrderedByInterface(t *testing.T) {
	const pools = "ippools: {ipv4: [p]}"
	labelled := member(t, "labelled", annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [ens1]}}")
	labelled.Annotations, labelled.Labels = nil, map[string]string{annotationNetworkGroup: "ai"}
	other := member(t, "other", annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [ens1]}}")
	other.Annotations[annotationNetworkGroup] = "db"
	going := member(t, "going", annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [ens1]}}")
	going.DeletionTimestamp = &metav1.Time{}
	var names []string
	for _, smc := range (networkGroup{annotationNetworkGroup, "ai"}).members([]v2beta1.SpiderMultusConfig{
		member(t, "z-first", annotationNetworkGroup, "{cniType: ipvlan, ipvlan: {master: [bond0], "+pools+"}}"),
		member(t, "c", annotationNetworkGroup, "{cniType: sriov, sriov: {resourceName: x/vf, "+pools+"}}"),
		member(t, "b", annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [ens9, ens8], bond: {name: bond1, mode: 1}, "+pools+"}}"),
		member(t, "a", annotationNetworkGroup, "{cniType: vlan, vlan: {master: [ens2], vlanID: 3, "+pools+"}}"),
		member(t, "rdma", annotationRDMAGroup, "{cniType: macvlan, macvlan: {master: [ens1]}}"),
		labelled, other, going,
	}) {
		names = append(names, smc.Name)
	}
	if diff := cmp.Diff([]string{"z-first", "b", "labelled", "a", "c"}, names); diff != "" {
		t.Error(diff)
	}
}

func TestNetworkOfAGroupNeedsADeviceAndPools(t *testing.T) {
	for _, c := range []struct{ key, spec, want string }{
		{annotationRDMAGroup, "{cniType: macvlan, macvlan: {master: [a], rdmaResourceName: x/r, ippools: {ipv6: [p]}}}", ""},
		{annotationRDMAGroup, "{cniType: macvlan, macvlan: {master: [a], ippools: {ipv4: [p]}}}", "spec.macvlan.rdmaResourceName is empty"},
		{annotationRDMAGroup, "{cniType: ipvlan, ipvlan: {master: [a], rdmaResourceName: x/r}}", "spec.ipvlan.ippools names no pool"},
		{annotationRDMAGroup, "{cniType: ib-sriov, ibsriov: {resourceName: x/ib, ippools: {}}}", "spec.ibsriov.ippools names no pool"},
		{annotationRDMAGroup, "{cniType: ipoib, ipoib: {master: ib0, ippools: {ipv4: [p]}}}", ""},
		{annotationRDMAGroup, "{cniType: ovs, ovs: {bridge: br1}}", "annotation " + annotationRDMAGroup + ": a network of type ovs is not added to pods"},
		{annotationNetworkGroup, "{}", "a network of type custom is not added to pods"},
		{annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [a]}}", ""},
		{annotationNetworkGroup, "{cniType: vlan, vlan: {master: [a], vlanID: 3, rdmaResourceName: x/r}}", "spec.vlan.ippools names no pool"},
		{"other", "{}", ""},
	} {
		smc := member(t, "n", c.key, c.spec)
		if err := checkNetworkGroupMembership(&smc); (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(strings.TrimPrefix(err.Error(), "annotation "+annotationNetworkGroup+": "), c.want) {
			t.Errorf("%s %s: the error is %v, want %s", c.key, c.spec, err, c.want)
		}
	}
}

func TestPodIsRefusedOnlyForFaultsInItsOwnGroup(t *testing.T) {
	both := member(t, "both", annotationNetworkGroup, "{cniType: macvlan, macvlan: {master: [a]}}")
	both.Annotations[annotationRDMAGroup] = "ai"
	networks := []v2beta1.SpiderMultusConfig{both}
	expectErrors(t, networkGroupErrors(networkGroup{annotationNetworkGroup, "ai"}, "the pod", networks))
	expectErrors(t, networkGroupErrors(networkGroup{annotationRDMAGroup, "ai"}, "the pod", networks), "spec.macvlan.rdmaResourceName is empty")
}

func TestPodGetsADeviceForEachVirtualFunctionAndSharesOthers(t *testing.T) {
	shared := member(t, "a", annotationRDMAGroup, "{cniType: macvlan, macvlan: {master: [a], rdmaResourceName: x/shared}}")
	function := member(t, "b", annotationRDMAGroup, "{cniType: sriov, sriov: {resourceName: x/vf}}")
	plain := member(t, "c", annotationRDMAGroup, "{cniType: ipoib, ipoib: {master: ib0}}")
	limits := func(of ...string) corev1.ResourceRequirements {
		list := corev1.ResourceList{}
		for _, text := range of {
			name, n, _ := strings.Cut(text, "=")
			list[corev1.ResourceName(name)] = resource.MustParse(n)
		}
		return corev1.ResourceRequirements{Limits: list}
	}
	for _, c := range []struct {
		name       string
		containers []corev1.Container
		want       corev1.ResourceRequirements
	}{
		{"none has any", make([]corev1.Container, 2), limits("x/shared=1", "x/vf=2")},
		{"it keeps its own", []corev1.Container{{Resources: limits("cpu=1", "x/vf=4")}}, limits("cpu=1", "x/shared=1", "x/vf=4")},
		{"another container has it", []corev1.Container{{}, {Resources: limits("x/shared=1")}}, limits("x/vf=2")},
	} {
		pod := &corev1.PodSpec{Containers: c.containers}
		before := fmt.Sprint(pod)
		got := resourceLimitsWithDevices(pod, []v2beta1.SpiderMultusConfig{shared, function, plain, shared, function})
		if diff := cmp.Diff(c.want.Limits, got); diff != "" {
			t.Errorf("%s: %s", c.name, diff)
		}
		if fmt.Sprint(pod) != before {
			t.Errorf("%s: the pod has changed", c.name)
		}
	}
}
