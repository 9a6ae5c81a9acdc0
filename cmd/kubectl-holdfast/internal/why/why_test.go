package why

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestNodesAreThoseOnWhichThePodMayRun(t *testing.T) {
	node := func(name, rack, taint string) corev1.Node {
		n := corev1.Node{Name: name, Labels: map[string]string{"rack": rack}}
		if taint != "" {
			n.Spec.Taints = []corev1.Taint{{Key: taint, Effect: corev1.TaintEffectNoSchedule}}
		}
		return n
	}
	c := PoolChoiceInputs{Nodes: []corev1.Node{
		node("a", "1", ""), node("b", "2", ""), node("control", "1", "node-role.kubernetes.io/control-plane"),
		node("drained", "2", corev1.TaintNodeUnschedulable),
	}}
	for spec, want := range map[string]string{
		"{}":                            "a b drained",
		"{nodeSelector: {rack: \"1\"}}": "a",
		"{nodeName: control}":           "control",
		"{tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]}": "a b control drained",
		`affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
  {matchExpressions: [{key: rack, operator: NotIn, values: ["1"]}]}]}}}`: "b drained",
	} {
		var pod corev1.Pod
		if err := yaml.Unmarshal([]byte(spec), &pod.Spec); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, n := range c.candidateNodes(&pod) {
			got = append(got, n.Name)
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", spec, got, want)
		}
	}
}
