package affinity

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// maxCopiedNodes limits the nodes that are read to see whether a copied affinity is from this cluster.
const maxCopiedNodes = 8

// Place returns a new pod with the node affinity for its addresses, in place of any that it has from the pod that it
// is a copy of. The copied affinity stays while a network or pool of the pod is missing, because Velero restores
// these after the pods.
func (in *Inputs) Place(pod *corev1.Pod) (placed *corev1.Pod, warnings []string) {
	plan := in.Plan(pod)
	if HasAdded(pod) {
		named := copiedNodeNames(pod)
		isFromOtherCluster := len(named) > 0 && !slices.ContainsFunc(named, func(name string) bool { return in.Nodes[name] != nil })
		if plan.isIncomplete && !isFromOtherCluster {
			return pod, plan.Warnings
		}
		pod = WithoutAddedForPools(pod, in.Pools.List())
	}
	placed = plan.AddTo(pod)
	return placed, plan.Warnings
}

// HasAdded reports whether a pod has an added affinity. A new pod that has one is a copy.
func HasAdded(pod *corev1.Pod) bool {
	_, annotated := pod.Annotations[AddedAnnotation]
	return annotated
}

// NodeNames returns the nodes that [Inputs.Nodes] needs for a pod. The inputs must have its endpoint.
func (in *Inputs) NodeNames(pod *corev1.Pod) (names []string) {
	if in.Endpoint != nil && in.Endpoint.Status.Current.Node != "" {
		names = append(names, in.Endpoint.Status.Current.Node)
	}
	if HasAdded(pod) {
		names = append(names, copiedNodeNames(pod)...)
	}
	return sortedUnique(names)
}

// copiedNodeNames returns the first nodes that a pod requires by name, or nil if it may also go to other nodes.
func copiedNodeNames(pod *corev1.Pod) (names []string) {
	for _, t := range requiredTermsOf(pod) {
		i := slices.IndexFunc(t.MatchFields, func(r requirement) bool { return r.Operator == corev1.NodeSelectorOpIn })
		if i < 0 {
			return nil
		}
		names = append(names, t.MatchFields[i].Values...)
	}
	return names[:min(len(names), maxCopiedNodes)]
}
