package agentapi

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

func TestPodThatIsOverGetsNoAddress(t *testing.T) {
	now := metav1.Now()
	for _, test := range []struct {
		claim    string
		policy   corev1.RestartPolicy
		phase    corev1.PodPhase
		reason   string
		deleting *metav1.Time
		over     bool
	}{
		{"a pod that starts", corev1.RestartPolicyAlways, corev1.PodPending, "", nil, false},
		{"a pod whose sandbox is made anew", corev1.RestartPolicyNever, corev1.PodRunning, "", nil, false},
		{"a pod that is being deleted", corev1.RestartPolicyAlways, corev1.PodRunning, "", &now, true},
		{"a Job's pod that is done", corev1.RestartPolicyNever, corev1.PodSucceeded, "", nil, true},
		{"a Job's pod that is done and would have been tried again", corev1.RestartPolicyOnFailure, corev1.PodSucceeded, "", nil, true},
		{"a Job's pod that has failed", corev1.RestartPolicyNever, corev1.PodFailed, "", nil, true},
		{"a pod that has failed and is tried again", corev1.RestartPolicyOnFailure, corev1.PodFailed, "", nil, false},
		{"an evicted pod", corev1.RestartPolicyAlways, corev1.PodFailed, "Evicted", nil, true},
	} {
		pod := &corev1.Pod{
			DeletionTimestamp: test.deleting,
			Spec:              corev1.PodSpec{RestartPolicy: test.policy}, Status: corev1.PodStatus{Phase: test.phase, Reason: test.reason},
		}
		if err := refuseEndedPod(cni.Pod{Namespace: "default", Name: "p"}, pod); (err != nil) != test.over {
			t.Errorf("%s: %v, want it refused: %t", test.claim, err, test.over)
		}
	}
}

func TestSlimPodStillTellsWhetherItHasFinished(t *testing.T) {
	for _, phase := range []corev1.PodPhase{corev1.PodRunning, corev1.PodSucceeded, corev1.PodFailed} {
		for _, running := range []bool{false, true} {
			pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "a"}, {Name: "b"}}}, Status: corev1.PodStatus{Phase: phase}}
			for _, c := range pod.Spec.Containers {
				s := corev1.ContainerStatus{Name: c.Name, State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}}
				if running && c.Name == "b" {
					s.State = corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
				}
				pod.Status.ContainerStatuses = append(pod.Status.ContainerStatuses, s)
			}
			want := cluster.AllContainersFinished(pod)
			if SlimPod(pod); cluster.AllContainersFinished(pod) != want || want != (phase != corev1.PodRunning && !running) {
				t.Errorf("%s, a container runs %t: finished %t in full and %t slim", phase, running, want, cluster.AllContainersFinished(pod))
			}
		}
	}
}
