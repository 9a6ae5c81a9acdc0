package affinity

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Explanation says what the node affinity for its addresses means for a pod that has not started.
type Explanation struct {
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	// Reasons names the pools and kept addresses for which the affinity was added.
	Reasons []string `json:"reasons"`
	// WrongNode is the pod's node, if its addresses do not work there. The reasons and the lists of nodes are then
	// those of a pod that is created now.
	WrongNode string `json:"wrongNode,omitempty"`
	// Allowed lists the nodes that the pod's node selector, node affinity and volumes allow. Excluded lists the nodes
	// that only the added affinity excludes.
	Allowed  []string `json:"allowedNodes"`
	Excluded []string `json:"excludedNodes"`
	// Cordoned lists the allowed nodes that take no new pods.
	Cordoned []string `json:"cordonedNodes,omitempty"`
	// AllowedIfRecreated lists the excluded nodes that the pod could use if it were created now.
	AllowedIfRecreated []string `json:"allowedIfRecreated,omitempty"`
	// Scheduler is the scheduler's message about the pod.
	Scheduler string `json:"scheduler,omitempty"`
	// Blocked is set if the pod is on a wrong node, or finds no node while the added affinity excludes some.
	Blocked bool `json:"blocked"`
	// Outdated is set for a blocked pod whose successor would get an affinity that lets it start.
	Outdated bool `json:"outdated,omitempty"`
	// Advice lists what a blocked pod needs.
	Advice   []string `json:"advice,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Pools lists the pools that the pod may use.
	Pools []*v2beta1.SpiderIPPool `json:"-"`
	// Needs is equal for pods whose addresses require the same nodes.
	Needs [sha256.Size]byte `json:"-"`
	// tiedBy names the PersistentVolumeClaims that keep the pod from a node which its affinity allows.
	tiedBy []string
}

// Explain compares the node and the affinity of a pod with what its addresses need. The inputs hold today's objects,
// which may differ from those at the pod's creation. A pod without a UID is one that has not been created yet.
// volumes are those that tie the pod and its successor to some nodes.
func (in *Inputs) Explain(pod *corev1.Pod, nodes []*corev1.Node, volumes ...cluster.TiedVolume) Explanation {
	own := WithoutAdded(Unbound(pod))
	plan := in.Plan(own)
	successor := plan.AddTo(own)
	e := Explanation{Namespace: pod.Namespace, Pod: pod.Name, Allowed: []string{}, Excluded: []string{}}
	hasWorkingAddresses, described := requirementOf(plan.AddTo(&corev1.Pod{})), pod
	if name := pod.Spec.NodeName; name != "" {
		i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == name })
		if i < 0 || hasWorkingAddresses(nodes[i]) || requirementOf(successor)(nodes[i]) {
			return e
		}
		e.WrongNode, described = name, successor
	}
	e.Reasons, e.Warnings = addedAffinityOf(described).Reasons, append(plan.Warnings, UnknownNodeWarnings(plan.pools, nodes)...)
	e.Pools, e.Needs = plan.pools, digestTerms(plan.required.toSelectorTerms())
	e.classifyNodes(nodes, described, own, successor, volumes, func() bool {
		hasEnough := in.OneNodeIsEnough && e.WrongNode != "" && e.HasOpenNode()
		return hasEnough || isClosed(in.Expired)
	})
	findsNoNode := !e.HasOpenNode()
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse {
			e.Scheduler, findsNoNode = c.Message, findsNoNode || c.Reason == corev1.PodReasonUnschedulable
		}
	}
	// An autoscaler adds the first node with a label only for a pod that requires the label. It moves no volume.
	gainsNewNode := func(isAllowedNow func(*corev1.Node) bool) bool {
		return len(volumes) == 0 && !slices.ContainsFunc(nodes, hasWorkingAddresses) && in.mayGoToNewNode(successor, isAllowedNow)
	}
	if e.WrongNode != "" {
		hasOtherNode := len(e.Allowed) > 0 || gainsNewNode(func(*corev1.Node) bool { return false })
		e.Blocked, e.Outdated = true, hasOtherNode && !namesItsNode(pod)
	} else if findsNoNode && len(e.Excluded) > 0 {
		hasOtherNode := len(e.AllowedIfRecreated) > 0 || gainsNewNode(requirementOf(pod))
		e.Blocked, e.Outdated = true, hasOtherNode && !plan.isIncomplete
	}
	if e.Blocked {
		for _, claim := range e.tiedBy {
			e.Warnings = append(e.Warnings, "the volume of PersistentVolumeClaim "+claim+" cannot be used on the nodes where the addresses work")
		}
		e.Advice = e.adviseBlockedPod(pod, plan)
	}
	return e
}

// HasOpenNode reports whether one of the allowed nodes takes new pods.
func (e *Explanation) HasOpenNode() bool { return len(e.Allowed) > len(e.Cordoned) }

// classifyNodes fills the lists of nodes for a pod, until isDone says so. own is that pod without the added affinity.
func (e *Explanation) classifyNodes(nodes []*corev1.Node, pod, own, successor *corev1.Pod, volumes []cluster.TiedVolume, isDone func() bool) {
	asCreated, asWritten, asRecreated := requirementOf(pod), requirementOf(own), requirementOf(successor)
	tiedBy, volumeNodes := sets.New[string](), make([]*nodeaffinity.LazyErrorNodeSelector, len(volumes))
	for i, v := range volumes {
		volumeNodes[i] = nodeaffinity.NewLazyErrorNodeSelector(v.Nodes)
	}
	for _, node := range nodes {
		missing := slices.IndexFunc(volumeNodes, func(s *nodeaffinity.LazyErrorNodeSelector) bool {
			matches, _ := s.Match(node)
			return !matches
		})
		switch {
		case isDone():
			return
		case missing >= 0:
			if asRecreated(node) {
				tiedBy.Insert(volumes[missing].Claim)
			}
		case asCreated(node):
			if e.Allowed = append(e.Allowed, node.Name); node.Spec.Unschedulable {
				e.Cordoned = append(e.Cordoned, node.Name)
			}
		case asWritten(node):
			if e.Excluded = append(e.Excluded, node.Name); asRecreated(node) {
				e.AllowedIfRecreated = append(e.AllowedIfRecreated, node.Name)
			}
		}
	}
	for _, names := range [][]string{e.Allowed, e.Cordoned, e.Excluded, e.AllowedIfRecreated} {
		slices.Sort(names)
	}
	if len(e.Allowed)+len(e.AllowedIfRecreated) == 0 {
		e.tiedBy = sets.List(tiedBy)
	}
}

// requirementOf returns the scheduler's test of a pod's node selector and required node affinity.
func requirementOf(pod *corev1.Pod) func(*corev1.Node) bool {
	required := nodeaffinity.GetRequiredNodeAffinity(pod)
	return func(node *corev1.Node) bool {
		matches, _ := required.Match(node) // An invalid term matches no node.
		return matches
	}
}

// digestTerms returns a hash of terms, whatever their order.
func digestTerms(terms []corev1.NodeSelectorTerm) [sha256.Size]byte {
	var texts []string
	for _, t := range terms {
		texts = append(texts, strings.Join(describeTerm(t), " and "))
	}
	return sha256.Sum256([]byte(strings.Join(sortedUnique(texts), " or ")))
}

// UnknownNodeWarnings has a warning for each pool whose spec.nodeName lists a name that no node has.
func UnknownNodeWarnings(pools []*v2beta1.SpiderIPPool, nodes []*corev1.Node) (warnings []string) {
	exists := sets.New[string]()
	for _, pool := range pools {
		if len(pool.Spec.NodeName) > 0 && len(exists) == 0 {
			for _, node := range nodes {
				exists.Insert(node.Name)
			}
		}
		if unknown := slices.DeleteFunc(slices.Clone(pool.Spec.NodeName), exists.Has); len(unknown) > 0 {
			warnings = append(warnings, forecast.UnknownNodes(pool.Name, unknown).Error())
		}
	}
	return sortedUnique(warnings)
}

func (e *Explanation) adviseBlockedPod(pod *corev1.Pod, plan *Plan) (advice []string) {
	recreate, then := adviseRecreating(pod), ""
	if pod.UID != "" {
		then = "; then " + recreate
	}
	switch {
	case e.WrongNode != "" && namesItsNode(pod):
		advice = append(advice, "remove or correct spec.nodeName in the pod's manifest or template")
	case e.Outdated && e.WrongNode != "":
		return []string{"its node cannot be changed, so " + recreate}
	case e.Outdated:
		return []string{fmt.Sprintf("its pools or its kept address have changed, and now allow %s. Its affinity cannot be changed, so %s",
			cmp.Or(abbreviateNames(e.AllowedIfRecreated), "other nodes"), recreate)}
	case plan.isIncomplete:
		return []string{"create or correct the networks and pools that the pod names"}
	case len(e.tiedBy) > 0: // Its volumes are on other nodes, as when a local volume is provisioned before the pool exists.
		return []string{
			"extend spec.nodeName or spec.nodeAffinity of the pool to a node of the volume (" + cmp.Or(abbreviateNames(e.Excluded), "none is left") + "), if its addresses work there",
			fmt.Sprintf("or give up the volume with its data: kubectl delete pvc %s -n %s --wait=false; then %s; then create the PersistentVolumeClaim again, unless a StatefulSet does",
				strings.Join(e.tiedBy, " "), pod.Namespace, recreate),
		}
	case len(e.Allowed) == 0:
		advice = append(advice, "add or label a node that suits both its pools and the pod's own nodeSelector and node affinity")
	case len(e.Cordoned) > 0:
		advice = append(advice, "uncordon an allowed node: kubectl uncordon "+e.Cordoned[0])
	default:
		advice = append(advice, "make room on an allowed node, as the scheduler's message says")
	}
	if e.WrongNode != "" { // A bound pod starts where it is once its pool has that node.
		advice[0], then = advice[0]+then, ""
	}
	advice = append(advice, "or extend spec.nodeName or spec.nodeAffinity of the pool, if its addresses work on other nodes"+then)
	requiresKeptAddress := slices.ContainsFunc(e.Reasons, func(reason string) bool {
		return strings.HasPrefix(reason, "required: ") && strings.Contains(reason, " keeps ")
	})
	if _, isMachine := identity.VirtualMachineNameOf(pod); requiresKeptAddress && !isMachine {
		advice = append(advice, "or accept another address: remove the annotation "+ModeAnnotation+" from the pod's template, and recreate the pod")
	}
	return advice
}

// Problem returns what is wrong with a blocked pod, as a phrase that follows the pod's name.
func (e *Explanation) Problem() string {
	if e.WrongNode != "" {
		return "is on node " + e.WrongNode + ", where its addresses do not work"
	}
	return "finds no node where its addresses work, and stays Pending"
}

// Lines returns the explanation as text for a terminal.
func (e *Explanation) Lines() []string {
	headline := fmt.Sprintf("Pod %s/%s gets node affinity for its addresses.", e.Namespace, e.Pod)
	if e.Blocked {
		headline = fmt.Sprintf("Pod %s/%s %s.", e.Namespace, e.Pod, e.Problem())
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
	add("allowed nodes: ", cmp.Or(abbreviateNames(e.Allowed), "none"))
	add("cordoned: ", abbreviateNames(e.Cordoned))
	add("excluded nodes: ", abbreviateNames(e.Excluded))
	add("scheduler: ", e.Scheduler)
	add("warning: ", e.Warnings...)
	add("to do: ", e.Advice...)
	return lines
}
