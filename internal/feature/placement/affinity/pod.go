package affinity

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// AddedAnnotation is the pod annotation that records which parts of the pod's node affinity Holdfast has added,
// and why. A pod that is created from a copy has it too, so that the outdated parts can be replaced.
const AddedAnnotation = "holdfast.dev/added-affinity"

// addedAffinity is the value of [AddedAnnotation].
type addedAffinity struct {
	Reasons []string `json:"reasons"`
	// Required lists, for each required term of the pod, the requirements that were added to it. Preferred lists
	// the added preferred terms.
	Required  [][]string `json:"required,omitempty"`
	Preferred []string   `json:"preferred,omitempty"`
}

// addedAffinityOf returns the value of the pod's [AddedAnnotation]. An invalid value lists nothing.
func addedAffinityOf(pod *corev1.Pod) (added addedAffinity) {
	if bounded.JSON(pod.Annotations[AddedAnnotation], &added) != nil {
		return addedAffinity{}
	}
	return added
}

// NodeAffinityOf returns the pod's node affinity, which is empty if the pod has none.
func NodeAffinityOf(pod *corev1.Pod) corev1.NodeAffinity {
	if pod.Spec.Affinity == nil || pod.Spec.Affinity.NodeAffinity == nil {
		return corev1.NodeAffinity{}
	}
	return *pod.Spec.Affinity.NodeAffinity
}

func requiredTermsOf(pod *corev1.Pod) []corev1.NodeSelectorTerm {
	if selector := NodeAffinityOf(pod).RequiredDuringSchedulingIgnoredDuringExecution; selector != nil {
		return selector.NodeSelectorTerms
	}
	return nil
}

// namesItsNode reports whether a pod was created with spec.nodeName. A scheduler's binding has no field manager.
func namesItsNode(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.ManagedFields, func(m metav1.ManagedFieldsEntry) bool {
		return m.Subresource == "" && m.FieldsV1 != nil && bounded.NewFields(m.FieldsV1.GetRawBytes()).Value("f:spec", "f:nodeName") != nil
	})
}

// withNodeAffinity returns a shallow copy of the pod with another node affinity and another value of
// [AddedAnnotation]. An empty value removes the annotation.
func withNodeAffinity(pod *corev1.Pod, nodes corev1.NodeAffinity, annotation string) *corev1.Pod {
	changed := *pod
	changed.Spec.Affinity = &corev1.Affinity{}
	if pod.Spec.Affinity != nil {
		*changed.Spec.Affinity = *pod.Spec.Affinity
	}
	changed.Spec.Affinity.NodeAffinity = &nodes
	changed.Annotations = map[string]string{}
	maps.Copy(changed.Annotations, pod.Annotations)
	if changed.Annotations[AddedAnnotation] = annotation; annotation == "" {
		delete(changed.Annotations, AddedAnnotation)
	}
	return &changed
}

// AddTo returns the pod with the plan's terms added to its own node affinity, and recorded in
// [AddedAnnotation]. It leaves the argument unchanged, and may add to the plan's warnings.
func (p *Plan) AddTo(pod *corev1.Pod) *corev1.Pod {
	own := NodeAffinityOf(pod)
	combined, added := *own.DeepCopy(), addedAffinity{Reasons: p.reasons}
	if !p.required.isAllNodes() {
		combined.RequiredDuringSchedulingIgnoredDuringExecution, added.Required = p.narrowSelector(own.RequiredDuringSchedulingIgnoredDuringExecution)
	}
	preferences, present := &combined.PreferredDuringSchedulingIgnoredDuringExecution, sets.New[string]()
	for _, preference := range *preferences {
		present.Insert(describePreference(preference))
	}
	for _, preference := range p.preferred {
		if text := describePreference(preference); !present.Has(text) {
			*preferences, added.Preferred = append(*preferences, preference), append(added.Preferred, text)
		}
	}
	if equality.Semantic.DeepEqual(own, combined) {
		return pod
	}
	annotation, _ := json.Marshal(added) // Lists of strings can always be encoded.
	changed := withNodeAffinity(pod, combined, string(annotation))
	if apivalidation.ValidateAnnotationsSize(changed.Annotations) != nil {
		p.warn("the pod gets no node affinity, because its annotations leave no room for %s", AddedAnnotation)
		return pod
	}
	return changed
}

// narrowSelector returns a selector for the nodes that both the pod's own selector and the plan allow. Terms are
// alternatives, so each own term is combined with each term of the plan. added is the value for
// [addedAffinity.Required].
func (p *Plan) narrowSelector(own *corev1.NodeSelector) (narrowed *corev1.NodeSelector, added [][]string) {
	narrowed = &corev1.NodeSelector{}
	if own == nil {
		for _, t := range p.required {
			narrowed.NodeSelectorTerms = append(narrowed.NodeSelectorTerms, t.toSelectorTerm())
			added = append(added, describeTerm(t.toSelectorTerm()))
		}
		return narrowed, added
	}
	if len(own.NodeSelectorTerms)*len(p.required) > maxTerms {
		p.warn("the pod's own node affinity and the nodes of its pools need more than %d terms together, so it may go to a node that its pools exclude: shorten either", maxTerms)
		return own, nil
	}
	if err := bounded.Check(own.Size()*len(p.required), bounded.AffinityBytes, "bytes"); err != nil {
		p.warn("the pod may go to a node that its pools exclude, because its own node affinity is repeated for each term of theirs, and then %v: shorten either", err)
		return own, nil
	}
	for _, t := range own.NodeSelectorTerms {
		var products []corev1.NodeSelectorTerm
		for _, planned := range p.required {
			s := planned.toSelectorTerm()
			products = append(products, corev1.NodeSelectorTerm{
				MatchExpressions: appendMissing(t.MatchExpressions, s.MatchExpressions), MatchFields: appendMissing(t.MatchFields, s.MatchFields),
			})
		}
		// An empty term matches no node, and has to stay that way. A term that includes a term of the plan is
		// narrow enough.
		if isEmptyTerm(t) || slices.ContainsFunc(products, func(product corev1.NodeSelectorTerm) bool { return isSameTerm(product, t) }) {
			products = []corev1.NodeSelectorTerm{t}
		}
		narrowed.NodeSelectorTerms = append(narrowed.NodeSelectorTerms, products...)
		for _, product := range products {
			added = append(added, describeTerm(corev1.NodeSelectorTerm{
				MatchExpressions: product.MatchExpressions[len(t.MatchExpressions):], MatchFields: product.MatchFields[len(t.MatchFields):],
			}))
		}
	}
	return narrowed, added
}

func appendMissing(own, more []requirement) []requirement {
	all := slices.Clone(own)
	for _, r := range more {
		if !slices.ContainsFunc(own, func(o requirement) bool { return isSameRequirement(o, r) }) {
			all = append(all, r)
		}
	}
	return all
}

func isEmptyTerm(t corev1.NodeSelectorTerm) bool {
	return len(t.MatchExpressions)+len(t.MatchFields) == 0
}

func isSameTerm(x, y corev1.NodeSelectorTerm) bool {
	return slices.EqualFunc(x.MatchExpressions, y.MatchExpressions, isSameRequirement) && slices.EqualFunc(x.MatchFields, y.MatchFields, isSameRequirement)
}

// WithoutAdded returns the pod without the node affinity that its [AddedAnnotation] lists, and without that
// annotation. It leaves the argument unchanged.
func WithoutAdded(pod *corev1.Pod) *corev1.Pod {
	return withoutListed(pod, addedAffinityOf(pod))
}

// WithoutAddedForPools is [WithoutAdded] for a pod that is being created. Its annotation may be forged, in order
// to remove what an administrator's admission policy has just added. So the function removes only requirements
// on node names, and on labels by which the pools select nodes.
func WithoutAddedForPools(pod *corev1.Pod, pools []*v2beta1.SpiderIPPool) *corev1.Pod {
	keys := map[string]bool{metav1.ObjectNameField: true, v2beta1.LabelNodeNumber: true}
	for _, pool := range pools {
		for _, t := range nodesMatchingSelector(pool.Spec.NodeAffinity) {
			for _, r := range t.labels {
				keys[r.Key] = true
			}
		}
	}
	added := addedAffinityOf(pod)
	for i := range added.Required {
		added.Required[i] = slices.DeleteFunc(added.Required[i], func(text string) bool {
			key, _, _ := strings.Cut(text, " ")
			return !keys[key]
		})
	}
	return withoutListed(pod, added)
}

func withoutListed(pod *corev1.Pod, added addedAffinity) *corev1.Pod {
	if !HasAdded(pod) {
		return pod
	}
	current, preferred := NodeAffinityOf(pod), sets.New(added.Preferred...)
	own := current.DeepCopy()
	own.PreferredDuringSchedulingIgnoredDuringExecution = slices.DeleteFunc(own.PreferredDuringSchedulingIgnoredDuringExecution,
		func(p corev1.PreferredSchedulingTerm) bool { return preferred.Has(describePreference(p)) })
	selector := own.RequiredDuringSchedulingIgnoredDuringExecution
	if selector == nil || len(selector.NodeSelectorTerms) != len(added.Required) { // The terms were rewritten.
		return withNodeAffinity(pod, *own, "")
	}
	for i := range selector.NodeSelectorTerms {
		t, listed := &selector.NodeSelectorTerms[i], sets.New(added.Required[i]...)
		isListed := func(r requirement) bool { return listed.Has(describeRequirement(r)) }
		wasEmpty := isEmptyTerm(*t)
		t.MatchExpressions, t.MatchFields = slices.DeleteFunc(t.MatchExpressions, isListed), slices.DeleteFunc(t.MatchFields, isListed)
		if isEmptyTerm(*t) && !wasEmpty { // The pod had no terms of its own.
			own.RequiredDuringSchedulingIgnoredDuringExecution = nil
		}
	}
	selector.NodeSelectorTerms = slices.CompactFunc(selector.NodeSelectorTerms, isSameTerm)
	return withNodeAffinity(pod, *own, "")
}

// KeepAdded returns the pod to store for an update. An update that reapplies the pod's manifest sets the node
// affinity that the pod had before Holdfast added to it, and the API server refuses any such change. The result
// then has the stored affinity. Any other update is returned as it is.
func KeepAdded(update, stored *corev1.Pod) *corev1.Pod {
	annotation, manifest := stored.Annotations[AddedAnnotation], NodeAffinityOf(update)
	wanted := manifest.DeepCopy()
	if selector := wanted.RequiredDuringSchedulingIgnoredDuringExecution; selector != nil {
		selector.NodeSelectorTerms = slices.CompactFunc(selector.NodeSelectorTerms, isSameTerm) // WithoutAdded does the same.
	}
	if annotation == "" || !equality.Semantic.DeepEqual(*wanted, NodeAffinityOf(WithoutAdded(stored))) {
		return update
	}
	return withNodeAffinity(update, NodeAffinityOf(stored), annotation)
}

func describeTerm(t corev1.NodeSelectorTerm) (texts []string) {
	for _, r := range slices.Concat(t.MatchExpressions, t.MatchFields) {
		texts = append(texts, describeRequirement(r))
	}
	return texts
}

// describePreference returns a text such as "100: rack In a and zone In b".
func describePreference(p corev1.PreferredSchedulingTerm) string {
	return fmt.Sprintf("%d: %s", p.Weight, strings.Join(describeTerm(p.Preference), " and "))
}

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
		ofAgents := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{NodeAffinity: in.agentNodes()}}
		pod = WithoutAddedForPools(pod, append(in.Pools.List(), ofAgents))
	}
	placed = plan.AddTo(pod) // This may add warnings.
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
