package affinity

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// Explanation says what the added node affinity means for a pod that has no node yet.
type Explanation struct {
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	// Reasons names the pools and kept addresses for which the affinity was added.
	Reasons []string `json:"reasons"`
	// Allowed lists the nodes that the pod's node selector and node affinity allow. Excluded lists the nodes that
	// only the added affinity excludes.
	Allowed  []string `json:"allowedNodes"`
	Excluded []string `json:"excludedNodes"`
	// Cordoned lists the allowed nodes that take no new pods.
	Cordoned []string `json:"cordonedNodes,omitempty"`
	// AllowedIfRecreated lists the excluded nodes that the pod could use if it were created now.
	AllowedIfRecreated []string `json:"allowedIfRecreated,omitempty"`
	// Scheduler is the scheduler's message about the pod.
	Scheduler string `json:"scheduler,omitempty"`
	// Blocked is set if the pod finds no node, while the added affinity excludes some.
	Blocked bool `json:"blocked"`
	// Advice lists what a blocked pod needs.
	Advice   []string `json:"advice,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Explain explains the node affinity that was added to a pod. The inputs hold today's objects, which may differ
// from those at the pod's creation.
func (in *Inputs) Explain(pod *corev1.Pod, nodes []corev1.Node) Explanation {
	own := WithoutAdded(pod)
	plan := in.Plan(own)
	asCreated, asWritten := nodeaffinity.GetRequiredNodeAffinity(pod), nodeaffinity.GetRequiredNodeAffinity(own)
	asRecreated := nodeaffinity.GetRequiredNodeAffinity(plan.AddTo(own))
	e := Explanation{
		Namespace: pod.Namespace, Pod: pod.Name, Reasons: addedAffinityOf(pod).Reasons,
		Allowed: []string{}, Excluded: []string{}, Warnings: plan.Warnings,
	}
	for i := range nodes {
		node := &nodes[i]
		allows := func(required nodeaffinity.RequiredNodeAffinity) bool {
			matches, _ := required.Match(node) // An invalid term matches no node.
			return matches
		}
		switch {
		case allows(asCreated):
			if e.Allowed = append(e.Allowed, node.Name); node.Spec.Unschedulable {
				e.Cordoned = append(e.Cordoned, node.Name)
			}
		case allows(asWritten):
			if e.Excluded = append(e.Excluded, node.Name); allows(asRecreated) {
				e.AllowedIfRecreated = append(e.AllowedIfRecreated, node.Name)
			}
		}
	}
	findsNoNode := len(e.Allowed) == len(e.Cordoned)
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse {
			e.Scheduler, findsNoNode = c.Message, findsNoNode || c.Reason == corev1.PodReasonUnschedulable
		}
	}
	if e.Blocked = findsNoNode && len(e.Excluded) > 0; e.Blocked {
		e.Advice = e.adviseBlockedPod(in.Settings.Keeping.IdentityOf(pod).IsVirtualMachine())
	}
	return e
}

// adviseBlockedPod returns the ways to get a blocked pod onto a node.
func (e *Explanation) adviseBlockedPod(isMachine bool) (advice []string) {
	recreate := fmt.Sprintf("recreate the pod, because its affinity cannot be changed: kubectl delete pod %s -n %s", e.Pod, e.Namespace)
	if len(e.AllowedIfRecreated) > 0 {
		return []string{fmt.Sprintf("its pools or its kept address have changed, and now allow %s: %s", abbreviateNames(e.AllowedIfRecreated), recreate)}
	}
	switch {
	case len(e.Allowed) == 0:
		advice = append(advice, "add or label a node that suits both its pools and the pod's own nodeSelector and node affinity")
	case len(e.Cordoned) > 0:
		advice = append(advice, "uncordon an allowed node: kubectl uncordon "+e.Cordoned[0])
	default:
		advice = append(advice, "make room on an allowed node, as the scheduler's message says")
	}
	advice = append(advice, "or extend spec.nodeName or spec.nodeAffinity of the pool, if its addresses work on other nodes; then "+recreate)
	requiresKeptAddress := slices.ContainsFunc(e.Reasons, func(reason string) bool {
		return strings.HasPrefix(reason, "required: ") && strings.Contains(reason, " keeps ")
	})
	if requiresKeptAddress && !isMachine {
		advice = append(advice, "or accept another address: remove the annotation "+ModeAnnotation+" from the pod's template, and recreate the pod")
	}
	return advice
}

// Lines returns the explanation as text for a terminal.
func (e *Explanation) Lines() []string {
	headline := fmt.Sprintf("Pod %s/%s gets node affinity for its addresses.", e.Namespace, e.Pod)
	if e.Blocked {
		headline = fmt.Sprintf("Pod %s/%s finds no node where its addresses work, and stays Pending.", e.Namespace, e.Pod)
	}
	lines := []string{headline}
	add := func(label string, texts ...string) {
		for _, text := range texts {
			if text != "" {
				lines = append(lines, "  "+label+text)
			}
		}
	}
	add("", e.Reasons...)
	if add("allowed nodes: ", abbreviateNames(e.Allowed)); len(e.Allowed) == 0 {
		add("allowed nodes: ", "none")
	}
	add("cordoned: ", abbreviateNames(e.Cordoned))
	add("excluded nodes: ", abbreviateNames(e.Excluded))
	add("scheduler: ", e.Scheduler)
	add("warning: ", e.Warnings...)
	add("to do: ", e.Advice...)
	return lines
}
