package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// NodeReady returns the status of a Node's condition Ready, empty if it has none.
func NodeReady(node *corev1.Node) corev1.ConditionStatus {
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status
		}
	}
	return ""
}

// Answers reports whether the kubelet of a node reports to the API server. It takes the node controller
// most of a minute to notice that one does not.
func Answers(node *corev1.Node) bool { return NodeReady(node) != corev1.ConditionUnknown }

// OutOfService reports whether an administrator has tainted the node as shut down for good (KEP-2268,
// non-graceful node shutdown).
func OutOfService(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}
