package audit

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestPodsFromBeforeMultusAreNamedOnNodesWithCRIO(t *testing.T) {
	const (
		old     = `{metadata: {name: old}}`
		ours    = `{metadata: {name: multus, labels: {app.kubernetes.io/component: multus}}, spec: {hostNetwork: true}}`
		theirs  = `{metadata: {name: multus}, spec: {hostNetwork: true, containers: [{image: "multus-cni:v4"}]}}`
		started = `{metadata: {name: new, annotations: {k8s.v1.cni.cncf.io/network-status: "[]"}}}`
	)
	for name, test := range map[string]struct {
		runtime string
		pods    []string
		want    string
	}{
		"beside the chart's Multus":   {"cri-o://1.34.1", []string{old, ours}, "shop/old"},
		"beside another Multus":       {"cri-o://1.34.1", []string{old, theirs}, "shop/old"},
		"beside a pod from Multus":    {"cri-o://1.34.1", []string{old, started}, "shop/old"},
		"while Multus' pod is down":   {"cri-o://1.34.1", []string{old, started, strings.Replace(ours, "spec:", `status: {conditions: [{type: Ready, status: "False"}]}, spec:`, 1)}, ""},
		"with containerd":             {"containerd://2.1.0", []string{old, ours, started}, ""},
		"with Multus on another node": {"cri-o://1.34.1", []string{old, `{metadata: {name: multus}, spec: {nodeName: b, hostNetwork: true, containers: [{image: multus}]}}`}, ""},
		"with pods that have no eth0": {"cri-o://1.34.1", []string{
			ours, `{metadata: {name: host}, spec: {hostNetwork: true}}`, `{metadata: {name: waits}, status: {phase: Pending}}`, `{metadata: {name: done}, status: {phase: Succeeded}}`,
		}, ""},
	} {
		var node corev1.Node
		node.Status.NodeInfo.ContainerRuntimeVersion = test.runtime
		node.Name = "a"
		s := stored{Nodes: []Host{{Name: "a", Object: &node}}}
		for _, text := range test.pods {
			pod := corev1.Pod{Spec: corev1.PodSpec{NodeName: "a"}, Status: corev1.PodStatus{Phase: corev1.PodRunning},
				Namespace: "shop"}
			if err := yaml.Unmarshal([]byte(text), &pod); err != nil {
				t.Fatal(err)
			}
			s.Pods = append(s.Pods, &pod)
		}
		var named []string
		for _, v := range s.violations() {
			if strings.Contains(v.Rule, "CRI-O") {
				named = append(named, strings.Fields(v.Detail)[1])
			}
		}
		if got := strings.Join(named, " "); got != test.want {
			t.Errorf("%s: the audit names %q, want %q", name, got, test.want)
		}
	}
}
