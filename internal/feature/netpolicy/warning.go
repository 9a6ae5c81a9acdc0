package netpolicy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// acknowledgedAnnotation on a NetworkPolicy lists, separated by commas, the networks that get no warning.
const acknowledgedAnnotation = "holdfast.dev/uncovered-networks"

// A warning names at most maxInterfacesNamed interfaces, and maxPodsNamed pods for each of them.
const (
	maxInterfacesNamed = 4
	maxPodsNamed       = 3
)

// networkPolicy is the form in which a NetworkPolicy is cached.
type networkPolicy struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// selector is nil if the policy selects no pod, or is beyond a limit.
	selector labels.Selector
	// acknowledged is the value of [acknowledgedAnnotation].
	acknowledged string
	// exceeded says why the policy is not checked, or is nil.
	exceeded error
}

func decodePolicy(stored *networkingv1.NetworkPolicy) *networkPolicy {
	p, acknowledged := &networkPolicy{ObjectMeta: bounded.Meta(&stored.ObjectMeta)}, stored.Annotations[acknowledgedAnnotation]
	p.exceeded = bounded.Check(stored.Spec.PodSelector.Size()+len(acknowledged), bounded.CachedBytes, "bytes in spec.podSelector and "+acknowledgedAnnotation)
	if p.exceeded == nil {
		// Early versions of Kubernetes have stored invalid selectors, which select no pod.
		p.selector, _ = metav1.LabelSelectorAsSelector(&stored.Spec.PodSelector)
		p.acknowledged = acknowledged
	}
	return p
}

// DeepCopyObject implements [runtime.Object].
func (p *networkPolicy) DeepCopyObject() runtime.Object {
	c := *p
	p.DeepCopyInto(&c.ObjectMeta)
	return &c
}

type exposedPod struct {
	*pod
	underlay []attachment
}

// gaps maps each underlay interface that a policy does not cover to the selected pods that have it.
type gaps map[attachment][]string

// findGaps returns the underlay interfaces of the pods that the policy selects, except in networks that the
// policy acknowledges.
func findGaps(policy *networkPolicy, pods []exposedPod) gaps {
	if policy.selector == nil {
		return nil
	}
	acknowledged, found := sets.New(listAcknowledgedNetworks(policy)...), gaps{}
	for _, p := range pods {
		if !policy.selector.Matches(labels.Set(p.Labels)) {
			continue
		}
		name := p.Name
		if p.machine != "" {
			name += " (machine " + p.machine + ")"
		}
		for _, a := range p.underlay {
			// As in a pod's annotation, a network of the same namespace may be written without the namespace.
			shortName := strings.TrimPrefix(a.network, policy.Namespace+"/")
			if !acknowledged.Has(a.network) && !acknowledged.Has(shortName) {
				found[a] = append(found[a], name)
			}
		}
	}
	return found
}

func listAcknowledgedNetworks(policy *networkPolicy) []string {
	return strings.Fields(strings.ReplaceAll(policy.acknowledged, ",", " "))
}

func (g gaps) sortedInterfaces() []attachment {
	return slices.SortedFunc(maps.Keys(g), func(a, b attachment) int {
		return cmp.Or(cmp.Compare(a.network, b.network), cmp.Compare(a.ifname, b.ifname))
	})
}

// describe returns the lines of the warning for a policy: one for each interface, and the way out. It returns
// nil if there is no gap.
func (g gaps) describe(policy *networkPolicy) (lines []string) {
	if policy.exceeded != nil {
		return []string{"the policy is not checked for underlay interfaces, because " + policy.exceeded.Error()}
	}
	if len(g) == 0 {
		return nil
	}
	networks := listAcknowledgedNetworks(policy)
	for i, a := range g.sortedInterfaces() {
		if i == maxInterfacesNamed {
			lines = append(lines, fmt.Sprintf("the policy does not cover %d more", len(g)-i))
			break
		}
		if !slices.Contains(networks, a.network) {
			networks = append(networks, a.network)
		}
		noun := "pods"
		if len(g[a]) == 1 {
			noun = "pod"
		}
		pods := holder.JoinFirstNames(slices.Sorted(slices.Values(g[a])), maxPodsNamed)
		lines = append(lines, fmt.Sprintf("the policy does not cover %s (network %s) of %s %s", a.ifname, a.network, noun, pods))
	}
	return append(lines, fmt.Sprintf(
		"underlay traffic bypasses NetworkPolicies: filter it elsewhere, then annotate the policy with %s=%s", acknowledgedAnnotation, strings.Join(networks, ",")))
}
