package identity

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// IsRestored reports whether a pod has the label that Velero sets on each object that it restores.
func IsRestored(pod *corev1.Pod) bool { return pod.Labels["velero.io/restore-name"] != "" }

// AnticipateAdoption gives a copy of a restored StatefulSet pod the owner that Velero has dropped. The pod can then
// use the addresses that are pinned to its name. A tenant gains nothing, because it can write owners too.
func AnticipateAdoption(pod *corev1.Pod) {
	if !IsRestored(pod) || pod.Labels[appsv1.StatefulSetPodNameLabel] != pod.Name || len(pod.OwnerReferences) > 0 {
		return
	}
	if set, _, ok := SplitStatefulSetPodName(pod.Name); ok {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set, Controller: new(true)}}
	}
}
