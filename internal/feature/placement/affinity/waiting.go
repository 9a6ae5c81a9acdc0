package affinity

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Unbound returns a shallow copy of a pod without its node.
func Unbound(pod *corev1.Pod) *corev1.Pod {
	unbound := *pod
	unbound.Spec.NodeName = ""
	return &unbound
}

// AwaitsFirstStart reports whether a pod is of the kind that gets node affinity, and has never had a sandbox. The
// chart's policy holdfast-placement lets the controller delete no other pod.
func AwaitsFirstStart(pod *corev1.Pod) bool {
	return cluster.AwaitsAddress(pod) && !cluster.HadSandbox(pod) && Applies(Unbound(pod))
}

// ObstacleToDeletion returns why only a person may decide to delete a waiting pod, or an empty string.
func ObstacleToDeletion(pod *corev1.Pod) string {
	switch owner := metav1.GetControllerOfNoCopy(pod); {
	case awaitsRestoredVolumes(pod):
		return "its successor would start without the files that Velero restores"
	case owner == nil || owner.Kind == "Node":
		return "no owner would create it again"
	case owner.Kind == identity.KindMachine:
		return "its virtual machine or migration would fail"
	}
	return ""
}

// awaitsRestoredVolumes reports whether Velero is going to copy files into the volumes of this very pod.
func awaitsRestoredVolumes(pod *corev1.Pod) bool {
	return identity.IsRestored(pod) && slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == "restore-wait" })
}

// adviseRecreating says how a waiting pod gets a successor.
func adviseRecreating(pod *corev1.Pod) string {
	next := ""
	switch owner := metav1.GetControllerOfNoCopy(pod); {
	case awaitsRestoredVolumes(pod):
		return "delete the pod with its workload and its restored volumes, and repeat the restore"
	case owner == nil:
		next = ", and create it again"
	case owner.Kind == identity.KindMachine:
		next = ", and start or migrate its machine again"
	case owner.Kind == "Job":
		next = ", which its Job counts as a failure"
	}
	return fmt.Sprintf("delete the pod%s: kubectl delete pod %s -n %s", next, pod.Name, pod.Namespace)
}
