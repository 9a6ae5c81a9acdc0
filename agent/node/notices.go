package node

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// assignment is the outcome of an ADD that has assigned addresses to an interface of a pod.
type assignment struct {
	pod    *corev1.Pod
	chosen selection.Selection
	// addresses are on the interface now, and left has the pod's addresses before its move.
	addresses []lease.Entry
	left      outOfPlace
	// strayed has the addresses that the interface had in another network.
	strayed outOfPlace
	// others are the addresses of all interfaces, known at the last one.
	others []cluster.Detail
}

// notice is an event about a pod that starts, although not all that its author asks for has an effect.
type notice struct{ reason, text string }

// notices returns the notices for the author of the pod. poolOf returns the present name of the pool of
// an address.
func (s *assignment) notices(rules identity.Rules, poolOf func(addr netip.Addr, pool string) string) []notice {
	all := slices.Concat(s.replaced(), s.keptInsteadOfChosen(), s.keptOfAnotherPool(poolOf))
	if !s.chosen.Last {
		return all
	}
	if dropped := outside(s.others, s.chosen.Routes); len(dropped) > 0 {
		all = append(all, notice{"RouteDropped", droppedText(dropped)})
	}
	if unknown := selection.UnknownKeys(s.pod.Annotations); len(unknown) > 0 {
		all = append(all, notice{"UnknownKey", strings.Join(unknown, "; ")})
	}
	if reason := rules.NotKept(s.pod); reason != "" {
		all = append(all, notice{"AddressNotKept", "annotation " + identity.KeepAnnotation + " has no effect: " + reason})
	}
	return all
}

// replaced names the addresses that an identity's pod has left behind with its move, or in another network.
func (s *assignment) replaced() (all []notice) {
	for _, e := range s.addresses {
		for after, lost := range map[string]outOfPlace{" after its move": s.left, "": s.strayed} {
			for addr, reason := range lost {
				if e.Addr.Is4() == addr.Is4() && e.Addr != addr {
					all = append(all, notice{"AddressReplaced", fmt.Sprintf("%s has %s instead of %s%s: %s", e.Owner.Interface, e.Addr, addr, after, reason)})
				}
			}
		}
	}
	return all
}

// keptInsteadOfChosen names the addresses that a StatefulSet's pod keeps although an annotation asks
// for another one.
func (s *assignment) keptInsteadOfChosen() (all []notice) {
	for _, c := range s.chosen.Chosen {
		for _, e := range s.addresses {
			if e.Addr.Is4() == c.Addr.Is4() && e.Addr != c.Addr {
				all = append(all, notice{"AddressKept", fmt.Sprintf(
					"%s has %s, which this pod keeps, and %s asks for %s: annotation %s replaces an address that a StatefulSet's pod has",
					e.Owner.Interface, e.Addr, c.From, c.Addr, selection.AddressesAnnotation)})
			}
		}
	}
	return all
}

// keptOfAnotherPool names the addresses that a StatefulSet's pod keeps although other pools are named
// for it by now.
func (s *assignment) keptOfAnotherPool(poolOf func(netip.Addr, string) string) []notice {
	var texts []string
	for i := range s.addresses {
		e := &s.addresses[i]
		stored, err := cluster.DecodeDetail(e.Detail)
		if err != nil || !e.Sticky || e.Kind != "" {
			continue
		}
		if pool := poolOf(e.Addr, stored.Pool); !s.names(pool, e.Addr.Is4()) {
			texts = append(texts, fmt.Sprintf("%s of pool %s", e.Addr, pool))
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return []notice{{"AddressKept", fmt.Sprintf(
		"%s keeps %s, although %s names other pools by now: to get an address of these, scale its StatefulSet to 0 and up again, or set ipam.statefulSetPoolChange=switch",
		s.addresses[0].Owner.Interface, strings.Join(texts, " and "), s.chosen.From)}}
}

// names reports whether a pool is named for the pod, or none is: default pools and chosen addresses
// name none. An annotation that names pools of one IP version asks for no address of the other.
func (s *assignment) names(pool string, is4 bool) bool {
	named := s.chosen.IPv6
	if is4 {
		named = s.chosen.IPv4
	}
	return s.chosen.Default || len(s.chosen.Chosen) > 0 || len(s.chosen.IPv4)+len(s.chosen.IPv6) == 0 ||
		slices.ContainsFunc(named, func(p *v2beta1.SpiderIPPool) bool { return p.Name == pool }) ||
		slices.ContainsFunc(s.chosen.Refused, func(r selection.Refusal) bool { return r.Pool == pool })
}

func droppedText(dropped []selection.Route) string {
	var texts []string
	for _, r := range dropped {
		texts = append(texts, fmt.Sprintf("%s via %s", r.Destination, r.Gateway))
	}
	return fmt.Sprintf("dropped from annotation %s: %s: no interface of the pod has an address in the gateway's subnet. Correct gw, or remove the route, and delete the pod",
		selection.RoutesAnnotation, strings.Join(texts, ", "))
}

// tell records the notices about an assignment as events. The ADD does not wait for them.
func (a *Agent) tell(s *assignment) {
	if s.chosen.Last && len(s.chosen.Routes) > 0 {
		var err error
		uid := s.addresses[0].Owner.PodUID
		if s.others, err = a.details(func(e *lease.Entry) bool { return e.Owner.PodUID == uid }); err != nil {
			s.chosen.Routes = nil // which of them were dropped is not known
		}
	}
	poolOf := func(addr netip.Addr, pool string) string {
		if now, ok := a.pools.of(addr, pool); ok {
			return now.Name
		}
		return pool
	}
	about := kube.PodReference(s.pod.Namespace, s.pod.Name, s.pod.UID)
	for _, n := range s.notices(a.config.Identities(), poolOf) {
		a.Events.Event(about, corev1.EventTypeWarning, n.reason, n.text)
	}
}

// reportAstray reports a pod that has started in another network than the one that it asks for. At that moment, Multus was
// not the first configuration of the runtime, as on a new node.
func (a *Agent) reportAstray(pod *corev1.Pod) {
	asks := selection.Asks(pod)
	if asks == "" || pod.Spec.HostNetwork || !cluster.GoesOn(pod) || len(cluster.NetworkStatus(pod)) > 0 {
		return
	}
	if len(a.lessee.OfPod(identity.UID(pod))) > 0 ||
		slices.ContainsFunc(cluster.Told(pod), func(t lease.EndpointAddress) bool { return a.pools.detailOf(t.Addr) != nil }) {
		return
	}
	a.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "WrongNetwork", fmt.Sprintf(
		"the pod has %s, which is not from the network or pool that its annotation %s asks for: Multus was not ready on this node when it started. Delete the pod, and it gets its network",
		pod.Status.PodIP, asks))
}
