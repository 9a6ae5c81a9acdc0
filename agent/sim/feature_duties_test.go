package sim

import (
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Administrators write the objects of the controller's other duties, and undo what it has written. In the end, each duty
// has to have caught up.

// simNewNode is a Node that an autoscaler adds. It runs only the agent's pod.
const simNewNode = "new"

func (h *sim) dutyActions() []simAction {
	return []simAction{
		{name: "apply network", weight: 6, do: func() {
			h.applyManifest("spidermultusconfigs", "{metadata: {namespace: kube-system, name: lan, uid: lan}, spec: %s}", oneOf(h,
				"{cniType: macvlan, macvlan: {master: [ens1], vlanID: 7, ippools: {ipv4: [four]}}}",
				"{cniType: ipvlan, ipvlan: {master: [ens1, ens2], bond: {name: bond0, mode: 1}, ippools: {ipv4: [four], ipv6: [six]}}}"))
		}},
		{name: "delete definition", weight: 3, do: func() { h.api.Remove("network-attachment-definitions", "kube-system/lan") }},
		{name: "apply coordinator", weight: 4, do: func() {
			h.applyManifest("servicecidrs", "{metadata: {name: kubernetes}, spec: {cidrs: [10.%d.0.0/16]}}", 96+h.random.IntN(3))
			h.applyManifest("spidercoordinators", "{metadata: {name: default}, spec: {podCIDRType: %s}}", oneOf(h, "none", "auto"))
		}},
		{name: "apply NetworkPolicy", weight: 3, do: func() {
			h.applyManifest("networkpolicies", "{metadata: {namespace: %s, name: deny}, spec: {podSelector: {}, policyTypes: [Ingress]}}", oneOf(h, simNamespaces()...))
		}},
		{name: "reserve", weight: 2, do: func() { h.applyManifest("spiderreservedips", "{metadata: {name: printer}, spec: {ips: [10.0.0.200]}}") }},
		{name: "add node", weight: 3, do: func() {
			h.applyManifest("nodes", "{metadata: {name: %s}, spec: {taints: [{key: %s, effect: NoSchedule}]}}", simNewNode, manager.StartupTaint)
			h.applyManifest("pods", `{metadata: {namespace: kube-system, name: agent, labels: {app.kubernetes.io/name: holdfast, app.kubernetes.io/component: agent},
				ownerReferences: [{apiVersion: apps/v1, kind: DaemonSet, name: holdfast, uid: set, controller: true}]},
				spec: {nodeName: %s, hostNetwork: true}, status: {conditions: [{type: Ready, status: "True"}]}}`, simNewNode)
		}},
		{name: "endpoint of an older agent", weight: 4, do: func() {
			for _, e := range memapi.All[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
				if e = e.DeepCopy(); e.Spec != nil && e.Spec.Requested == nil && e.Status.Current.Node != "" {
					e.Spec = nil
					h.api.Put("spiderendpoints", e)
				}
			}
		}},
	}
}

// checkDuties fails if the controller has left work undone in a cluster at rest.
func (h *sim) checkDuties() {
	for _, network := range memapi.All[*v2beta1.SpiderMultusConfig](h.api, "spidermultusconfigs") {
		d := memapi.Get[*nadv1.NetworkAttachmentDefinition](h.api, "network-attachment-definitions", memapi.KeyOf(network))
		if d == nil || strings.Contains(d.Spec.Config, "ipvlan") != strings.Contains(simJSON(network.Spec), "ipvlan") {
			h.failOrCount("network %s is not rendered", network.Name)
		}
	}
	for _, c := range memapi.All[*v2beta1.SpiderCoordinator](h.api, "spidercoordinators") {
		if want := memapi.Get[*networkingv1.ServiceCIDR](h.api, "servicecidrs", "kubernetes"); want != nil && !slices.Equal(c.Status.ServiceCIDR, want.Spec.CIDRs) {
			h.failOrCount("the SpiderCoordinator has the status %+v, and the Services have %v", c.Status, want.Spec.CIDRs)
		}
	}
	if node := memapi.Get[*corev1.Node](h.api, "nodes", simNewNode); node != nil && memapi.Get[*corev1.Pod](h.api, "pods", "kube-system/agent") != nil {
		if lacksNumber := h.plays.parts && node.Labels[v2beta1.LabelNodeNumber] == ""; lacksNumber || len(node.Spec.Taints) > 0 {
			h.fail("the new node has the taints %v and the labels %v", node.Spec.Taints, node.Labels)
		}
	}
	for _, e := range memapi.All[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
		if len(e.OwnerReferences) == 0 && len(e.Status.Current.IPs) > 0 && e.Spec == nil {
			h.failOrCount("a backup would lack the addresses of endpoint %s", e.Name)
		}
	}
	h.checkPoolStatus()
	h.checkPoolsOfAddresses()
}

// checkPoolStatus fails unless the pools list the addresses of the running pods, and none that is free.
func (h *sim) checkPoolStatus() {
	listed := map[netip.Addr]bool{}
	isFree := func(addr netip.Addr) bool {
		inEndpoint := func(e lease.Endpoint) bool { return e.Has(addr) } // [sim.agreeOnNames] judges the endpoints.
		b := h.blocksByPrefix()[lease.BlockOf(addr)]
		_, isNamed := b.NamedBy(addr)
		return h.pinAt(addr).Addr != addr && !isNamed && !slices.ContainsFunc(h.storedEndpoints(), inEndpoint)
	}
	for _, pool := range h.pools() {
		allocations, err := v2beta1.DecodeAllocations(pool.Status.AllocatedIPs)
		if err != nil {
			h.fail("the status of pool %s: %v", pool.Name, err)
		}
		for addr, to := range allocations {
			if listed[addr] = true; isFree(addr) {
				h.failOrCount("the status of pool %s lists %s for %s", pool.Name, addr, to.Pod)
			}
		}
		for _, r := range renumber.RequestsIn(pool) {
			if h.pinAt(r.Address).Identity.Pod != r.Name {
				h.failOrCount("pool %s still has the request to replace %s", pool.Name, r.Address)
			}
		}
	}
	for _, p := range h.running() {
		for _, addr := range p.addresses() {
			if !listed[addr] && h.isInPool(addr) && !p.hostile() && h.isSettled(p) && !h.mayLose(p) &&
				!h.allows(assignedWhileDropped, h.isInPoolOfOtherApplication(p, addr)) {
				h.failOrCount("no pool lists %s of %s", addr, p.name)
			}
		}
	}
}
