package cluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// state returns the status of a pod with one container, and whether its sandbox is there by the kubelet.
func state(phase corev1.PodPhase, ip string, sandbox corev1.ConditionStatus, container corev1.ContainerState) corev1.PodStatus {
	s := corev1.PodStatus{Phase: phase, PodIP: ip}
	if ip != "" {
		s.PodIPs = []corev1.PodIP{{IP: ip}}
	}
	if sandbox != "" {
		s.Conditions = []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: sandbox}}
	}
	if container != (corev1.ContainerState{}) {
		s.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", State: container}}
	}
	return s
}

// TestEachStateOfAPodHasItsAnswers has the questions of pod.go in its columns.
func TestEachStateOfAPodHasItsAnswers(t *testing.T) {
	const yes, no = corev1.ConditionTrue, corev1.ConditionFalse
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	over := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}
	waits := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}}
	for _, row := range []struct {
		pod                  string
		status               corev1.PodStatus
		deleted              bool
		awaitsAddress        bool
		goesOn               bool
		ended                bool
		finished             bool
		hadSandbox, wantsOne bool
	}{
		{"bound, without a status", state("", "", "", corev1.ContainerState{}), false, true, true, false, false, false, false},
		{"waits for its sandbox", state(corev1.PodPending, "", no, waits), false, true, true, false, false, false, true},
		{"pulls images", state(corev1.PodPending, "10.0.0.1", yes, waits), false, false, true, false, false, true, false},
		{"runs", state(corev1.PodRunning, "10.0.0.1", yes, running), false, false, true, false, false, true, false},
		{"has lost its sandbox", state(corev1.PodRunning, "10.0.0.1", no, over), false, false, true, false, false, true, true},
		{"runs beside a sandbox that is not ready", state(corev1.PodRunning, "10.0.0.1", no, running), false, false, true, false, false, true, false},
		{"is being deleted while it runs", state(corev1.PodRunning, "10.0.0.1", yes, running), true, false, false, false, false, true, false},
		{"is being deleted before it has a sandbox", state(corev1.PodPending, "", no, waits), true, false, false, false, false, false, true},
		{"has succeeded", state(corev1.PodSucceeded, "10.0.0.1", no, over), false, false, false, true, true, true, true},
		{"runs on a node that does not answer", state(corev1.PodFailed, "10.0.0.1", yes, running), false, false, false, true, false, true, false},
		{"was rejected by its kubelet", state(corev1.PodFailed, "", "", corev1.ContainerState{}), false, false, false, true, false, false, false},
	} {
		pod := &corev1.Pod{Spec: corev1.PodSpec{RestartPolicy: corev1.RestartPolicyNever, Containers: []corev1.Container{{Name: "c"}}}, Status: row.status}
		if row.deleted {
			pod.DeletionTimestamp = &metav1.Time{}
		}
		_, without := NeedsNewSandbox(pod)
		for question, answer := range map[string][2]bool{
			"awaits an address":  {AwaitsAddress(pod), row.awaitsAddress},
			"goes on":            {WouldRecreateSandbox(pod), row.goesOn},
			"has ended":          {HasTerminalPhase(pod), row.ended},
			"never restarts":     {HasEndedPermanently(pod), row.ended},
			"has finished":       {AllContainersFinished(pod), row.finished},
			"had a sandbox":      {HadSandbox(pod), row.hadSandbox},
			"needs a sandbox":    {without, row.wantsOne},
			"may have addresses": {MayHaveAddresses(pod), !row.finished},
		} {
			if answer[0] != answer[1] {
				t.Errorf("the pod %s: it %s: %t, want %t", row.pod, question, answer[0], answer[1])
			}
		}
		if pod.Spec.HostNetwork = true; AwaitsAddress(pod) || MayHaveAddresses(pod) {
			t.Errorf("the pod %s in the network of its node may have an address of its own", row.pod)
		}
	}
}

func TestNodeWhoseStateIsUnknownDoesNotAnswer(t *testing.T) {
	for status, answers := range map[corev1.ConditionStatus]bool{corev1.ConditionTrue: true, corev1.ConditionFalse: true, corev1.ConditionUnknown: false} {
		node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}}}
		if IsKubeletReporting(node) != answers {
			t.Errorf("Ready=%s: it answers %t", status, !answers)
		}
	}
}
