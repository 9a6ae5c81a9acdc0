package cluster

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// ListPodsOnNode lists, by a quorum read, the pods bound to the named node, in any phase and any namespace, as
// [bounded.SlimPod] leaves them. It returns the API server's error unwrapped.
func ListPodsOnNode(ctx context.Context, client *kube.Clients, node string) ([]corev1.Pod, error) {
	return listPods(ctx, client.Pods(metav1.NamespaceAll), metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()})
}

// listPods lists the selected pods as [bounded.SlimPod] leaves them.
func listPods(ctx context.Context, client *kube.Pods, o metav1.ListOptions) (pods []corev1.Pod, err error) {
	_, err = bounded.List(ctx, client.List, o, func(pod *corev1.Pod) bool {
		bounded.SlimPod(pod)
		pods = append(pods, *pod)
		return true
	})
	if err != nil {
		return nil, err
	}
	return pods, nil
}

// The predicates below classify the state of a pod. They differ in how they treat a pod that is being
// deleted, and a pod in a terminal phase: the pod garbage collector sets the phase Failed on the pods of
// unreachable nodes, where containers may still run. pod_test.go lists the results for each state of a pod.

// AwaitsAddress reports whether the pod still needs an address, so that a CNI ADD for it may arrive soon.
func AwaitsAddress(pod *corev1.Pod) bool {
	return !pod.Spec.HostNetwork && WouldRecreateSandbox(pod) && pod.Status.PodIP == ""
}

// WouldRecreateSandbox reports whether the kubelet would create a new sandbox for the pod if the current
// sandbox ended.
func WouldRecreateSandbox(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && !HasTerminalPhase(pod)
}

// HasTerminalPhase reports whether the pod's phase is Succeeded or Failed. Its containers may still be running.
func HasTerminalPhase(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// HasEndedPermanently reports whether the pod is in a terminal phase and can never get another sandbox. Either its
// restart policy forbids a restart, or the pod was evicted.
func HasEndedPermanently(pod *corev1.Pod) bool {
	if pod.Status.Phase == corev1.PodSucceeded {
		return pod.Spec.RestartPolicy != corev1.RestartPolicyAlways
	}
	failureIsFinal := pod.Spec.RestartPolicy == corev1.RestartPolicyNever || pod.Status.Reason == "Evicted"
	return pod.Status.Phase == corev1.PodFailed && failureIsFinal
}

// AllContainersFinished reports whether no container of the pod runs or will run: the pod's phase is
// terminal, and the container statuses confirm that.
func AllContainersFinished(pod *corev1.Pod) bool {
	if !HasTerminalPhase(pod) {
		return false
	}
	ended := map[string]bool{}
	for _, s := range pod.Status.ContainerStatuses {
		ended[s.Name] = s.State.Terminated != nil
	}
	for _, container := range pod.Spec.Containers {
		if !ended[container.Name] {
			return false
		}
	}
	return !slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses), isRunning)
}

// MayHaveAddresses reports whether the pod may be using addresses: it is not on the host network, and its
// containers may still run. A pod that is being deleted counts too.
func MayHaveAddresses(pod *corev1.Pod) bool {
	return !pod.Spec.HostNetwork && !AllContainersFinished(pod)
}

// HadSandbox reports whether the pod's status shows a current or past sandbox (KEP-3085). A pod that the
// kubelet has rejected has the phase Failed, but never had a sandbox.
func HadSandbox(pod *corev1.Pod) bool {
	started := func(s corev1.ContainerStatus) bool { return s.ContainerID != "" }
	return hasCondition(pod, corev1.PodReadyToStartContainers) || len(pod.Status.PodIPs) > 0 || pod.Status.Phase == corev1.PodRunning ||
		slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), started)
}

// NeedsNewSandbox reports whether the kubelet says that the pod needs a new sandbox (KEP-3085) and that none
// of its containers runs. since is when the condition PodReadyToStartContainers last changed, by the
// kubelet's clock. That condition alone does not prove that the sandbox is gone. It is also false while
// containers run in a sandbox that is not ready, and while several sandboxes are ready. The pod's status
// keeps listing the addresses of the last sandbox.
func NeedsNewSandbox(pod *corev1.Pod) (since metav1.Time, without bool) {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReadyToStartContainers {
			all := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses)
			return c.LastTransitionTime, c.Status == corev1.ConditionFalse && !slices.ContainsFunc(all, isRunning)
		}
	}
	return metav1.Time{}, false
}

// HasSandbox reports whether the pod's status shows a sandbox, and the kubelet does not say that it has ended.
func HasSandbox(pod *corev1.Pod) bool {
	_, hasEnded := NeedsNewSandbox(pod)
	return HadSandbox(pod) && !hasEnded
}

func isRunning(s corev1.ContainerStatus) bool { return s.State.Running != nil }

// IsPodReady reports whether a pod is ready, and is not being deleted.
func IsPodReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && hasCondition(pod, corev1.PodReady)
}

func hasCondition(pod *corev1.Pod, kind corev1.PodConditionType) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind && c.Status == corev1.ConditionTrue })
}

// NodeOfDaemonPod returns a pod's node. A DaemonSet's pod that the scheduler cannot place names it only in its affinity.
func NodeOfDaemonPod(pod *corev1.Pod) string {
	affinity := pod.Spec.Affinity
	if pod.Spec.NodeName != "" || affinity == nil || affinity.NodeAffinity == nil || affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return pod.Spec.NodeName
	}
	for _, term := range affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		for _, field := range term.MatchFields {
			if field.Key == metav1.ObjectNameField && field.Operator == corev1.NodeSelectorOpIn && len(field.Values) == 1 {
				return field.Values[0]
			}
		}
	}
	return ""
}

// OtherPodsOfVirtualMachine lists the pods of a virtual machine, except the given pod and pods that have
// ended. It uses a quorum read.
func OtherPodsOfVirtualMachine(ctx context.Context, c *Client, pod *corev1.Pod, machine string) ([]corev1.Pod, error) {
	pods, err := listPods(ctx, c.Kube().Pods(pod.Namespace), metav1.ListOptions{LabelSelector: identity.VirtualMachinePodSelector(pod)})
	if err != nil {
		return nil, fmt.Errorf("list the pods of virtual machine %s/%s: %w", pod.Namespace, machine, err)
	}
	return slices.DeleteFunc(pods, func(other corev1.Pod) bool {
		of, _ := identity.VirtualMachineNameOf(&other)
		return of != machine || other.UID == pod.UID || HasTerminalPhase(&other)
	}), nil
}
