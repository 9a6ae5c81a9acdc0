package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// NodeReadyStatus returns the status of a Node's condition Ready, empty if it has none.
func NodeReadyStatus(node *corev1.Node) corev1.ConditionStatus {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return ""
}

// IsKubeletReporting reports whether a node's kubelet still posts its status to the API server. The node
// controller needs most of a minute to notice a silent kubelet.
func IsKubeletReporting(node *corev1.Node) bool {
	return NodeReadyStatus(node) != corev1.ConditionUnknown
}

// HasOutOfServiceTaint reports whether an administrator has tainted the node as permanently shut down (KEP-2268,
// non-graceful node shutdown).
func HasOutOfServiceTaint(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}
