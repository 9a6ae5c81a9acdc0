package affinity_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
)

// podInPoolOfManyNodes returns a pod whose pool lists 250 nodes.
func podInPoolOfManyNodes(t *testing.T) (*affinity.Inputs, *corev1.Pod) {
	in := newInputs(t)
	pool, _ := in.Pools.Get("any")
	for i := range 250 {
		pool.Spec.NodeName = append(pool.Spec.NodeName, fmt.Sprint("worker-", i))
	}
	return in, parse[corev1.Pod](t, "metadata: {annotations: {"+pools("any")+"}}")
}

func TestAffinityCostsNoMoreMemoryThanThePod(t *testing.T) {
	exists := []corev1.NodeSelectorRequirement{{Key: "a", Operator: corev1.NodeSelectorOpExists}}
	for name, test := range map[string]struct {
		own    []corev1.NodeSelectorRequirement
		placed bool
	}{
		"some expressions": {slices.Repeat(exists, 20), true},
		"many expressions": {slices.Repeat(exists, 10_000), false},
		"many values":      {[]corev1.NodeSelectorRequirement{{Key: "a", Values: make([]string, 30_000)}}, false},
		"a long value":     {[]corev1.NodeSelectorRequirement{{Key: "a", Values: []string{strings.Repeat("x", 1<<20)}}}, false},
	} {
		in, pod := podInPoolOfManyNodes(t)
		pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{
			RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: test.own}}},
		}}
		plan := in.Plan(pod)
		boundedtest.AllocatesAtMost(t, 8<<20, func() {
			if placed, warned := plan.AddTo(pod) != pod, len(plan.Warnings) > 0; placed != test.placed || warned == placed {
				t.Errorf("%s: the pod is placed: %t, with the warnings %q", name, placed, plan.Warnings)
			}
		})
	}
}

func TestWorkOnAPodEndsWithItsTime(t *testing.T) {
	in, pod := podInPoolOfManyNodes(t)
	pod.Annotations[nadv1.NetworkAttachmentAnnot] = "kube-system/lan" + strings.Repeat(",kube-system/lan", bounded.PlacedInterfaces-2)
	expired := make(chan struct{})
	close(expired)
	in.Expired = expired
	boundedtest.AllocatesAtMost(t, 512<<10, func() { in.Plan(pod) })
}

func TestPodWithTooManyInterfacesIsWarnedThatItIsNotPlaced(t *testing.T) {
	in, pod := podInPoolOfManyNodes(t)
	pod.Annotations[nadv1.NetworkAttachmentAnnot] = "a" + strings.Repeat(",a", bounded.PlacedInterfaces)
	if plan := in.Plan(pod); plan.AddTo(pod) != pod || len(plan.Warnings) != 1 {
		t.Errorf("the warnings are %q", plan.Warnings)
	}
}

func TestMisplacedPodIsJudgedOnlyUpToItsFirstSuitableNode(t *testing.T) {
	pod := parse[corev1.Pod](t, "{metadata: {annotations: {"+pools("rack-a")+"}}, spec: {nodeName: b1}}")
	var all []*corev1.Node
	for _, node := range nodes() {
		all = append(all, &node)
	}
	for isEnough, want := range map[bool]string{true: "a1", false: "a1 a2"} {
		in := newInputs(t)
		in.OneNodeIsEnough = isEnough
		if e := in.Explain(pod, all); e.WrongNode != "b1" || !e.Blocked || strings.Join(e.Allowed, " ") != want {
			t.Errorf("if one node is enough (%t), the pod is judged %+v, want the nodes %s", isEnough, e, want)
		}
	}
}
