package agent

import (
	"fmt"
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
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// assignmentOutcome is what the warnings for a pod's author are made from.
type assignmentOutcome struct {
	pod      *corev1.Pod
	selected selection.SelectedPools
	// addresses are the journal entries of the interface's current addresses.
	addresses []lessee.Entry
	// judged is [agentapi.Outcome.Judged], without the addresses that were only requested.
	judged []lease.Candidate
	// podAddresses are the addresses of all interfaces of the pod. They are set only in the CNI ADD of the
	// pod's last interface.
	podAddresses []cluster.AddressConfig
}

// reportOutcome records the events of a CNI ADD, and does not wait for them to be written.
func (a *Agent) reportOutcome(x *addition, entries []lessee.Entry, err error) {
	o := agentapi.Outcome{Decision: *x.decision, Judged: x.judged, Entries: entries, Err: err}
	var events []agentapi.Event
	if err == nil {
		events = slices.Concat(a.authorWarnings(&o), a.reservedAddressWarnings(&o))
	}
	for _, part := range x.parts {
		events = append(events, part.Conclude(o)...)
	}
	for _, e := range events {
		pod, kind := x.Pod.Object, corev1.EventTypeWarning
		if e.IsNormal {
			kind = corev1.EventTypeNormal
		}
		a.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), kind, e.Reason, e.Text)
	}
}

func warning(reason, text string) agentapi.Event { return agentapi.Event{Reason: reason, Text: text} }

// authorWarnings returns the warnings for a pod that starts although some of its settings have no effect.
func (a *Agent) authorWarnings(o *agentapi.Outcome) []agentapi.Event {
	if o.PoolsErr != nil {
		return nil
	}
	s := assignmentOutcome{pod: o.Pod.Object, selected: o.Selected, addresses: o.Entries}
	s.judged = slices.DeleteFunc(slices.Clone(o.Judged), func(c lease.Candidate) bool { return slices.Contains(o.Wish.Requested, c.Addr) })
	if s.selected.Last && len(s.selected.Routes) > 0 {
		var err error
		uid := o.Request.Owner.PodUID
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
	return s.podWarnings(a.config.Identities(), poolOf)
}

// podWarnings returns the warnings for the author of the pod. poolOf returns the current name of the pool that
// contains an address.
func (s *assignmentOutcome) podWarnings(rules identity.AddressKeepingRules, poolOf func(addr netip.Addr, pool string) string) []agentapi.Event {
	all := slices.Concat(s.replacedAddressWarnings(), s.ignoredStaticAddressWarnings(), s.ignoredPoolChangeWarnings(poolOf))
	if !s.selected.Last {
		return all
	}
	for _, f := range forecast.JudgeDroppedRoutes(slices.DeleteFunc(slices.Clone(s.selected.Routes), func(r selection.Route) bool {
		return slices.ContainsFunc(s.podAddresses, func(d cluster.AddressConfig) bool { return hasTakenRoute(d, r) })
	})) {
		all = append(all, warning(string(f.Reason), f.Error()+", and delete the pod"))
	}
	if unknown := selection.UnknownKeyWarnings(s.pod.Annotations); len(unknown) > 0 {
		all = append(all, warning("UnknownKey", strings.Join(unknown, "; ")))
	}
	if reason := rules.WhyKeepAnnotationIsIgnored(s.pod); reason != "" && len(s.selected.OfInstances) == 0 {
		all = append(all, warning("AddressNotKept", "annotation "+identity.KeepAnnotation+" has no effect: "+reason))
	}
	return all
}

// replacedAddressWarnings returns a warning for each kept address that the interface has lost. An address that does not
// work on this node is no loss if the interface has got one that ranks higher.
func (s *assignmentOutcome) replacedAddressWarnings() (warnings []agentapi.Event) {
	for _, e := range s.addresses {
		isPassed := false
		for _, c := range s.judged {
			isPassed = isPassed || c.Addr == e.Addr && c.Refusal == ""
			after := ""
			if c.Refusal == lease.LostByMove {
				after = " after its move"
			}
			if c.Loss == "" || c.Addr == e.Addr || c.Addr.Is4() != e.Addr.Is4() || after != "" && isPassed {
				continue
			}
			w := warning("AddressReplaced", fmt.Sprintf("%s has %s instead of %s%s: %s", e.Owner.Interface, e.Addr, c.Addr, after, c.Loss))
			if !slices.Contains(warnings, w) { // Journal and endpoint may both have the address.
				warnings = append(warnings, w)
			}
		}
	}
	return warnings
}

// ignoredStaticAddressWarnings returns a warning for each address that a StatefulSet's pod keeps although an
// annotation requests a different address.
func (s *assignmentOutcome) ignoredStaticAddressWarnings() (warnings []agentapi.Event) {
	for _, c := range s.selected.Chosen {
		for _, e := range s.addresses {
			if e.Addr.Is4() == c.Addr.Is4() && e.Addr != c.Addr {
				warnings = append(warnings, warning("AddressKept", fmt.Sprintf(
					"%s has %s, which this pod keeps, and %s asks for %s: annotation %s replaces an address that a StatefulSet's pod has",
					e.Owner.Interface, e.Addr, c.From, c.Addr, selection.AddressesAnnotation)))
			}
		}
	}
	return warnings
}

// ignoredPoolChangeWarnings returns a warning if a StatefulSet's pod keeps addresses of pools that it no
// longer requests.
func (s *assignmentOutcome) ignoredPoolChangeWarnings(poolOf func(netip.Addr, string) string) []agentapi.Event {
	var texts []string
	var kept []netip.Addr
	for i := range s.addresses {
		e := &s.addresses[i]
		if !e.Sticky || e.Traits().KeepsAddressesAnywhere {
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
	return []agentapi.Event{warning("AddressKept", fmt.Sprintf(
		"%s keeps %s, although %s names other pools by now: for an address of these at the next restart, run: %s",
		s.addresses[0].Owner.Interface, strings.Join(texts, " and "), s.selected.From, selection.RenumberCommand(s.pod.Namespace, kept...)))}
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

// reservedAddressWarnings returns a warning for each pinned address that a pod gets again although a
// SpiderReservedIP contains it, or a pool has it as a router and the pod does not name it.
func (a *Agent) reservedAddressWarnings(o *agentapi.Outcome) (warnings []agentapi.Event) {
	for _, e := range o.Entries {
		if !e.Sticky {
			continue
		}
		var although string
		router := a.pools.routersAmong(func(addr netip.Addr) bool { return addr == e.Addr }).Describe(e.Addr)
		if name, ok := a.pools.findReservation(e.Addr); ok {
			although = "SpiderReservedIP " + name + " reserves it"
		} else if router != "" && !slices.ContainsFunc(o.Static, func(s selection.StaticAddress) bool { return s.Addr == e.Addr }) {
			although = "it is " + router
		} else {
			continue
		}
		warnings = append(warnings, warning("AddressReserved", fmt.Sprintf("%s keeps %s, although %s: for another address at the next restart, run: %s",
			e.Owner.Interface, e.Addr, although, selection.RenumberCommand(e.Namespace, e.Addr))))
	}
	return warnings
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
