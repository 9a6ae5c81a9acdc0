package affinity

import (
	"maps"
	"strconv"

	corev1 "k8s.io/api/core/v1"
)

// mayGoToNewNode reports whether an autoscaler could add a node that suits a successor, and that is not allowed now.
// The scheduler's own test judges examples of such nodes, so the order and the wording of requirements do not count.
// Each term has an example, and one more for each further value that it lists.
func (in *Inputs) mayGoToNewNode(successor *corev1.Pod, isAllowedNow func(*corev1.Node) bool) bool {
	suits := requirementOf(successor)
	isGained := func(labels map[string]string) bool {
		delete(labels, corev1.LabelHostname) // No pod can ask for the name of a new node.
		node := &corev1.Node{Name: "(new)", Labels: labels}
		return suits(node) && !isAllowedNow(node)
	}
	for _, t := range requiredTermsOf(successor) {
		labels := exampleLabels(t.MatchExpressions)
		if maps.Copy(labels, successor.Spec.NodeSelector); isGained(labels) {
			return true
		}
		for _, r := range t.MatchExpressions {
			for i := 1; i < len(r.Values) && r.Operator == corev1.NodeSelectorOpIn && !isClosed(in.Expired); i++ {
				other := maps.Clone(labels)
				if other[r.Key] = r.Values[i]; isGained(other) {
					return true
				}
			}
		}
		if isClosed(in.Expired) {
			break
		}
	}
	return false
}

// exampleLabels returns the labels that the requirements demand. The last list of values prevails, as a pool's does.
func exampleLabels(requirements []requirement) map[string]string {
	labels := map[string]string{}
	for _, r := range requirements {
		_, isSet := labels[r.Key]
		switch {
		case r.Operator == corev1.NodeSelectorOpExists && !isSet:
			labels[r.Key] = "any"
		case len(r.Values) == 0:
		case r.Operator == corev1.NodeSelectorOpIn:
			labels[r.Key] = r.Values[0]
		case r.Operator == corev1.NodeSelectorOpGt && !isSet:
			bound, _ := strconv.Atoi(r.Values[0]) // A term with an invalid number matches no node.
			labels[r.Key] = strconv.Itoa(bound + 1)
		case r.Operator == corev1.NodeSelectorOpLt && !isSet:
			bound, _ := strconv.Atoi(r.Values[0])
			labels[r.Key] = strconv.Itoa(bound - 1)
		}
	}
	return labels
}
