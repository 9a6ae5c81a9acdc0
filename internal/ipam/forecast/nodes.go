package forecast

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"
)

// MayRunOn reports whether a node is the pod's, or one that the selector, affinity and tolerations of an unscheduled pod allow.
func MayRunOn(pod *corev1.Pod, node *corev1.Node) bool {
	if pod.Spec.NodeName != "" {
		return node.Name == pod.Spec.NodeName
	}
	allowed, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node)
	_, repelled := schedulinghelper.FindMatchingUntoleratedTaint(klog.Logger{}, node.Spec.Taints, pod.Spec.Tolerations, isBlockingAdminTaint, true)
	return err == nil && allowed && !repelled
}

// isBlockingAdminTaint reports whether a taint blocks scheduling and was set by an administrator. Kubernetes' own
// taints do not count, because they change with the state of the node.
func isBlockingAdminTaint(t *corev1.Taint) bool {
	return t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
}
