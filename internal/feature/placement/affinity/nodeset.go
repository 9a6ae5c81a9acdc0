package affinity

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
)

// maxTerms limits the terms of a node selector, because each pod stores them and the scheduler tests them
// against each node. Kubernetes accepts only one node name per term.
const maxTerms = 256

type requirement = corev1.NodeSelectorRequirement

// term selects the nodes that meet all its conditions. The zero term selects all nodes.
type term struct {
	// node is the name that the node must have, or empty for any name.
	node string
	// labels is sorted, and so are the values of each requirement.
	labels []requirement
}

// nodeSet selects the nodes that any of its terms selects. An empty nodeSet selects no node. A set with more
// than maxTerms terms is incomplete, and only serves to detect that the limit is exceeded.
type nodeSet []term

func allNodes() nodeSet { return nodeSet{{}} }

func (s nodeSet) isAllNodes() bool { return len(s) == 1 && s[0].node == "" && len(s[0].labels) == 0 }

func (s nodeSet) isTooLarge() bool { return len(s) > maxTerms }

// nodesNamed returns the set of the named nodes. It leaves out invalid names: no node has one, and the API
// server would refuse a pod that mentions one.
func nodesNamed(names ...string) (nodes nodeSet) {
	for _, name := range names {
		if len(validation.IsDNS1123Subdomain(name)) == 0 {
			nodes = nodes.withTerm(term{node: name})
		}
	}
	return nodes
}

// nodesMeeting returns the set of the nodes whose labels meet all requirements.
func nodesMeeting(requirements ...requirement) nodeSet {
	return allNodes().intersect(nodeSet{{labels: requirements}})
}

// nodesOfPool returns the nodes on which the pool's addresses work. If addr is valid, the result is for that
// one address.
func nodesOfPool(pool *v2beta1.SpiderIPPool, addr netip.Addr) nodeSet {
	nodes := nodesMatchingSelector(pool.Spec.NodeAffinity)
	if len(pool.Spec.NodeName) > 0 { // The agent ignores spec.nodeAffinity then.
		nodes = nodesNamed(pool.Spec.NodeName...)
	}
	if pool.Spec.PerNode == nil {
		return nodes
	}
	return nodes.intersect(nodesWithPart(pool, addr))
}

// nodesMatchingSelector returns the nodes that a label selector matches. A nil selector matches all nodes, and
// an invalid selector matches none.
func nodesMatchingSelector(selector *metav1.LabelSelector) nodeSet {
	if selector == nil {
		return allNodes()
	}
	if _, err := metav1.LabelSelectorAsSelector(selector); err != nil {
		return nil
	}
	var all []requirement
	for _, key := range slices.Sorted(maps.Keys(selector.MatchLabels)) {
		all = append(all, requirement{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{selector.MatchLabels[key]}})
	}
	for _, e := range selector.MatchExpressions {
		all = append(all, requirement{Key: e.Key, Operator: corev1.NodeSelectorOperator(e.Operator), Values: sortedUnique(e.Values)})
	}
	return nodesMeeting(all...)
}

// nodesWithPart returns the nodes that have a part of a pool with spec.perNode or, if addr is valid, the part
// with that address.
func nodesWithPart(pool *v2beta1.SpiderIPPool, addr netip.Addr) nodeSet {
	compare := func(operator corev1.NodeSelectorOperator, number int) requirement {
		return requirement{Key: v2beta1.LabelNodeNumber, Operator: operator, Values: []string{strconv.Itoa(number)}}
	}
	divided, ok := pernode.Parse(pool)
	if !ok {
		return nil
	}
	if !addr.IsValid() {
		// A node without a number is about to get one. An autoscaler would add no node for a pod that
		// requires the label.
		unnumbered := nodesMeeting(requirement{Key: v2beta1.LabelNodeNumber, Operator: corev1.NodeSelectorOpDoesNotExist})
		return nodesMeeting(compare(corev1.NodeSelectorOpLt, divided.Count)).union(unnumbered)
	}
	// The label is compared as a number, because "07" and "7" select the same part.
	switch number, ok := divided.NumberOf(addr); {
	case !ok:
		return nil
	case number == 0:
		return nodesMeeting(compare(corev1.NodeSelectorOpLt, 1))
	default:
		return nodesMeeting(compare(corev1.NodeSelectorOpGt, number-1), compare(corev1.NodeSelectorOpLt, number+1))
	}
}

func (s nodeSet) union(other nodeSet) nodeSet {
	if other.isTooLarge() && !s.isAllNodes() {
		return other
	}
	result := slices.Clone(s)
	for _, t := range other {
		result = result.withTerm(t)
	}
	return result
}

// intersect returns the nodes that are in both sets. If only one set is too large, the result is the other set,
// which includes the exact result.
func (s nodeSet) intersect(other nodeSet) (result nodeSet) {
	switch {
	case s.isAllNodes() && other.isTooLarge():
		return other
	case other.isTooLarge():
		return s
	case s.isTooLarge() && other.isAllNodes():
		return s
	case s.isTooLarge():
		return other
	}
	for _, x := range s {
		for _, y := range other {
			if both, ok := x.combine(y); ok {
				result = result.withTerm(both)
			}
		}
	}
	return result
}

func (s nodeSet) has(node *corev1.Node) bool {
	matches, _ := nodeaffinity.NewLazyErrorNodeSelector(&corev1.NodeSelector{NodeSelectorTerms: s.toSelectorTerms()}).Match(node) // All terms are valid.
	return matches || s.isAllNodes()
}

func (s nodeSet) toSelectorTerms() (terms []corev1.NodeSelectorTerm) {
	for _, t := range s {
		terms = append(terms, t.toSelectorTerm())
	}
	return terms
}

// isWithin reports whether the terms prove that other has all nodes of s.
func (s nodeSet) isWithin(other nodeSet) bool {
	return !slices.ContainsFunc(s, func(t term) bool { return !slices.ContainsFunc(other, t.implies) })
}

// withTerm returns the set with the nodes of t added, in as few terms as it can. It may change s.
func (s nodeSet) withTerm(t term) nodeSet {
	if s.isTooLarge() && !(nodeSet{t}).isAllNodes() {
		return s
	}
	if slices.ContainsFunc(s, t.implies) {
		return s
	}
	s = slices.DeleteFunc(s, func(existing term) bool { return existing.implies(t) })
	for i := range s {
		if merged, ok := s[i].mergeValues(t); ok {
			return slices.Delete(s, i, i+1).withTerm(merged)
		}
	}
	return append(s, t)
}

// combine returns the term that selects the nodes which both terms select. ok is false if the terms contradict
// each other.
func (t term) combine(other term) (both term, ok bool) {
	if t.node != "" && other.node != "" && t.node != other.node {
		return term{}, false
	}
	both = term{node: max(t.node, other.node), labels: slices.Clone(t.labels)}
	for _, r := range other.labels {
		if slices.ContainsFunc(both.labels, func(own requirement) bool { return excludesLabel(own, r) || excludesLabel(r, own) }) {
			return term{}, false
		}
		i := slices.IndexFunc(both.labels, func(own requirement) bool { return listValuesOfSameLabel(own, r) })
		if i >= 0 {
			common := slices.DeleteFunc(slices.Clone(r.Values), func(v string) bool { return !slices.Contains(both.labels[i].Values, v) })
			if both.labels[i].Values = common; len(common) == 0 {
				return term{}, false
			}
		} else if !both.guarantees(r) {
			both.labels = append(both.labels, r)
		}
	}
	slices.SortFunc(both.labels, func(x, y requirement) int { return strings.Compare(describeRequirement(x), describeRequirement(y)) })
	return both, true
}

// mergeValues returns one term for the nodes of two terms that differ only in the values allowed for one label.
func (t term) mergeValues(other term) (merged term, ok bool) {
	if t.node != other.node || len(t.labels) != len(other.labels) {
		return term{}, false
	}
	merged = term{node: t.node, labels: slices.Clone(t.labels)}
	for i, r := range other.labels {
		if isSameRequirement(t.labels[i], r) {
			continue
		}
		if ok || !listValuesOfSameLabel(t.labels[i], r) {
			return term{}, false
		}
		merged.labels[i].Values, ok = sortedUnique(slices.Concat(t.labels[i].Values, r.Values)), true
	}
	return merged, ok
}

// implies reports whether every node that t selects is also selected by other.
func (t term) implies(other term) bool {
	if other.node != "" && other.node != t.node {
		return false
	}
	return !slices.ContainsFunc(other.labels, func(r requirement) bool { return !t.guarantees(r) })
}

// guarantees reports whether every node that the term selects meets the requirement.
func (t term) guarantees(r requirement) bool {
	return slices.ContainsFunc(t.labels, func(own requirement) bool {
		if listValuesOfSameLabel(own, r) {
			return !slices.ContainsFunc(own.Values, func(v string) bool { return !slices.Contains(r.Values, v) })
		}
		return isSameRequirement(own, r)
	})
}

func isSameRequirement(x, y requirement) bool {
	return x.Key == y.Key && x.Operator == y.Operator && slices.Equal(x.Values, y.Values)
}

func listValuesOfSameLabel(x, y requirement) bool {
	return x.Key == y.Key && x.Operator == corev1.NodeSelectorOpIn && y.Operator == corev1.NodeSelectorOpIn
}

// excludesLabel reports whether x forbids a label that y needs.
func excludesLabel(x, y requirement) bool {
	needsLabel := y.Operator != corev1.NodeSelectorOpDoesNotExist && y.Operator != corev1.NodeSelectorOpNotIn
	return x.Key == y.Key && x.Operator == corev1.NodeSelectorOpDoesNotExist && needsLabel
}

func sortedUnique(values []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

func (t term) toSelectorTerm() corev1.NodeSelectorTerm {
	converted := corev1.NodeSelectorTerm{MatchExpressions: t.labels}
	if t.node != "" {
		converted.MatchFields = []requirement{{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{t.node}}}
	}
	return converted
}

// describeRequirement returns a text such as "rack In a,b". Different requirements have different texts.
func describeRequirement(r requirement) string {
	if len(r.Values) == 0 {
		return r.Key + " " + string(r.Operator)
	}
	return r.Key + " " + string(r.Operator) + " " + strings.Join(r.Values, ",")
}
