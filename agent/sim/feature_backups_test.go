package sim

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An administrator applies endpoints from an export, and Velero restores pods and endpoints. They name any address,
// also one in use. The tenant forges Velero's label, and gets endpoints with addresses of closed pools.

func (h *sim) exportActions() []simAction {
	return []simAction{
		{name: "apply export", weight: 10, do: h.applyExport},
		{name: "restore pod", weight: 8, do: h.restorePod},
		{name: "give up awaited", weight: 1, do: h.giveUpAwaited},
	}
}

// applyExport creates an endpoint for a StatefulSet's pod or a machine.
func (h *sim) applyExport() {
	p, kind := h.member(oneOf(h, h.sets...), h.random.Int32N(simReplicas)), "StatefulSet"
	if h.plays.machines && h.random.IntN(2) == 0 {
		m := oneOf(h, h.machines...)
		p, kind = &simPod{name: m.name}, identity.KindMachine
		p.attach(m.template)
	}
	switch {
	case h.plays.tenant && h.random.IntN(2) == 0:
		h.export(simTenant, map[bool]string{true: "fake", false: "mapped-0"}[kind == identity.KindMachine], kind, simFirst, simNet(), h.coveted())
	case len(p.interfaces) > 0:
		ifname := oneOf(h, p.interfaces...)
		if n := p.networks[ifname]; slices.Contains([]simNetwork{simNet(), simStorage(), simApps(), simRacks()}, n) {
			h.export(simNamespace, p.name, kind, ifname, n, h.addressIn(n))
		}
	}
}

// export creates an endpoint that requests an address, unless the name has a pod or an address.
func (h *sim) export(namespace, name, kind, ifname string, n simNetwork, addr netip.Addr) {
	exists := memapi.Get[memapi.Object](h.api, "spiderendpoints", namespace+"/"+name) != nil
	if exists || len(h.podsNamed(name)) > 0 || len(h.pinsOf(namespace, name)) > 0 || h.isRecovering() {
		return
	}
	h.logf("endpoint %s requests %s for %s", name, addr, ifname)
	h.count("export applied")
	pool, _, _ := strings.Cut(n.pool4, ",")
	if n == simRacks() {
		pool = rackOf(addr)
	} else if n == simApps() && !h.pool(pool).Spec.Has(addr) {
		pool = "auto4-of-another-cluster"
	}
	h.api.Put("spiderendpoints", &v2beta1.SpiderEndpoint{
		Namespace: namespace, Name: name,
		Spec: &v2beta1.EndpointSpec{Requested: &v2beta1.EndpointAddresses{OwnerKind: kind, IPs: []v2beta1.EndpointInterface{
			{Interface: ifname, IPv4: netip.PrefixFrom(addr, netip.MustParsePrefix(n.subnet).Bits()).String(), IPv4Pool: pool, Network: n.name},
		}}},
	})
	h.noteRequest(name, ifname, n, addr)
}

// replaceWithExport is `kubectl replace` of an export, which erases the status of an endpoint.
func (h *sim) replaceWithExport(e *v2beta1.SpiderEndpoint) {
	h.logf("the status of endpoint %s is erased", e.Name)
	h.count("status of an endpoint erased")
	h.api.Put("spiderendpoints", &v2beta1.SpiderEndpoint{
		Namespace: e.Namespace, Name: e.Name, UID: e.UID, Spec: &v2beta1.EndpointSpec{Requested: e.Spec.Backup},
	})
}

// restorePod lets a pod that was never scheduled come from a backup. A backup has the pod's networks and their status
// together, so only a forged status gives an address of Holdfast to an interface that another IPAM serves.
func (h *sim) restorePod() {
	p := h.some(func(p *simPod) bool {
		_, hasHome := h.home[simPlace{p.name, simFirst, true}]
		_, isServed := p.networks[simFirst]
		return (isServed || p.hostile()) && p.node == nil && p.machine == nil && !hasHome && !p.restored && !p.feigned && !p.back
	})
	if p == nil {
		return
	}
	addr := cmp.Or(h.requested[simPlace{p.name, simFirst, true}].addr, h.addressIn(p.networks[simFirst]))
	if p.hostile() {
		addr = h.coveted()
	}
	h.markAsRestored(p, addr)
}

// markAsRestored gives a pod the marks of Velero's restore.
func (h *sim) markAsRestored(p *simPod, addr netip.Addr) {
	h.logf("pod %s comes from a backup, with %s", p.name, addr)
	h.count("pod restored by Velero")
	h.fromBackup[p.uid] = true
	h.update(p, func(pod *corev1.Pod) {
		metav1.SetMetaDataLabel(&pod.ObjectMeta, "velero.io/restore-name", "restore")
		pod.Annotations[nadv1.NetworkStatusAnnot] = simJSON([]nadv1.NetworkStatus{{Interface: simFirst, IPs: []string{addr.String()}}})
	})
	h.forgetRequests(p.name)
	if _, hasEndpoint := h.storedEndpoint(p.namespace, p.name); !hasEndpoint && len(h.pinsOf(p.namespace, p.name)) == 0 {
		h.noteRequest(p.name, simFirst, p.networks[simFirst], addr)
	}
}

// namesCopy reports whether a pod from a backup has an address in its network status.
func (h *sim) namesCopy(p *simPod, addr netip.Addr) bool {
	pod := h.objectOf(p)
	return h.fromBackup[p.uid] && pod != nil && strings.Contains(pod.Annotations[nadv1.NetworkStatusAnnot], simJSON(addr))
}

// giveUpAwaited deletes the endpoints that still await their first pod.
func (h *sim) giveUpAwaited() {
	for _, e := range h.storedEndpoints() {
		if cluster.AwaitsFirstPod(&e) {
			h.logf("endpoint %s is given up", e.Pod)
			h.api.Remove("spiderendpoints", e.Namespace+"/"+e.Pod)
			h.forgetHome(e.Pod)
			h.forgetPromises(e.Pod)
			h.forgetRequests(e.Pod)
			for _, p := range h.podsNamed(e.Pod) {
				if p.namespace == e.Namespace && p.sandbox != nil {
					h.untold[e.Pod] = p.uid // Its ADD may have read the endpoint, which is then that of a pod.
				}
			}
		}
	}
}

// isGivenUpForOperatorsPod reports whether a pin without an endpoint is for an operator's pod that has no address of
// Holdfast. Only an endpoint would tell the collector which object the pod belongs to.
func (h *sim) isGivenUpForOperatorsPod(pin lease.Pin) bool {
	p := h.pods[pin.Identity.Pod]
	s, _ := h.setOf(pin.Identity.Pod)
	return p != nil && s != nil && s.operator && (p.set == s || p.optedOut) && len(p.interfaces) == 0
}

// checkAwaited fails if an awaited address that no node leases has lost its pin while its endpoint stayed.
func (h *sim) checkAwaited(blocks map[netip.Prefix]lease.Block) {
	was := h.awaited
	h.awaited = map[netip.Addr]string{}
	for _, e := range h.storedEndpoints() {
		for _, want := range survey.RequestsOfEndpoint(&e) {
			b := blocks[lease.BlockOf(want.Addr)]
			pin, _ := b.PinAt(want.Addr)
			_, leased := b.LesseeOf(want.Addr)
			switch {
			case pin.Identity.Same(want.Holder.Identity()) && !leased && !pin.Releasing:
				h.awaited[want.Addr] = e.Version
			case !pin.Identity.Same(want.Holder.Identity()) && was[want.Addr] == e.Version && !h.isOfANode(want.Addr):
				h.failOrCount("%s is no longer kept for %s", want.Addr, e.Pod)
			}
		}
	}
}
