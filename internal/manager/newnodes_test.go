package manager

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// newNode is created by an autoscaler with a taint for the time until the first pods of Holdfast are ready there.
func newNode(t *testing.T, s *server) {
	const name = "scaled-up"
	other := corev1.Taint{Key: "example.com/mine", Effect: corev1.TaintEffectNoSchedule}
	node := apitest.Must[*corev1.Node](t)(s.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{
		Name: name,
		Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: StartupTaint, Effect: corev1.TaintEffectNoSchedule}, other}},
	}, metav1.CreateOptions{}))
	ready := func(component string) {
		t.Helper()
		controller := true
		pod := apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("kube-system").Create(t.Context(), &corev1.Pod{
			Name: component + "-" + name, Labels: map[string]string{"app.kubernetes.io/name": "holdfast", "app.kubernetes.io/component": component},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "DaemonSet", Name: component, UID: "set", Controller: &controller}},
			Spec:            podSpec(name),
		}, metav1.CreateOptions{}))
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(time.Now().Add(-minPodReadyDuration))}}
		apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods("kube-system").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}))
	}
	ready("multus")
	if is := apitest.Must[*corev1.Node](t)(s.kube.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})); len(is.Spec.Taints) != len(node.Spec.Taints) {
		t.Errorf("without an agent, the taints are %v", is.Spec.Taints)
	}
	ready("agent")
	apitest.Eventually(t, func() string {
		is := apitest.Must[*corev1.Node](t)(s.kube.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{}))
		if len(is.Spec.Taints) != len(node.Spec.Taints)-1 || is.Spec.Taints[0].Key == StartupTaint {
			return fmt.Sprintf("the taints are %v", is.Spec.Taints)
		}
		return ""
	})
}

func TestNodeIsReadyOnceAllPodsOfDaemonSetsAre(t *testing.T) {
	now, controller := time.Now(), true
	pod := func(kind, component string, since time.Duration) corev1.Pod {
		return corev1.Pod{
			Labels: map[string]string{"app.kubernetes.io/component": component}, OwnerReferences: []metav1.OwnerReference{{Kind: kind, Controller: &controller}},
			Status: corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(now.Add(-since))}}},
		}
	}
	agent, multus, late, job := pod("DaemonSet", "agent", time.Minute), pod("DaemonSet", "multus", time.Minute), pod("DaemonSet", "multus", time.Second), pod("Job", "hook", 0)
	for _, test := range []struct {
		name string
		pods []corev1.Pod
		want bool
	}{
		{"nothing is there", nil, false},
		{"the agent is missing", []corev1.Pod{multus}, false},
		{"Multus has just started", []corev1.Pod{agent, late}, false},
		{"both are ready", []corev1.Pod{agent, multus}, true},
		{"a job runs there", []corev1.Pod{job, agent}, true},
	} {
		if got := daemonPodsReady(test.pods, now); got != test.want {
			t.Errorf("%s: ready is %t, want %t", test.name, got, test.want)
		}
	}
}
