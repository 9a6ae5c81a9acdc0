package affinity_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPodOnAWrongNodeIsNotOutdatedIfItsOwnSelectorExcludesTheNodesToCome(t *testing.T) {
	for selector, isOutdated := range map[string]bool{"": true, "zone: z": true, "rack: b": false, corev1.LabelHostname + ": b1": false} {
		pod := parse[corev1.Pod](t, "{metadata: {annotations: {"+pools("rack-a")+"}}, spec: {nodeName: b1, nodeSelector: {"+selector+"}}}")
		node := parse[corev1.Node](t, "{metadata: {name: b1, labels: {rack: b, zone: z, "+corev1.LabelHostname+": b1}}}")
		if e := newInputs(t).Explain(pod, []*corev1.Node{node}); !e.Blocked || e.Outdated != isOutdated {
			t.Errorf("with the selector {%s}, the pod is judged %+v", selector, e)
		}
	}
}
