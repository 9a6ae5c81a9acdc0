package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	backups "github.com/holdfast-ipam/holdfast/internal/feature/backups/onnode"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// These scenarios show which of its candidates an interface gets.
func TestScenarioOfCandidates(t *testing.T) {
	addr, inStorage := netip.MustParseAddr, simTemplate{simFirst: simStorage()}
	wanted := addr("10.1.0.6")
	export := func(h *sim) { h.export(simNamespace, "web-0", "StatefulSet", simFirst, simStorage(), wanted) }
	restoreWithoutStatus := func(h *sim) *simPod {
		p := h.createWeb(inStorage)
		h.update(p, func(pod *corev1.Pod) {
			pod.OwnerReferences, pod.CreationTimestamp = nil, metav1.Now()
			pod.Labels = map[string]string{"velero.io/restore-name": "restore", appsv1.StatefulSetPodNameLabel: p.name}
		})
		h.bind(p, h.nodeNamed("a"))
		h.agents()
		for range 2 {
			h.lookAfter(p)
			h.drain()
		}
		h.expect(!p.sandbox.whole(p), "the pod waits for its endpoint")
		return p
	}
	restoreWhileHolderIsDown := func(h *sim) (p *simPod, earlier netip.Addr) {
		other := h.createPod(simNamespace, "other", inStorage)
		h.runOn("a", other)
		p, earlier = h.createWeb(inStorage), other.addresses()[0]
		h.removePod(other)
		h.crash(other.node)
		h.collectOwned()
		h.markAsRestored(p, earlier)
		h.bind(p, h.nodeNamed("b"))
		h.allOf(p.node)
		h.lookAfter(p)
		h.drain()
		h.expect(!p.sandbox.whole(p), "the pod waits")
		return p, earlier
	}
	playScenarios(t, map[string]simScenario{
		"PodThatTheWebhookMissesKeepsItsRequiredAddress": {plays: simFeatures{racks: true}, script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage(), "net1": simRacks()})
			h.runOn("a", p)
			had := p.sandbox.addrs["net1"][0]
			h.crashController(h.controllers[0])
			for range 2 { // The first pod leaves an endpoint that names the wrong node.
				p = h.deletePod(p)
				h.bind(p, h.nodeNamed("b"))
				for range p.interfaces {
					h.agents()
					h.lookAfter(p)
					h.drain()
				}
				h.expect(p.leaving, "the pod is told to leave")
			}
			h.startController(h.controllers[0])
			p = h.deletePod(p)
			h.runOn("a", p)
			h.expect(p.uses(had), "the next pod has the address")
		}},
		"PodThatNeverStartsBringsNoAddressIntoAnotherRack": {plays: simFeatures{racks: true}, script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage(), "net1": simRacks()})
			h.runOn("a", p)
			h.forgetHome(p.name)
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("b"))
			h.lookAfter(p)
			h.drain()
			h.agents()
			p = h.deletePod(p)
			h.update(p, func(pod *corev1.Pod) { delete(pod.Annotations, selection.NodeAffinityAnnotation) })
			h.runOn("b", p)
			h.expect(rackOf(p.sandbox.addrs["net1"][0]) == "rack-b", "the pod has an address of its rack")
		}},
		"PodThatNeverStartedDoesNotListTheAddressThatItWaitsFor": {script: func(h *sim) {
			first := &simPod{name: "first", v4: true, interfaces: []string{simFirst, "net1"}, networks: inNet(true), static: []netip.Addr{simStatic(3)}}
			second := &simPod{name: "second", v4: true, interfaces: []string{simFirst}, networks: inNet(false), static: first.static}
			h.create(first)
			h.create(second)
			h.bind(first, h.nodeNamed("a"))
			h.lookAfter(first)
			h.drain()
			h.agents()
			h.loseAddressesUnrecorded(first)
			h.bind(second, h.nodeNamed("b"))
			for _, p := range []*simPod{second, first} {
				h.lookAfter(p)
				h.drain()
			}
			h.expect(second.uses(simStatic(3)), "the second pod has the address")
		}},
		"PodThatNeverStartedDoesNotListALostAddressThatASurveyHasPinned": {script: func(h *sim) {
			p := h.createPod(simNamespace, "waiting", inNet(true))
			h.bind(p, h.nodeNamed("a"))
			lost := simStatic(3)
			h.api.Put("spiderendpoints", &v2beta1.SpiderEndpoint{
				Namespace: simNamespace, Name: p.name,
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: p.name, UID: types.UID(p.uid)}},
				Status: v2beta1.EndpointStatus{OwnerControllerType: "Pod", OwnerControllerName: p.name, Current: v2beta1.EndpointPod{
					UID: p.uid, Node: "a", IPs: []v2beta1.EndpointInterface{{Interface: simFirst, IPv4: lost.String() + "/16", IPv4Pool: "four"}},
				}},
			})
			pool := h.pool("four").DeepCopy()
			pool.Generation++
			h.apply("spiderippools", pool)
			h.pause(time.Minute)
			h.drain()
			h.expect(h.pinAt(lost).Holder().Key() == p.key(), "the survey has pinned the address")
			h.listEndpoints(p.node)
			h.drain()
			h.agents()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(!e.Has(lost), "the endpoint lacks the address")
		}},
		"EndpointThatIsDeletedBetweenTwoInterfacesComesBackWithBoth": {plays: simFeatures{exports: true}, before: export, script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage(), "net1": simNet()})
			h.bind(p, h.nodeNamed("a"))
			for range p.interfaces {
				h.lookAfter(p)
				h.drain()
				h.giveUpAwaited()
			}
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.Has(wanted), "the endpoint has the first address")
		}},
		"RefusedRequestDoesNotBecomeARecordWithTheFirstADD": {script: func(h *sim) {
			other := h.createPod(simNamespace, "other", inStorage)
			h.runOn("a", other)
			taken := other.addresses()[0]
			h.export(simNamespace, "web-0", "StatefulSet", "net1", simStorage(), taken)
			p := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()})
			h.bind(p, h.nodeNamed("b"))
			h.lookAfter(p)
			h.drain()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.PodUID == p.uid && !e.Has(taken), "the pod's endpoint lacks the refused address")
		}},
		"RequestOutsideAllPoolsIsNotPinnedWhenAClosedPoolGetsItsAddress": {script: func(h *sim) {
			outside := netip.MustParseAddr("10.1.0.200")
			h.export(simNamespace, "web-0", "StatefulSet", "net1", simStorage(), outside)
			h.bind(h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()}), h.nodeNamed("b"))
			h.lookAfter(h.pods["web-0"])
			h.drain()
			h.api.Put("spiderippools", &v2beta1.SpiderIPPool{
				Name: "closed",
				Spec: v2beta1.IPPoolSpec{Subnet: simStorage().subnet, IPs: []string{outside.String()}, NamespaceName: []string{simShop}},
			})
			h.round()
			h.expect(meta.IsStatusConditionTrue(h.pool("closed").Status.Conditions, v2beta1.ConditionSurveyed), "the pool is surveyed")
			h.expect(h.pinAt(outside) == lease.Pin{}, "the address has no pin")
		}},
		"RequestThatHasNoPinYetIsFulfilledForTheSecondInterface": {script: func(h *sim) {
			for _, c := range h.controllers {
				h.stopController(c)
			}
			h.export(simNamespace, "web-0", "StatefulSet", "net1", simStorage(), wanted)
			p := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()})
			h.runOn("a", p)
			h.expect(p.uses(wanted), "the pod has the requested address")
			h.startController(h.controllers[0])
		}},
		"ExportGivesNoPodTheAddressOfANode": {plays: simFeatures{exports: true}, before: export, script: func(h *sim) {
			h.keepOut(h.nodeNamed("b"), wanted)
			h.expect(h.pinAt(wanted).Holder().Kind == lease.HolderNode, "the node has its address")
			h.runOn("a", h.createWeb(inStorage))
			h.keepOut(h.nodeNamed("b"), netip.Addr{})
		}},
		"ExportGivesNoPodAnAddressThatItsNetworkExcludes": {plays: simFeatures{exports: true}, before: export, script: func(h *sim) {
			h.exclude(wanted)
			h.runOn("a", h.createWeb(inStorage))
		}},
		"ExportGivesNoPodAnAddressThatIsReservedLater": {plays: simFeatures{exports: true}, before: export, script: func(h *sim) {
			h.applyManifest("spiderreservedips", `{metadata: {name: router}, spec: {ips: [%s]}}`, wanted)
			for _, n := range h.nodes {
				n.agent.reserved.store.set("router", memapi.Get[*v2beta1.SpiderReservedIP](h.api, "spiderreservedips", "router"))
			}
			h.forgetRequests("web-0")
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			h.expect(!p.uses(wanted), "the pod has another address")
			h.api.Remove("spiderreservedips", "router")
		}},
		"RestoredPodWaitsWhileTheAgentThatHoldsItsAddressRestarts": {script: func(h *sim) {
			p, earlier := restoreWhileHolderIsDown(h)
			h.runOn("b", p)
			h.expect(p.uses(earlier), "the pod has its earlier address")
		}},
		"RestoredPodDoesNotWaitForANodeThatStaysDown": {script: func(h *sim) {
			p, earlier := restoreWhileHolderIsDown(h)
			h.pause(backups.MaxYieldWait)
			h.beatAll()
			h.lookAfter(p)
			h.drain()
			h.expect(p.sandbox.whole(p) && !p.uses(earlier), "the pod has another address")
		}},
		"RefusedExportHasNoLaterEffect": {plays: simFeatures{exports: true}, script: func(h *sim) {
			p := h.createPod(simNamespace, "one", inStorage)
			h.runOn("a", p)
			taken := p.sandbox.addrs[simFirst][0]
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simStorage(), taken)
			h.round()
			h.deletePod(p)
			h.crashController(h.controllers[0])
			h.startController(h.controllers[0])
			h.finishCoolDowns()
			h.round()
			h.expect(h.pinAt(taken) == lease.Pin{}, "the address is free")
			h.giveUpAwaited()
		}},
		"RestoredPodWaitsForItsEndpointUntilItIsAdopted": {plays: simFeatures{exports: true}, script: func(h *sim) {
			p := restoreWithoutStatus(h)
			h.applyManifest("spiderendpoints", `{metadata: {namespace: %s, name: web-0}, spec: {backup: {ips: [{interface: eth0, ipv4: %s/24, ipv4Pool: storage}]}}}`, simNamespace, wanted)
			h.adoptOrphan(p)
			h.serve()
			h.expect(p.uses(wanted), "the pod has its earlier address")
		}},
		"RestoredPodWithoutAnEndpointStartsOnceItIsAdopted": {script: func(h *sim) {
			p := restoreWithoutStatus(h)
			h.adoptOrphan(p)
			h.agents()
			h.lookAfter(p)
			h.drain()
			h.expect(p.sandbox.whole(p), "the pod starts")
		}},
		"AddressInTheNetworkAppliesAtTheNextRestart": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			for i, node := range []string{"a", "a", "b"} {
				static := addr(fmt.Sprint("10.1.0.", 2+i))
				h.ranges = ipamkeys.Ranges{{Key: `"addresses"`, First: static, Last: static}}
				h.forgetHome(p.name)
				p = h.deletePod(p)
				h.runOn(node, p)
				h.expect(p.uses(static), "the pod has %s", static)
			}
		}},
		"NodeThatHasNotHeardOfATakeOverGoesByTheEndpoint": {script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage(), "data": simNet()})
			h.runOn("a", p)
			kept := p.sandbox.addrs["data"][0]
			moveUnheard := func(node string, networks simTemplate) {
				p.set.template = networks
				p = h.deletePod(p)
				h.bind(p, h.nodeNamed(node))
				h.serve()
				h.allOf(p.node)
			}
			moveUnheard("b", simTemplate{simFirst: simStorage(), "net1": simNet()})
			moveUnheard("a", inNet(true))
			h.expect(p.sandbox.addrs["net1"][0] == kept, "%s stays on the interface that had it last", kept)
		}},
		"ParkedAddressesOfTwoNetworksStayApart": {script: func(h *sim) {
			h.putPool(simApps().pool4, simApps().subnet, "10.6.0.1-10.6.0.2")
			h.scale(h.createWeb(simTemplate{simFirst: simApps()}).set, 0, 2)
			h.runOn("c", h.pods["web-0"])
			h.control()
			p := h.pods["web-1"] // It asks for both IP versions.
			h.runOn("a", p)
			kept := p.addresses()[0]
			p.set.template = simTemplate{simFirst: simNet(), "net1": simApps()}
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("a"))
			h.lookAfter(p)
			h.drain()
			both := p.sandbox.addrs[simFirst]
			h.expect(len(both) == 2, "the first interface has both IP versions")
			p.set.template = simTemplate{simFirst: simStorage(), "net1": simApps()}
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("b"))
			h.lookAfter(p)
			h.drain()
			h.expect(h.recordOf(p, both[1]).Network == simNet().name, "the parked IPv6 address keeps its network")
			h.serve()
			h.expect(len(p.addresses()) == 2 && p.uses(kept), "the second interface has only the address of its network")
		}},
		"RenumberingGivesNoInterfaceTheOldAddressOfAnother": {script: func(h *sim) {
			h.putPool("next", simNet().subnet, "10.0.1.1-10.0.1.4")
			p := h.createWeb(simTemplate{"net1": simNet(), "net2": simNet()})
			h.runOn("a", p)
			h.renumberAll(p, "next")
			h.runOn("b", h.deletePod(p))
		}},
		"RenumberedInterfaceTakesNoAddressOfALostOne": {script: func(h *sim) {
			p, _ := h.renumberAndDropSecondInterface()
			h.runOn("b", p)
			h.expect(p.uses(addr("10.0.1.1")), "net1 gets a new address of the requested pool")
		}},
		"InterfaceThatCannotBeRenumberedTakesNoAddressOfALostOne": {script: func(h *sim) {
			p, had := h.renumberAndDropSecondInterface()
			full := h.pool("next").DeepCopy()
			full.Spec.ExcludeIPs = full.Spec.IPs
			h.api.Put("spiderippools", full)
			h.runOn("b", p)
			h.expect(p.uses(had), "net1 keeps its own address")
		}},
		"RequestToRenumberGivesAMigratingGuestNoAddressOfALostInterface": {plays: simFeatures{machines: true}, script: func(h *sim) {
			h.migrateWithRequestToRenumber(simTemplate{"net1": simNet()})
		}},
		"RequestToRenumberFollowsAnInterfaceThatKubeVirtRenames": {plays: simFeatures{machines: true}, script: func(h *sim) {
			h.migrateWithRequestToRenumber(withHashedNames(simTemplate{"net1": simNet()}))
		}},
		"RenumberingFollowsItsNetworkToAnotherInterface": {script: func(h *sim) {
			h.putPool("next", simNet().subnet, "10.0.1.1")
			p := h.createWeb(simTemplate{"net1": simNet(), "net2": simStorage()})
			h.runOn("a", p)
			had := p.sandbox.addrs["net2"][0]
			h.renumberInterface(p, "net1", "next")
			p.set.template = simTemplate{"net1": simStorage(), "net2": simNet()}
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(had) && p.uses(addr("10.0.1.1")), "only the requested address changes")
		}},
		"RenumberedInterfaceGetsItsStaticAddressFromALostOne": {script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage(), "net2": simStorage()})
			h.runOn("a", p)
			static := p.sandbox.addrs["net2"][0]
			h.renumberInterface(p, "net1", "")
			p.set.template = simTemplate{"net1": simStorage()}
			h.ranges = ipamkeys.Ranges{{Key: `"addresses"`, First: static, Last: static}}
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(static), "net1 has the static address")
		}},
		"InterfaceThatCannotBeRenumberedKeepsItsOwnAddress": {script: func(h *sim) {
			h.putPool("next", simNet().subnet, "10.0.1.1")
			p := h.createWeb(simTemplate{"net1": simNet(), "net2": simNet()})
			h.runOn("a", p)
			had := p.sandbox.addrs["net2"][0]
			h.renumberAll(p, "next")
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(had) && p.uses(addr("10.0.1.1")), "only net1 is renumbered")
		}},
	})
}

// renumberInterface requests another IPv4 address for one interface, and returns the present one.
func (h *sim) renumberInterface(p *simPod, ifname, into string) netip.Addr {
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	i := slices.IndexFunc(e.Addresses, func(a lease.EndpointAddress) bool { return a.Interface == ifname && a.Addr.Is4() })
	h.expect(h.requestRenumbering(&e, e.Addresses[i], into), "the request is stored")
	h.round()
	return e.Addresses[i].Addr
}

// renumberAndDropSecondInterface runs a pod with two interfaces in one network, and renumbers the first into the pool
// "next". It returns the next pod, which has only that interface, and the old address.
func (h *sim) renumberAndDropSecondInterface() (next *simPod, had netip.Addr) {
	h.putPool("next", simNet().subnet, "10.0.1.1")
	p := h.createWeb(simTemplate{"net1": simNet(), "net2": simNet()})
	h.runOn("a", p)
	had = h.renumberInterface(p, "net1", "next")
	p.set.template = simTemplate{"net1": simNet()}
	return h.deletePod(p), had
}

// migrateWithRequestToRenumber runs a virtual machine with two interfaces in one network, and requests another address
// for the first. It expects that the guest keeps the old one in a migration to a pod with the networks next.
func (h *sim) migrateWithRequestToRenumber(next simTemplate) {
	m := h.machine("vm0")
	m.template = simTemplate{"net1": simNet(), "net2": simNet()}
	h.startMachine(m)
	source := h.livePods(m)[0]
	h.runOn("a", source)
	had := h.renumberInterface(source, "net1", "")
	m.template = next
	h.migrate(m)
	target := h.livePods(m)[1]
	h.runOn("b", target)
	h.expect(target.uses(had), "the guest keeps its address")
}
