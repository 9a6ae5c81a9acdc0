package forecast

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestStatefulSetThatRecreatesItsPodsLeavesNoneOutdated(t *testing.T) {
	for strategy, want := range map[appsv1.StatefulSetUpdateStrategyType]bool{appsv1.RollingUpdateStatefulSetStrategyType: true, appsv1.RecreateStatefulSetStrategyType: false} {
		set := &appsv1.StatefulSet{Name: "db"}
		set.Spec.UpdateStrategy.Type = strategy
		set.Spec.Template.Annotations = map[string]string{"holdfast.dev/addresses": "10.6.0.2"}
		source, _ := SourceOf(set)
		waiting := &corev1.Pod{Name: "db-0", Annotations: map[string]string{"holdfast.dev/addresses": "10.6.0.1"}}
		if _, got := source.Workload("apps/v1", "StatefulSet", "shop", set).JudgeWaitingPod(waiting); got != want {
			t.Errorf("with the strategy %s, the pod counts as outdated: %t", strategy, got)
		}
	}
}
