// Package policy says what NetworkPolicies mean. Agents, the controller and kubectl holdfast all ask it, and so agree.
//
//	policy.go     decodes a NetworkPolicy into rules
//	selector.go   has the selectors that the controller resolves
//	namespace.go  applies the limits of a namespace, and finds the policies of an interface
//	set.go        converts AddressSets
//	explain.go    names the policies of a pod for people
package policy

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// ExemptAnnotation on a NetworkPolicy lists, separated by commas, the networks to which it does not apply.
const ExemptAnnotation = "holdfast.dev/uncovered-networks"

// LivePods is the field selector for the pods that have, or will get, interfaces of their own.
const LivePods = "spec.hostNetwork=false,status.phase!=Succeeded,status.phase!=Failed"

// Policy is the form in which a NetworkPolicy is cached. Nothing changes it after [Decode].
type Policy struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	// ID stands for the policy in reports and sets.
	ID string
	// Selector selects the pods that the policy isolates, in the directions of Isolates.
	Selector labels.Selector
	Isolates [2]bool
	// Exempt has the networks of [ExemptAnnotation], as they are written.
	Exempt []string
	// Allows is what the policy allows, and Sets has the selectors of the sets that it names.
	Allows *rules.Policy
	Sets   map[string]v1alpha1.PodSelector
	// Exceeded says why the policy allows nothing, or is nil.
	Exceeded error
}

// NewCache returns a cache of all policies, with the index [cache.NamespaceIndex].
func NewCache(client *kube.Clients) watch.Informer[*Policy] {
	return watch.NewDecodingInformer(client.NetworkPolicies(metav1.NamespaceAll), &networkingv1.NetworkPolicy{}, Decode, watch.Options[*Policy]{
		Indexers: cache.TypedIndexers[*Policy]{cache.NamespaceIndex: func(p *Policy) ([]string, error) { return []string{p.Namespace}, nil }},
	})
}

// Decode returns the cached form of a policy. A part that cannot be understood allows nothing.
func Decode(stored *networkingv1.NetworkPolicy) *Policy {
	spec, exempt, name := &stored.Spec, stored.Annotations[ExemptAnnotation], stored.Namespace+"/"+stored.Name
	p := &Policy{
		ObjectMeta: bounded.Meta(&stored.ObjectMeta), ID: rules.ID(name), Selector: labels.Everything(),
		Allows: &rules.Policy{Name: name}, Sets: map[string]v1alpha1.PodSelector{},
	}
	isDefaulted := len(spec.PolicyTypes) == 0
	p.Isolates[rules.Ingress] = isDefaulted || slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeIngress)
	p.Isolates[rules.Egress] = isDefaulted && len(spec.Egress) > 0 || slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeEgress)
	if spec.PodSelector.Size()+len(exempt) <= bounded.PolicyBytes {
		p.Exempt = strings.Fields(strings.ReplaceAll(exempt, ",", " "))
		var err error
		if p.Selector, err = metav1.LabelSelectorAsSelector(&spec.PodSelector); err != nil {
			p.Selector = labels.Nothing() // Early versions of Kubernetes have stored invalid selectors.
		}
	}
	if p.Exceeded = bounded.Check(spec.Size()+len(exempt), bounded.PolicyBytes, "bytes in its spec and "+ExemptAnnotation); p.Exceeded != nil {
		return p
	}
	for _, r := range spec.Ingress {
		p.addRule(rules.Ingress, r.From, r.Ports)
	}
	for _, r := range spec.Egress {
		p.addRule(rules.Egress, r.To, r.Ports)
	}
	return p
}

// Invalidate makes a policy that could not be decoded close its whole namespace.
func (p *Policy) Invalidate(reason error) {
	p.Selector, p.Isolates, p.Allows, p.Exceeded = labels.Everything(), [2]bool{true, true}, &rules.Policy{}, reason
}

// DeepCopyObject implements [runtime.Object].
func (p *Policy) DeepCopyObject() runtime.Object {
	c := *p
	p.DeepCopyInto(&c.ObjectMeta)
	c.Sets = maps.Clone(p.Sets)
	return &c
}

// Exempts reports whether the policy leaves a network (namespace/name) alone. As in a pod's annotation, a network of
// the same namespace may be written without the namespace.
func (p *Policy) Exempts(network string) bool {
	return slices.Contains(p.Exempt, network) || slices.Contains(p.Exempt, strings.TrimPrefix(network, p.Namespace+"/"))
}

// Selects reports whether the policy selects a pod of its namespace. A cache lacks some labels of a pod beyond the
// limit, so every policy selects such a pod.
func (p *Policy) Selects(podLabels map[string]string) bool {
	return len(podLabels) > bounded.Labels || p.Selector.Matches(labels.Set(podLabels))
}

func (p *Policy) addRule(d rules.Direction, peers []networkingv1.NetworkPolicyPeer, ports []networkingv1.NetworkPolicyPort) {
	if !p.Isolates[d] {
		return
	}
	rule := rules.Rule{AnyPeer: len(peers) == 0}
	var blocks netipx.IPSetBuilder
	for _, peer := range peers {
		if peer.IPBlock != nil {
			blocks.AddSet(addressesOf(peer.IPBlock))
		} else if selector, ok := selectorOf(p.Namespace, peer); ok {
			rule.Sets = append(rule.Sets, p.useSet(selector))
		}
	}
	set, _ := blocks.IPSet() // The builder has only valid sets.
	rule.Blocks = set.Ranges()
	for _, port := range ports {
		if decoded, ok := p.decodePort(d, port); ok {
			rule.Ports = append(rule.Ports, decoded)
		}
	}
	if len(rule.Ports) > 0 || len(ports) == 0 {
		p.Allows.Rules[d] = append(p.Allows.Rules[d], rule)
	}
}

func (p *Policy) useSet(selector v1alpha1.PodSelector) (name string) {
	name = SetName(selector)
	p.Sets[name] = selector
	return name
}

// addressesOf returns the addresses of a block, or nil if a part of it is invalid.
func addressesOf(block *networkingv1.IPBlock) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for i, text := range append([]string{block.CIDR}, block.Except...) {
		switch prefix, err := netip.ParsePrefix(text); {
		case err != nil:
			return nil
		case i == 0:
			b.AddPrefix(prefix.Masked())
		default:
			b.RemovePrefix(prefix.Masked())
		}
	}
	set, _ := b.IPSet() // All prefixes are valid.
	return set
}

func (p *Policy) decodePort(d rules.Direction, port networkingv1.NetworkPolicyPort) (rules.Port, bool) {
	protocol := *cmp.Or(port.Protocol, new(corev1.ProtocolTCP))
	number, ok := map[corev1.Protocol]uint8{corev1.ProtocolTCP: 6, corev1.ProtocolUDP: 17, corev1.ProtocolSCTP: 132}[protocol]
	switch {
	case !ok:
		return rules.Port{}, false
	case port.Port == nil:
		return rules.Port{Protocol: number, Last: math.MaxUint16}, true
	case port.Port.Type == intstr.String:
		// The name is that of the destination's port. For ingress, the destination is in the policy's namespace.
		selector := v1alpha1.PodSelector{Port: PortName(port.Port.StrVal, protocol)}
		if d == rules.Ingress {
			selector.Namespaces = only(p.Namespace)
		}
		return rules.Port{Protocol: number, Set: p.useSet(selector)}, true
	}
	first, last := port.Port.IntVal, *cmp.Or(port.EndPort, &port.Port.IntVal)
	return rules.Port{Protocol: number, First: uint16(first), Last: uint16(last)}, 0 < first && first <= last && last <= math.MaxUint16
}

// IsLANPlugin reports whether a main CNI plugin attaches a pod to a link that bypasses the node's routing.
func IsLANPlugin(plugin string) bool {
	return slices.Contains([]string{
		"macvlan", "ipvlan", "vlan", "sriov", "ib-sriov", "ipoib", "ovs", "bridge", "cnv-bridge", "host-device", "macvtap", "bond", "holdfast-quiet",
	}, plugin)
}
