package node

import (
	"context"
	"fmt"
	"net/netip"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/pins"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An administrator applies endpoints from an export, and Velero restores pods and endpoints. They name any address,
// also one in use. The tenant forges Velero's label, and gets endpoints with addresses of closed pools.

func (h *sim) exportActions() []simAction {
	return []simAction{
		{name: "apply export", weight: 10, do: h.applyExport},
		{name: "pin awaited", weight: 20, do: func() { h.pinAwaited(h.someElected()) }},
		{name: "restore pod", weight: 8, do: h.restorePod},
		{name: "give up awaited", weight: 1, do: h.giveUpAwaited},
	}
}

// applyExport creates an endpoint for a name that has no pod and no address.
func (h *sim) applyExport() {
	namespace, name, addr := simNamespace, fmt.Sprintf("%s-%d", oneOf(h, h.sets...).name, h.random.IntN(simReplicas)), simStatic(h.random.IntN(7))
	if h.plays.tenant && h.random.IntN(2) == 0 {
		namespace, name, addr = simTenant, "mapped-0", h.coveted()
	}
	if _, exists := h.storedEndpoint(namespace, name); exists || h.pods[name] != nil || h.hasPins(namespace, name) || h.isRecovering() {
		return
	}
	h.logf("endpoint %s requests %s", name, addr)
	h.count("export applied")
	h.api.put("spiderendpoints", &v2beta1.SpiderEndpoint{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec: &v2beta1.EndpointSpec{Requested: &v2beta1.EndpointAddresses{OwnerKind: "StatefulSet", IPs: []v2beta1.EndpointInterface{
			{Interface: simFirst, IPv4: addr.String() + "/16", IPv4Pool: "four", Network: simNet().name},
		}}},
	})
}

// pinAwaited is a controller that pins the addresses of such endpoints. Its list of them may be outdated by then.
func (h *sim) pinAwaited(e *simElected) {
	var wanted []lease.Pin
	for _, endpoint := range h.storedEndpoints() {
		wanted = append(wanted, survey.AwaitedPins(&endpoint)...)
	}
	if e.process.paused || e.busy["awaited"] || len(wanted) == 0 {
		return
	}
	e.busy["awaited"] = true
	h.begin(e.process, "pin awaited addresses", func(ctx context.Context) error {
		_, err := pins.PinAwaitedAddresses(ctx, e.cluster, e.surveyor, wanted)
		return err
	}, func(error) { e.busy["awaited"] = false })
}

// restorePod gives a pod that is not scheduled yet the marks of Velero's restore.
func (h *sim) restorePod() {
	p := h.some(func(p *simPod) bool { return p.node == nil && !p.sticky() && !p.restored && !p.feigned })
	if p == nil {
		return
	}
	addr := simStatic(h.random.IntN(7))
	if p.hostile() {
		addr = h.coveted()
	}
	h.logf("pod %s comes from a backup, with %s", p.name, addr)
	h.count("pod restored by Velero")
	h.fromBackup[p.uid] = true
	h.update(p, func(pod *corev1.Pod) {
		metav1.SetMetaDataLabel(&pod.ObjectMeta, "velero.io/restore-name", "restore")
		metav1.SetMetaDataAnnotation(&pod.ObjectMeta, nadv1.NetworkStatusAnnot, simJSON([]nadv1.NetworkStatus{{Interface: simFirst, IPs: []string{addr.String()}}}))
	})
}

// giveUpAwaited deletes the endpoints that still await their first pod.
func (h *sim) giveUpAwaited() {
	for _, e := range h.storedEndpoints() {
		if cluster.AwaitsFirstPod(&e) {
			h.logf("endpoint %s is given up", e.Pod)
			h.api.remove("spiderendpoints", e.Namespace+"/"+e.Pod)
			h.forgetHome(e.Pod)
		}
	}
}

// isGivenUpForOperatorsPod reports whether a pin without an endpoint is left from an export, for an operator's pod that
// has no address of Holdfast. Only an endpoint would tell the collector which object the pod belongs to.
func (h *sim) isGivenUpForOperatorsPod(pin lease.Pin) bool {
	p := h.pods[pin.Identity.Pod]
	return h.plays.exports && p != nil && p.set != nil && p.set.operator && len(p.interfaces) == 0
}

// checkAwaited fails if an awaited address that no node leases has lost its pin while its endpoint stayed.
func (h *sim) checkAwaited(blocks map[netip.Prefix]lease.Block) {
	was := h.awaited
	h.awaited = map[netip.Addr]string{}
	for _, e := range h.storedEndpoints() {
		for _, want := range survey.AwaitedPins(&e) {
			b := blocks[lease.BlockOf(want.Addr)]
			pin, _ := b.PinAt(want.Addr)
			_, leased := b.LesseeOf(want.Addr)
			switch {
			case pin.Identity.Same(want.Identity) && !leased && !pin.Releasing:
				h.awaited[want.Addr] = e.Version
			case !pin.Identity.Same(want.Identity) && was[want.Addr] == e.Version && h.setBacks == 0 && !h.plays.deletions:
				h.fail("%s is no longer kept for %s", want.Addr, e.Pod)
			}
		}
	}
}
