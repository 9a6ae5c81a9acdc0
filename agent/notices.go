package agent

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

type assignmentOutcome struct {
	pod      *corev1.Pod
	selected selection.SelectedPools
	// addresses are the journal entries of the interface's current addresses.
	addresses  []lessee.Entry
	lostByMove lossReasonByAddress
	// lostWithNetwork holds the addresses that the interface had in a different network, or in a part of a
	// pool that is not this node's.
	lostWithNetwork lossReasonByAddress
	// podAddresses are the addresses of all interfaces of the pod. They are set only in the CNI ADD of the
	// pod's last interface.
	podAddresses []cluster.AddressConfig
}

// podWarning is a warning event for a pod that starts although some of its settings have no effect.
type podWarning struct{ reason, text string }

// reportOutcome records the events of a CNI ADD, and does not wait for them to be written.
func (a *Agent) reportOutcome(x *addition, entries []lessee.Entry, err error) {
	if err == nil && x.PoolsErr == nil {
		a.recordPodWarningEvents(x, entries)
	}
	if err == nil {
		a.warnIfKeptAddressesReserved(x, entries)
	}
	for _, c := range x.candidates {
		c.Report(entries, err)
	}
}

func (a *Agent) recordPodWarningEvents(x *addition, entries []lessee.Entry) {
	s := assignmentOutcome{pod: x.Pod.Object, selected: x.Selected, addresses: entries, lostByMove: x.lostByMove, lostWithNetwork: maps.Clone(x.Kept)}
	maps.DeleteFunc(s.lostByMove, func(addr netip.Addr, _ string) bool { return x.IsRequested(addr) })
	maps.DeleteFunc(s.lostWithNetwork, func(addr netip.Addr, reason string) bool { return reason == "" || x.IsRequested(addr) })
	if s.selected.Last && len(s.selected.Routes) > 0 {
		var err error
		uid := entries[0].Owner.PodUID
		if s.podAddresses, err = agentapi.AssignedConfigs(a.lessee, func(e *lessee.Entry) bool { return e.Owner.PodUID == uid }); err != nil {
			s.selected.Routes = nil // It is unknown which routes were dropped.
		}
	}
	poolOf := func(addr netip.Addr, pool string) string {
		if now, ok := a.pools.findPoolOfAddress(addr, pool); ok {
			return now.Name
		}
		return pool
	}
	about := kube.PodReference(s.pod.Namespace, s.pod.Name, s.pod.UID)
	for _, n := range s.podWarnings(a.config.Identities(), poolOf) {
		a.Events.Event(about, corev1.EventTypeWarning, n.reason, n.text)
	}
}

// podWarnings returns the warnings for the author of the pod. poolOf returns the current name of the pool that
// contains an address.
func (s *assignmentOutcome) podWarnings(rules identity.AddressKeepingRules, poolOf func(addr netip.Addr, pool string) string) []podWarning {
	all := slices.Concat(s.replacedAddressWarnings(), s.ignoredStaticAddressWarnings(), s.ignoredPoolChangeWarnings(poolOf))
	if !s.selected.Last {
		return all
	}
	for _, f := range forecast.JudgeDroppedRoutes(slices.DeleteFunc(slices.Clone(s.selected.Routes), func(r selection.Route) bool {
		return slices.ContainsFunc(s.podAddresses, func(d cluster.AddressConfig) bool { return hasTakenRoute(d, r) })
	})) {
		all = append(all, podWarning{string(f.Reason), f.Error() + ", and delete the pod"})
	}
	if unknown := selection.UnknownKeyWarnings(s.pod.Annotations); len(unknown) > 0 {
		all = append(all, podWarning{"UnknownKey", strings.Join(unknown, "; ")})
	}
	if reason := rules.WhyKeepAnnotationIsIgnored(s.pod); reason != "" {
		all = append(all, podWarning{"AddressNotKept", "annotation " + identity.KeepAnnotation + " has no effect: " + reason})
	}
	return all
}

func (s *assignmentOutcome) replacedAddressWarnings() (warnings []podWarning) {
	for _, e := range s.addresses {
		for after, lost := range map[string]lossReasonByAddress{" after its move": s.lostByMove, "": s.lostWithNetwork} {
			for addr, reason := range lost {
				if e.Addr.Is4() == addr.Is4() && e.Addr != addr {
					warnings = append(warnings, podWarning{"AddressReplaced", fmt.Sprintf("%s has %s instead of %s%s: %s", e.Owner.Interface, e.Addr, addr, after, reason)})
				}
			}
		}
	}
	return warnings
}

// ignoredStaticAddressWarnings returns a warning for each address that a StatefulSet's pod keeps although an
// annotation requests a different address.
func (s *assignmentOutcome) ignoredStaticAddressWarnings() (warnings []podWarning) {
	for _, c := range s.selected.Chosen {
		for _, e := range s.addresses {
			if e.Addr.Is4() == c.Addr.Is4() && e.Addr != c.Addr {
				warnings = append(warnings, podWarning{"AddressKept", fmt.Sprintf(
					"%s has %s, which this pod keeps, and %s asks for %s: annotation %s replaces an address that a StatefulSet's pod has",
					e.Owner.Interface, e.Addr, c.From, c.Addr, selection.AddressesAnnotation)})
			}
		}
	}
	return warnings
}

// ignoredPoolChangeWarnings returns a warning if a StatefulSet's pod keeps addresses of pools that it no
// longer requests.
func (s *assignmentOutcome) ignoredPoolChangeWarnings(poolOf func(netip.Addr, string) string) []podWarning {
	var texts []string
	var kept []netip.Addr
	for i := range s.addresses {
		e := &s.addresses[i]
		if !e.Sticky || e.BelongsToVirtualMachine() {
			continue
		}
		stored, err := cluster.DecodeAddressConfig(e.Detail)
		if err != nil {
			continue
		}
		if pool := poolOf(e.Addr, stored.Pool); !s.podRequestAllowsPool(pool, selection.IPVersionOf(e.Addr)) {
			texts, kept = append(texts, fmt.Sprintf("%s of pool %s", e.Addr, pool)), append(kept, e.Addr)
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return []podWarning{{"AddressKept", fmt.Sprintf(
		"%s keeps %s, although %s names other pools by now: for an address of these at the next restart, run: %s",
		s.addresses[0].Owner.Interface, strings.Join(texts, " and "), s.selected.From, selection.RenumberCommand(s.pod.Namespace, kept...))}}
}

// podRequestAllowsPool reports whether an address of the pool agrees with the pod's request. It does if the
// pod names that pool. It also does if the pod names no pool at all, as with default pools and static
// addresses. An annotation that lists pools of only one IP version allows no pool of the other version.
func (s *assignmentOutcome) podRequestAllowsPool(pool string, version int64) bool {
	asksForAny := s.selected.AsksFor(4) || s.selected.AsksFor(6)
	return s.selected.Default || len(s.selected.Chosen) > 0 || s.selected.IsUnserved(version) || !asksForAny ||
		slices.ContainsFunc(s.selected.Of(version), func(p *v2beta1.SpiderIPPool) bool { return p.Name == pool }) ||
		slices.ContainsFunc(s.selected.Refused, func(r selection.PoolRefusal) bool { return r.Pool == pool })
}

// warnIfKeptAddressesReserved records an event for each pinned address that a pod gets again although a
// SpiderReservedIP contains it, or a pool has it as a router and the pod does not name it.
func (a *Agent) warnIfKeptAddressesReserved(x *addition, entries []lessee.Entry) {
	pod := x.Pod.Object
	for _, e := range entries {
		if !e.Sticky {
			return
		}
		var although string
		router := a.pools.routersAmong(func(addr netip.Addr) bool { return addr == e.Addr }).Describe(e.Addr)
		if name, ok := a.pools.findReservation(e.Addr); ok {
			although = "SpiderReservedIP " + name + " reserves it"
		} else if router != "" && !slices.ContainsFunc(x.Static, func(s selection.StaticAddress) bool { return s.Addr == e.Addr }) {
			although = "it is " + router
		} else {
			continue
		}
		a.Events.Eventf(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "AddressReserved",
			"%s keeps %s, although %s: for another address at the next restart, run: %s",
			e.Owner.Interface, e.Addr, although, selection.RenumberCommand(pod.Namespace, e.Addr))
	}
}

// warnIfMasterIsMissing records an event if the DEL of a failed sandbox names a master that this node lacks. The
// controller reports all other refusals, but cannot name a node's NICs.
func (a *Agent) warnIfMasterIsMissing(q *cni.DelRequest) {
	pod, isKnown := a.pods.CachedWithUID(q.Pod)
	if q.Master == "" || !isKnown || !cluster.AwaitsAddress(pod) || nodeinfo.HasLink(q.Master) {
		return
	}
	if links, err := nodeinfo.ReadLinks(); err == nil { // Otherwise the controller's event has to do.
		a.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, refusal.Reason,
			refusal.MissingMaster(q.Network, q.Master, a.node.Name, links.DescribeNICs()).String())
	}
}
