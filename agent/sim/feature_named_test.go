package sim

import (
	"maps"
	"net/netip"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Workloads name addresses for pods that they do not have: the StatefulSet db in its template, and a Deployment without
// replicas. Once such an address is free, no other pod may get it.

// simNamer is the name of that Deployment.
const simNamer = "fixed"

// changeNamer lets the Deployment name another address, or deletes it.
func (h *sim) changeNamer() {
	if h.random.IntN(3) == 0 {
		h.deleteNamers()
		return
	}
	h.putNamer(simShop, simStatic(h.random.IntN(7)))
}

func (h *sim) putNamer(namespace string, addr netip.Addr) {
	h.logf("Deployment %s/%s names %s", namespace, simNamer, addr)
	h.count("address named")
	d := &appsv1.Deployment{Namespace: namespace, Name: simNamer, Spec: appsv1.DeploymentSpec{Replicas: new(int32(0))}}
	d.Spec.Template.Annotations = map[string]string{selection.AddressesAnnotation: addr.String()}
	h.apply("deployments", d)
}

func (h *sim) deleteNamers() {
	for _, namespace := range simNamespaces() {
		h.api.Remove("deployments", namespace+"/"+simNamer)
	}
}

// namers returns the workloads that name each address, by their objects and those of an operator's pods.
func (h *sim) namers() (certain, possible map[netip.Addr][]lease.Workload) {
	certain, possible = map[netip.Addr][]lease.Workload{}, map[netip.Addr][]lease.Workload{}
	add := func(to map[netip.Addr][]lease.Workload, w lease.Workload, annotations map[string]string) {
		addrs, _ := selection.ParseAddressesAnnotation(annotations)
		for _, addr := range addrs {
			to[addr] = append(to[addr], w)
		}
	}
	for _, d := range memapi.All[*appsv1.Deployment](h.api, "deployments") {
		add(certain, lease.Workload{Kind: "Deployment", Namespace: d.Namespace, Name: d.Name}, d.Spec.Template.Annotations)
	}
	for _, s := range memapi.All[*appsv1.StatefulSet](h.api, "statefulsets") {
		add(certain, lease.Workload{Kind: "StatefulSet", Namespace: s.Namespace, Name: s.Name}, s.Spec.Template.Annotations)
	}
	for _, e := range h.storedEndpoints() {
		if s, _ := h.setOf(e.Pod); s != nil && s.operator && e.EndsWith.Name == s.name && h.choices(s) != nil {
			key, list := (&simPod{static: h.choices(s)}).choosing()
			add(map[bool]map[netip.Addr][]lease.Workload{true: certain, false: possible}[h.pods[e.Pod] != nil],
				lease.Workload{Kind: simOwner().Kind, Namespace: simNamespace, Name: s.name}, map[string]string{key: list})
		}
	}
	return certain, possible
}

// noteNamed notes the addresses that are a workload's for certain: their blocks say so, and no node leases them. That ends
// when the record does, or when a pin of the workload's namespace takes its place.
func (h *sim) noteNamed(blocks map[netip.Prefix]lease.Block) {
	maps.DeleteFunc(h.named, func(addr netip.Addr, w lease.Workload) bool {
		b := blocks[lease.BlockOf(addr)]
		now, _ := b.NamedBy(addr)
		pin, isPinned := b.PinAt(addr)
		return now != w || h.isRecovering() || isPinned && (pin.Identity.Namespace == w.Namespace || pin.Bearers != "" || h.isFromBefore(addr))
	})
	for _, b := range blocks {
		for _, n := range b.Namings {
			isJournaled := slices.ContainsFunc(h.nodes, func(node *simNode) bool { return node.hasJournaled(n.Addr) })
			if b.Vacant().Has(lease.Offset(n.Addr)) && !isJournaled && !h.isRecovering() {
				h.named[n.Addr] = n.Workload
			}
		}
	}
}

// checkNamed fails if a pod gets an address that is kept for another workload.
func (h *sim) checkNamed(p *simPod, addr netip.Addr) {
	w, ok := h.named[addr]
	if choice, _ := p.choice(); ok && p.set != nil && p.set.name == w.Name && choice == addr {
		h.count("named address given to its workload")
		delete(h.named, addr)
	} else if ok && h.isStillNamed(addr, w) {
		h.failOrCount("%s got %s, which %s names", p.name, addr, w)
	}
}

// isStillNamed reports whether the record or the workload names an address. Both may have ended since the last step.
func (h *sim) isStillNamed(addr netip.Addr, w lease.Workload) bool {
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	recorded, _ := b.NamedBy(addr)
	certain, _ := h.namers()
	return recorded == w || slices.Contains(certain[addr], w)
}

// checkNamingsAtRest fails unless the blocks keep each named address of a pool for one of its workloads, and no other.
func (h *sim) checkNamingsAtRest() {
	certain, possible := h.namers()
	blocks := h.blocksByPrefix()
	for _, addr := range slices.SortedFunc(maps.Keys(certain), netip.Addr.Compare) {
		b := blocks[lease.BlockOf(addr)]
		if _, ok := b.NamedBy(addr); !ok && h.isInPool(addr) && !isClosed(addr) {
			h.fail("%s is not kept for %s", addr, certain[addr])
		}
	}
	for _, b := range h.storedBlocks() {
		for _, n := range b.Namings {
			if !slices.Contains(slices.Concat(certain[n.Addr], possible[n.Addr]), n.Workload) {
				h.fail("%s is kept for %s, which does not name it", n.Addr, n.Workload)
			}
		}
	}
}

// isNamedByOther reports whether an address is kept for a workload whose pod p is not, or which p does not ask for.
func (h *sim) isNamedByOther(p *simPod, n lease.Naming) bool {
	return p.set == nil || p.set.name != n.Workload.Name || !h.isStaticAddressOf(p, n.Addr)
}

func TestScenarioOfNamedAddresses(t *testing.T) {
	namesTwo := func(h *sim) *simSet {
		web := h.sets[0]
		web.names = []netip.Addr{simStatic(0), simStatic(1)}
		h.scale(web, 0, 1)
		h.round()
		return web
	}
	strangers := func(h *sim, node string, names ...string) (got []netip.Addr) {
		for _, name := range names {
			p := h.createPod(simShop, name, inNet(false))
			h.runOnIfPossible(node, p)
			got = append(got, p.addresses()...)
		}
		return got
	}
	playScenarios(t, map[string]simScenario{
		"AddressOfALaterOrdinalIsKeptInAFullPool": {before: withoutOverlappingPool, script: func(h *sim) {
			web := namesTwo(h)
			got := strangers(h, "a", "s1", "s2", "s3", "s4", "s5", "s6")
			h.expect(len(got) == 5 && !slices.ContainsFunc(got, func(a netip.Addr) bool { return slices.Contains(web.names, a) }), "strangers get the five others: %v", got)
			for _, replicas := range []int32{2, 0, 2} {
				h.scale(web, 0, replicas)
				h.scalePods(web)
				h.expect(replicas == 0 || h.pods["web-1"].uses(simStatic(1)), "web-1 has its address")
				h.expect(!h.pods["s6"].sandbox.whole(h.pods["s6"]), "the last stranger waits")
			}
			web.names = nil
			h.scale(web, 0, 0)
			h.scalePods(web)
			h.expect(h.pods["s6"].sandbox.whole(h.pods["s6"]), "the last stranger starts when nothing names the addresses")
		}},
		"SecondWorkloadIsToldAndInherits": {script: func(h *sim) {
			web := namesTwo(h)
			h.putNamer(simShop, simStatic(1))
			rival := h.createStatic("rival", simStatic(1))
			h.runOnIfPossible("b", rival)
			h.round()
			h.expect(!rival.uses(simStatic(1)) && !h.pinAt(simStatic(1)).Addr.IsValid(), "a pod that asks neither gets the address nor a place in line")
			h.expect(h.hasEvent(simNamer, "AddressNotKept", "StatefulSet default/web names it too"), "the Deployment hears of the first workload")
			h.removePod(rival)
			h.deleteSet(web)
			h.round()
			h.expect(h.named[simStatic(1)].Name == simNamer, "the address is kept for the Deployment")
		}},
		"PodThatHasTheAddressKeepsItUntilItEnds": {script: func(h *sim) {
			stranger := h.createStatic("stranger", simStatic(0))
			h.runOn("a", stranger)
			web := namesTwo(h)
			h.control()
			h.runOnIfPossible("b", h.pods["web-0"])
			h.expect(stranger.uses(simStatic(0)) && !h.pods["web-0"].uses(simStatic(0)), "the workload's pod waits")
			h.removePod(stranger)
			h.scalePods(web)
			h.expect(h.pods["web-0"].uses(simStatic(0)), "it gets the address afterwards")
		}},
		"ExportOfAnotherNamespaceIsRefused": {script: func(h *sim) {
			namesTwo(h)
			h.export(simShop, "cache-0", "StatefulSet", simFirst, simNet(), simStatic(1))
			h.round()
			h.expect(h.hasEvent("cache-0", "AddressNotRestored", "StatefulSet default/web"), "the endpoint hears of the workload")
			h.api.Remove("spiderendpoints", simShop+"/cache-0")
		}},
		"ExportIsKeptOnlyForTheWorkloadsOwnPod": {script: func(h *sim) {
			namesTwo(h)
			h.export(simNamespace, "db-0", "StatefulSet", simFirst, simNet(), simStatic(1))
			h.round()
			h.expect(h.hasEvent("db-0", "AddressNotRestored", "StatefulSet default/web"), "another StatefulSet's endpoint hears of the workload")
			h.api.Remove("spiderendpoints", simNamespace+"/db-0")
			h.export(simNamespace, "web-1", "StatefulSet", simFirst, simNet(), simStatic(1))
			h.round()
			h.expect(h.pinAt(simStatic(1)).Identity.Pod == "web-1", "the address is pinned to the workload's own pod")
			h.giveUpAwaited()
		}},
		"ClosedPoolKeepsNothing": {script: func(h *sim) {
			pool := h.pool("storage").DeepCopy()
			pool.Spec.NamespaceName = []string{simNamespace}
			h.apply("spiderippools", pool)
			addr := h.addressesOf([]string{"storage"}, h.nodes[0])[0]
			h.putNamer(simShop, addr)
			h.round()
			h.expect(len(h.named) == 0 && h.hasEvent(simNamer, "AddressNotKept", "closed to this namespace"), "the Deployment hears of the closed pool")
			h.deleteNamers()
		}},
	})
}

func withoutOverlappingPool(h *sim) { h.putPool("overlapping", simNet().subnet, "10.0.0.12") }

// scalePods ends the pods that a StatefulSet does not want, and starts all pods that can.
func (h *sim) scalePods(s *simSet) {
	for _, name := range h.names() {
		if p := h.pods[name]; p.set == s && !h.wanted(name) {
			h.removePod(p)
		}
	}
	h.round()
	h.finishCoolDowns()
	h.serve()
}
