package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
)

// Namespace has the policies of one namespace, the oldest first.
type Namespace []*Policy

// NewNamespace applies the limits of a namespace to its policies. Those beyond a limit still isolate their pods, and
// allow nothing. The oldest policies count first, so that a new one breaks no other.
func NewNamespace(policies []*Policy) Namespace {
	n := slices.SortedFunc(slices.Values(policies), func(x, y *Policy) int {
		return cmp.Or(x.CreationTimestamp.Compare(y.CreationTimestamp.Time), strings.Compare(x.Name, y.Name))
	})
	terms, own, wide := 0, sets.New[string](), sets.New[string]()
	var exceeded error
	for i, p := range n {
		if exceeded == nil {
			terms += p.terms()
			for name, selector := range p.Sets {
				if selector.Namespaces == only(p.Namespace) {
					own.Insert(name)
				} else {
					wide.Insert(name)
				}
			}
			exceeded = cmp.Or(bounded.Check(terms, bounded.PolicyTerms, "pairs of a peer and a port"),
				bounded.Check(len(own), bounded.OwnSelectors, "different selectors of its own pods"),
				bounded.Check(len(wide), bounded.WideSelectors, "different selectors of other namespaces' pods"))
		}
		if exceeded != nil && p.terms() > 0 {
			closed := *p
			closed.Allows, closed.Sets = &rules.Policy{Name: p.Allows.Name}, nil
			closed.Exceeded = fmt.Errorf("with the older policies of its namespace %w", exceeded)
			n[i] = &closed
		}
	}
	return n
}

// terms returns how many rules the policy takes in the kernel for one IP version, and one more for each range of a block.
func (p *Policy) terms() (n int) {
	for _, r := range slices.Concat(p.Allows.Rules[:]...) {
		n += max(len(r.Sets)+min(len(r.Blocks), 1), 1)*max(len(r.Ports), 1) + max(len(r.Blocks)-1, 0)
	}
	return n
}

// Isolating returns the policies that isolate a pod's interface in a network.
func (n Namespace) Isolating(podLabels map[string]string, network string) Namespace {
	return slices.DeleteFunc(slices.Clone(n), func(p *Policy) bool { return !p.Selects(podLabels) || p.Exempts(network) })
}

// Isolation returns how a pod's interface in a network is treated in each direction.
func (n Namespace) Isolation(podLabels map[string]string, network string) (isolation [2]rules.Isolation) {
	for _, p := range n.Isolating(podLabels, network) {
		for d := range isolation {
			i := &isolation[d]
			i.Isolated = i.Isolated || p.Isolates[d]
			if len(p.Allows.Rules[d]) > 0 && len(i.Policies) < bounded.PoliciesOfPod && len(podLabels) <= bounded.Labels {
				i.Policies = append(i.Policies, p.ID)
			}
		}
	}
	slices.Sort(isolation[rules.Ingress].Policies)
	slices.Sort(isolation[rules.Egress].Policies)
	return isolation
}
