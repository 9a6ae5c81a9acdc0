package policy

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
)

// SetName returns the name of a selector's AddressSet. All policies with the same selector share that set.
func SetName(s v1alpha1.PodSelector) string {
	return "pods." + rules.ID(s.Namespaces+"\n"+s.Pods+"\n"+s.Port)
}

// PortName returns a named port as a selector has it.
func PortName(name string, protocol corev1.Protocol) string {
	return name + "/" + string(cmp.Or(protocol, corev1.ProtocolTCP))
}

// only returns the selector of one namespace. The API server keeps this label on each.
func only(namespace string) string { return corev1.LabelMetadataName + "=" + namespace }

// selectorOf returns the selector of a peer in a policy of the namespace. A peer without any field may be of a kind
// that a later Kubernetes has added, and selects nothing.
func selectorOf(namespace string, peer networkingv1.NetworkPolicyPeer) (_ v1alpha1.PodSelector, ok bool) {
	pods, isValid := format(cmp.Or(peer.PodSelector, &metav1.LabelSelector{}))
	if peer.NamespaceSelector == nil {
		return v1alpha1.PodSelector{Namespaces: only(namespace), Pods: pods}, isValid && peer.PodSelector != nil
	}
	namespaces, ok := format(peer.NamespaceSelector)
	return v1alpha1.PodSelector{Namespaces: namespaces, Pods: pods}, ok && isValid
}

// format returns the same text for a selector in every program. The library's order of two equal keys varies.
func format(s *metav1.LabelSelector) (text string, isValid bool) {
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return "", false
	}
	requirements, _ := selector.Requirements()
	var parts []string
	for _, r := range requirements {
		parts = append(parts, r.String())
	}
	slices.Sort(parts)
	return strings.Join(parts, ","), true
}

// Matcher is the parsed form of a selector's labels.
type Matcher struct{ namespaces, pods labels.Selector }

// NewMatcher parses a selector. An invalid one matches nothing.
func NewMatcher(s v1alpha1.PodSelector) Matcher {
	parse := func(text string) labels.Selector {
		if selector, err := labels.Parse(text); err == nil {
			return selector
		}
		return labels.Nothing()
	}
	return Matcher{parse(s.Namespaces), parse(s.Pods)}
}

// MatchesNamespace reports whether the selector may match pods of a namespace with these labels.
func (m Matcher) MatchesNamespace(namespace map[string]string) bool {
	return m.namespaces.Matches(labels.Set(namespace))
}

// MatchesPod reports whether the selector matches a pod of such a namespace. None matches a pod beyond the limit of labels.
func (m Matcher) MatchesPod(pod map[string]string) bool {
	return len(pod) <= bounded.Labels && m.pods.Matches(labels.Set(pod))
}
