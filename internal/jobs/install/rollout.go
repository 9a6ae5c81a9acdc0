package install

import (
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// behind returns the names of the nodes on which no pod of the latest revision of a DaemonSet is ready. The
// status of the DaemonSet does not tell: it counts the pods of nodes that do not answer among the others. complete is
// false as long as the DaemonSet's controller has not seen the latest change, or has pods to create.
// Revisions and pods may be those of a whole namespace.
func behind(set *appsv1.DaemonSet, revisions []appsv1.ControllerRevision, pods []corev1.Pod) (nodes []string, complete bool) {
	if set.Status.ObservedGeneration < set.Generation {
		return nil, false
	}
	latest := latestRevision(set, revisions)
	serves := map[string]bool{}
	for i := range pods {
		pod := &pods[i]
		if metav1.IsControlledBy(pod, set) && pod.Spec.NodeName != "" {
			serves[pod.Spec.NodeName] = serves[pod.Spec.NodeName] || isReady(pod) && pod.Labels[appsv1.ControllerRevisionHashLabelKey] == latest
		}
	}
	complete = len(serves) >= int(set.Status.DesiredNumberScheduled)
	maps.DeleteFunc(serves, func(_ string, ready bool) bool { return ready })
	return slices.Sorted(maps.Keys(serves)), complete
}

// latestRevision returns the hash by which pods name the latest revision of a DaemonSet.
func latestRevision(set *appsv1.DaemonSet, revisions []appsv1.ControllerRevision) string {
	var latest appsv1.ControllerRevision
	for _, r := range revisions {
		if metav1.IsControlledBy(&r, set) && r.Revision > latest.Revision {
			latest = r
		}
	}
	return latest.Labels[appsv1.ControllerRevisionHashLabelKey]
}

func isReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
