package sim

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// In every second run, further pools name routers whose addresses the pools in use list, at least after an edit. No pod
// asks for one of them.

func (h *sim) routers() []string {
	if h.seed%2 == 0 {
		return nil
	}
	return []string{"10.0.0.1", "10.0.0.10", "fd00::15"}
}

func (h *sim) foundRouters() {
	if all := h.routers(); all != nil {
		h.putSpec("routers", v2beta1.IPPoolSpec{Subnet: "10.0.0.0/16", Gateway: all[0], Routes: []v2beta1.Route{{Dst: "10.99.0.0/16", Gw: all[1]}}})
		h.putSpec("routers6", v2beta1.IPPoolSpec{Subnet: "fd00::/64", Gateway: all[2]})
	}
}

func (h *sim) isRouter(addr netip.Addr) bool {
	neighbour := h.pool("neighbour")
	return slices.Contains(h.routers(), addr.String()) || neighbour != nil && neighbour.Spec.Gateway == addr.String()
}

// checkNoRouterIsTaken fails if a pod was answered with the address of a router.
func (h *sim) checkNoRouterIsTaken(p *simPod, addrs []netip.Addr) {
	for _, addr := range addrs {
		if slices.Contains(h.routers(), addr.String()) {
			h.fail("%s got %s, which a router has", p.name, addr)
		}
	}
}

// nameRouter creates a pool without addresses that has a gateway.
func (h *sim) nameRouter(subnet string, gateway netip.Addr) {
	h.putSpec("neighbour", v2beta1.IPPoolSpec{Subnet: subnet, Gateway: gateway.String()})
	h.round()
}

// markAsRouted sets or, for an empty value, removes the annotation of a pool.
func (h *sim) markAsRouted(name, value string) {
	pool := h.pool(name).DeepCopy()
	if pool.Annotations = nil; value != "" {
		pool.Annotations = map[string]string{v1alpha1.RoutedAnnotation: value}
	}
	h.apply("spiderippools", pool)
	h.round()
}

func TestScenarioOfRouters(t *testing.T) {
	inStorage, router := simTemplate{simFirst: simStorage()}, netip.MustParseAddr("10.1.0.1")
	routed := simTemplate{simFirst: simNetwork{"net", "", simStorage().subnet, "storage,backup", ""}}
	startRouted := func(h *sim) (*simPod, netip.Addr) {
		h.plugins = map[string]string{"net": "ptp"}
		h.putPool("backup", simStorage().subnet, "10.1.0.100")
		h.markAsRouted("storage", "true")
		p := h.createWeb(routed)
		h.runOn("a", p)
		h.markAsRouted("backup", "true")
		return p, p.addresses()[0]
	}
	playScenarios(t, map[string]simScenario{
		"OnlyAPodThatNamesARouterGetsItsAddress": {script: func(h *sim) {
			h.nameRouter(simNet().subnet, simStatic(0))
			h.putPool("overlapping", simNet().subnet, simStatic(0).String())
			other, named := h.createPod(simNamespace, "other", inNet(false)), h.createStatic("router", simStatic(0))
			h.runOn("a", other)
			h.runOn("a", named)
			h.expect(!other.uses(simStatic(0)) && named.uses(simStatic(0)), "the pod that names the address has it")
			h.api.Remove("spiderippools", "neighbour")
		}},
		"NodeGivesUpALeasedAddressThatBecomesAGateway": {script: func(h *sim) {
			h.putPool("storage", simStorage().subnet, "10.1.0.1-10.1.0.250")
			first := h.createPod(simNamespace, "first", inStorage)
			h.runOn("a", first)
			lessee := first.node.agent.Lessee
			h.expect(len(lessee.Free()) > 0, "the node has spare addresses")
			spare := slices.MinFunc(lessee.Free(), netip.Addr.Compare)
			h.nameRouter(simStorage().subnet, spare)
			for name := range strings.FieldsSeq("b c d e f g h i") {
				p := h.createPod(simNamespace, name, inStorage)
				h.runOn("a", p)
				h.expect(!p.uses(spare), "no pod gets the gateway")
			}
			h.finishCoolDowns()
			h.expect(!slices.Contains(lessee.Free(), spare), "the node has yielded the gateway")
		}},
		"StatusAndAgentAgreeThatOnlyTheRouterIsLeft": {script: func(h *sim) {
			h.putPool("storage", simStorage().subnet, "10.1.0.1-10.1.0.2")
			h.nameRouter(simStorage().subnet, router)
			h.expect(*h.pool("storage").Status.FreeIPCount == 1, "the router is not free")
			first, second := h.createPod(simNamespace, "first", inStorage), h.createPod(simNamespace, "second", inStorage)
			h.runOn("a", first)
			h.runOnIfPossible("b", second)
			h.round()
			status := h.pool("storage").Status
			h.expect(!first.uses(router) && !second.sandbox.whole(second), "the second pod waits")
			h.expect(meta.IsStatusConditionTrue(status.Conditions, v2beta1.ConditionExhausted), "the pool is exhausted")
			h.expect(strings.Contains(simJSON(status.Conditions), "10.1.0.1 (the gateway of pool neighbour"), "the status names the router")
			h.api.Remove("spiderippools", "neighbour")
			h.round()
			h.runOnIfPossible("b", second)
			h.expect(second.uses(router), "the address is handed out once it is no gateway")
		}},
		"PodKeepsAnAddressThatBecomesAGateway": {script: func(h *sim) {
			p, _, six := h.startDualStack(inNet(false))
			h.nameRouter("fd00::/64", six)
			told := h.recordEventsOn("b")
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(six), "the next pod has the address")
			h.expect(told("AddressReserved", "it is the gateway of pool neighbour"), "an event says whose address that is")
			h.api.Remove("spiderippools", "neighbour")
		}},
		"ExportGivesNoPodAGateway": {plays: simFeatures{exports: true}, script: func(h *sim) {
			h.nameRouter(simStorage().subnet, router)
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simStorage(), router)
			h.round()
			p := h.createWeb(inStorage)
			h.giveUpAwaited()
			h.runOn("a", p)
			h.expect(!p.uses(router), "the pod has another address")
		}},
		"RoutedAddressOutlastsAForgottenMark": {script: func(h *sim) {
			p, kept := startRouted(h)
			for _, node := range []string{"a", "b"} {
				h.markAsRouted("storage", "")
				p = h.deletePod(p)
				h.runOnIfPossible(node, p)
				h.expect(!p.sandbox.whole(p), "the pod waits for the mark")
				h.markAsRouted("storage", "true")
				h.runOnIfPossible(node, p)
				h.expect(p.uses(kept), "the pod has its address on node %s", node)
			}
		}},
		"RoutedAddressOutlastsItsPool": {script: func(h *sim) {
			p, kept := startRouted(h)
			h.api.Remove("spiderippools", "storage")
			h.round()
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(kept), "the pod has its address")
		}},
	})
}
