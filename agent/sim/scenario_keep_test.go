package sim

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// expectOnePinAfterAJournalIsLostInTheStart sends the ADD of a pod's only interface, and loses the journal while the pod's
// name has so many pins. Those of its former networks have to go.
func (h *sim) expectOnePinAfterAJournalIsLostInTheStart(p *simPod, pins int) {
	h.lookAfter(p)
	h.drain()
	h.loseJournal(p.node)
	h.expect(h.lostRecords() == 1 && len(h.pinsOf(simNamespace, p.name)) == pins, "the journal is lost before the old addresses")
	h.finishCoolDowns()
	h.expect(len(h.pinsOf(simNamespace, p.name)) == 1, "the old addresses are released")
}

// optOut creates the next pod of a StatefulSet with holdfast.dev/keep-address: "false".
func (h *sim) optOut(s *simSet, ordinal int32) *simPod {
	p := h.member(s, ordinal)
	if h.pods[p.name] != nil || !h.wanted(p.name) {
		return nil
	}
	h.count("pod keeps no addresses")
	p.restored, p.optedOut = true, true
	h.forgetHome(p.name)
	h.forgetRequests(p.name)
	h.create(p)
	return p
}

// removePod ends a pod, and creates no successor.
func (h *sim) removePod(p *simPod) {
	h.leave(p)
	h.kill(p)
	h.sendDels()
	h.gone(p)
}

// loseJournalAfterFirstAdd replaces a pod by one with other networks on the same node, which loses its journal after the
// first ADD. It returns the new pod.
func (h *sim) loseJournalAfterFirstAdd(p *simPod, networks simTemplate) *simPod {
	n := p.node
	p.set.template = networks
	p = h.deletePod(p)
	h.bind(p, n)
	h.agents()
	h.lookAfter(p)
	h.drain()
	h.loseJournal(n)
	return p
}

// The journal is lost after the first ADD of a pod whose networks are on other interfaces than its predecessor's.
func TestScenarioOfAssumedInterfaces(t *testing.T) {
	changes := func(before, after simTemplate) simScenario {
		return simScenario{plays: simFeatures{racks: true}, script: func(h *sim) {
			p := h.createWeb(before)
			h.runOn("a", p)
			had := p.sandbox.addrs
			p = h.loseJournalAfterFirstAdd(p, after)
			h.expect(h.lostRecords() == 1 && len(p.sandbox.addrs) == 1, "the journal is lost between two ADDs")
			sandbox := p.sandbox
			h.round()
			h.serve()
			h.expect(p.sandbox == sandbox && sandbox.whole(p), "the pod starts in that sandbox")
			for was, network := range before {
				follows := func(ifname string) bool {
					return after[ifname] == network && slices.Equal(p.sandbox.addrs[ifname], had[was])
				}
				h.expect(slices.ContainsFunc(p.interfaces, follows), "the address of %s follows its network", was)
			}
		}}
	}
	playScenarios(t, map[string]simScenario{
		"AddressLeavesEth0ForALaterInterface": changes(simTemplate{simFirst: simStorage()}, simTemplate{"net1": simNet(), "net2": simStorage()}),
		"TwoInterfacesExchangeTheirNetworks": changes(
			simTemplate{"net1": simStorage(), "net2": simNet()}, simTemplate{"data": simRacks(), "net1": simNet(), "net2": simStorage()}),
		"AddressInTheSandboxStaysOnItsInterface": changes(simTemplate{simFirst: simNet()}, simTemplate{simFirst: simNet(), "net1": simNet()}),
	})
}

// A pod has finished, and neither a journal nor a block has its address any more.
func TestScenarioOfFinishedPodWithALostAddress(t *testing.T) {
	with := func(status func(*corev1.Pod)) simScenario {
		return simScenario{script: func(h *sim) {
			p := h.startUnnoticed(h.createWeb(inNet(false)), "a")
			addr := p.addresses()[0]
			h.finishPod(p)
			h.update(p, status)
			h.sendDels()
			h.loseJournal(p.node)
			h.api.Remove("ipblocks", lease.Name(lease.BlockOf(addr)))
			h.waiveHomes(homeLostWithItsBlock, ofIdentity(p.name))
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.Has(addr) && len(p.node.disk.Entries()) == 0, "the endpoint has the address, and the journal is lost")
			h.round()
			e, _ = h.storedEndpoint(simNamespace, p.name)
			h.expect(!e.Has(addr), "the endpoint lacks the address")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"EndpointDropsItDespiteTheStatus": with(func(*corev1.Pod) {}),
		"EndpointDropsItWithoutAPodIP":    with(func(pod *corev1.Pod) { pod.Status.PodIP, pod.Status.PodIPs = "", nil }),
	})
}

func TestKeeping(t *testing.T) {
	addr, inStorage := netip.MustParseAddr("10.1.0.1"), simTemplate{simFirst: simStorage()}
	request := func(retention string, replicas int32, then func(*sim, *simSet), stays bool) simScenario {
		return simScenario{plays: simFeatures{exports: true}, script: func(h *sim) {
			web := h.sets[0]
			h.deleteSet(web)
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simStorage(), addr)
			h.round()
			web.retention = retention
			h.scale(web, 0, replicas)
			h.round()
			h.expect(h.pinAt(addr).Identity.Pod == "web-0", "the address is awaited")
			h.stopController(h.controllers[0])
			h.pause(simControllerDelay)
			then(h, web)
			h.startController(h.controllers[0])
			h.finishCoolDowns()
			_, exists := h.storedEndpoint(simNamespace, "web-0")
			h.expect(exists == stays && (h.pinAt(addr).Identity.Pod == "web-0") == stays, "endpoint and pin stay: %t", stays)
			told := slices.ContainsFunc(memapi.All[*corev1.Event](h.api, "events"), func(e *corev1.Event) bool { return e.Reason == "AddressNotRestored" })
			h.expect(told != stays, "only the end of the request has an event")
			h.giveUpAwaited()
		}}
	}
	// movesToNet2 loses the journal after the ADD of eth0, and before the one for the network that has moved.
	movesToNet2 := func(from string) simScenario {
		return simScenario{script: func(h *sim) {
			p := h.createWeb(simTemplate{from: simStorage()})
			h.runOn("a", p)
			p = h.loseJournalAfterFirstAdd(p, simTemplate{simFirst: simNet(), "net2": simStorage()})
			h.expect(h.lostRecords() == 1 && len(h.pinsOf(simNamespace, p.name)) == 2 && !p.uses(addr), "the journal is lost between two ADDs")
			h.settle()
			h.serve()
			h.expect(p.sandbox.whole(p), "the pod starts")
			h.expect(p.uses(addr), "the address follows its network")
		}}
	}
	scaleDown := func(h *sim, s *simSet) { h.scale(s, 0, 0) }
	playScenarios(t, map[string]simScenario{
		"ParkedAddressMovesAfterALostJournal":             movesToNet2(simFirst),
		"AddressOfAFormerInterfaceMovesAfterALostJournal": movesToNet2("net1"),
		"RequestEndsWithItsStatefulSet":                   request("", 0, (*sim).deleteSet, false),
		"RequestEndsWithAScaleDown":                       request("", 1, scaleDown, false),
		"RequestWaitsForAScaleUp":                         request("", 0, scaleDown, true),
		"RequestOutlivesAStatefulSetThatRetainsIt":        request("{whenDeleted: Retain}", 1, (*sim).deleteSet, true),
		"OrphanKeepsAnAddressThatWasRetainedBeforeAnUnseenScaleUp": {script: func(h *sim) {
			web := h.sets[0]
			web.retention = "{whenScaled: Retain}"
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			h.scale(web, 0, 0)
			h.removePod(p)
			h.round()
			h.stopController(h.controllers[0])
			h.pause(simControllerDelay)
			h.pause(2 * identity.OrphanRetentionPeriod)
			p = h.createWeb(inStorage)
			h.runOn("a", p)
			h.orphanPods(web)
			h.round()
			h.removePod(p)
			h.startController(h.controllers[0])
			h.finishCoolDowns()
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 1, "the address is kept")
			h.expireOrphans()
			h.finishCoolDowns()
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released after a week")
		}},
		"PodThatIsOrphanedBeforeItStartsGetsItsAddress": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			had := p.addresses()[0]
			p = h.deletePod(p)
			h.orphanPods(p.set)
			h.runOn("b", p)
			h.expect(p.uses(had), "the pod has its address")
		}},
		"AdoptedPodsAddressIsReplacedWhenItsNetworkIsRewired": {plays: simFeatures{networks: true}, script: func(h *sim) {
			web := h.sets[0]
			web.template = inStorage
			p := h.member(web, 0)
			p.restored = true
			h.create(p)
			h.runOn("a", p)
			h.expect(h.recordOf(p, addr).Pool == "storage" && h.recordOf(p, addr).Network == "", "the endpoint of a pod without an owner has no network")
			h.scale(web, 0, 1)
			h.adopt(p, web)
			h.round()
			h.expect(h.recordOf(p, addr).Network == "storage" && h.recordOf(p, addr).Link == simStorage().link, "the kept address records its network and link")
			web.template = simTemplate{simFirst: simRewired()}
			p = h.deletePod(p)
			h.runOn("a", p)
			h.expect(!p.uses(addr), "the next pod has an address of the new subnet")
		}},
		"SandboxThatNoRecordShowsKeepsItsAddressAfterALostJournal": {script: func(h *sim) {
			h.putPool("storage", simStorage().subnet, addr.String())
			a := h.nodeNamed("a")
			h.runOn("a", h.createPod(simNamespace, "first", inStorage))
			h.deleteByForce()
			h.loseJournal(a)
			h.expect(h.outlived(a) && h.lostRecords() == 1, "the sandbox has outlived pod and journal")
			h.settle()
			h.expect(len(a.disk.Entries()) == 1, "the address is still in quarantine")
			h.vanishAt(a)
			h.finishCoolDowns()
			h.runOn("a", h.createPod(simNamespace, "second", inStorage))
		}},
		"LostNetworkIsReleasedAlthoughTheJournalWasLostDuringTheStart": {script: func(h *sim) {
			p, a := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()}), h.nodeNamed("a")
			h.runOn("a", p)
			p.set.template = simTemplate{"data": simApps()}
			h.putPool(simApps().pool4, simApps().subnet, "10.6.0.1")
			p = h.deletePod(p)
			h.bind(p, a)
			h.agents()
			h.expectOnePinAfterAJournalIsLostInTheStart(p, 3)
		}},
		"LostNetworkIsReleasedAfterALostJournalWhereNoMultusReports": {script: func(h *sim) {
			p, a := h.createWeb(inStorage), h.nodeNamed("a")
			h.runOn("a", p)
			p.set.template = inNet(false)
			p = h.deletePod(p)
			h.update(p, func(pod *corev1.Pod) { pod.Annotations[selection.PoolAnnotation] = `{"ipv4":["four"]}` })
			h.bind(p, a)
			h.expectOnePinAfterAJournalIsLostInTheStart(p, 2)
		}},
		"AddressThatIsGivenUpBetweenTwoSandboxesIsReleasedWithTheSecond": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			p.set.template = simTemplate{}
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("a"))
			h.lookAfter(p)
			h.kill(p)
			h.report(p)
			h.round()
			h.lookAfter(p)
			h.pause(time.Minute)
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released")
		}},
		"MissingEndpointGetsTheLaterOfTwoRetainedAddressesOfAnInterface": {script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			h.crashController(h.controllers[0]) // It would release the first address.
			p.set.template = inNet(false)
			p = h.deletePod(p)
			h.runOnIfPossible("a", p)
			later, n := p.addresses()[0], p.node
			p = h.deletePod(p)
			h.api.Remove("spiderendpoints", p.endpoint())
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 2, "both addresses are pinned")
			h.crash(n)
			h.round()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(len(e.Addresses) == 1 && e.Has(later), "the endpoint has the later address")
			h.startController(h.controllers[0])
			h.runOn("b", p)
			h.expect(p.uses(later), "the next pod has that address")
			h.settle()
		}},
		"NewInterfaceCreatesAMissingEndpointWithTheRetainedAddressOfAnother": {script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage()})
			h.runOn("a", p)
			p.set.template = simTemplate{simFirst: simNet(), "net1": simStorage()}
			p = h.deletePod(p)
			h.crashController(h.controllers[0])
			h.api.Remove("spiderendpoints", p.endpoint())
			h.update(p, func(pod *corev1.Pod) { pod.Annotations = p.networks.annotations("") })
			h.bind(p, h.nodeNamed("a"))
			for range p.interfaces {
				h.lookAfter(p)
				h.drain()
			}
			h.startController(h.controllers[0])
			h.pause(time.Minute)
			h.expect(p.sandbox.whole(p) && len(h.pinsOf(simNamespace, p.name)) == 2, "both addresses of the pod stay pinned")
		}},
		"AbsentPodKeepsItsAddressWithoutEndpointAndJournal": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			had := p.addresses()[0]
			h.removePod(p)
			h.stopController(h.controllers[0])
			h.pause(simControllerDelay)
			h.api.Remove("spiderendpoints", p.endpoint())
			h.loseJournal(p.node)
			h.startController(h.controllers[0])
			h.finishCoolDowns()
			p = h.createWeb(inStorage)
			h.runOn("b", p)
			h.expect(p.uses(had), "the pod has its address")
		}},
		"PodThatAStatefulSetCouldAdoptGetsTheAddressOfItsName": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			had := p.addresses()[0]
			p = h.deletePod(p)
			h.orphanPods(p.set)
			h.update(p, func(pod *corev1.Pod) { pod.Labels = map[string]string{"app": "web"} })
			h.runOn("b", p)
			h.expect(p.uses(had), "the pod has its address")
		}},
		"PodThatLosesItsOwnerBetweenTwoAddsKeepsBothAddresses": {plays: simFeatures{names: true},
			before: func(h *sim) { h.sets[0].operator = true },
			script: func(h *sim) {
				p := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()})
				h.bind(p, h.nodeNamed("a"))
				h.lookAfter(p)
				h.drain()
				h.expect(len(h.pinsOf(simNamespace, p.name)) == 1, "only the first interface has an address")
				p.orphan = true
				h.update(p, func(pod *corev1.Pod) { pod.OwnerReferences = nil })
				h.agents()
				h.serve()
				h.round()
				h.expect(len(h.pinsOf(simNamespace, p.name)) == 2, "both addresses are pinned")
				h.expect(len(h.published()) == 3, "the Services of both interfaces and of the pool publish the pod")
				h.adoptOrphan(p)
			}},
		"EndpointLosesAnAddressWhosePinWentWithItsBlock": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			h.removePod(p)
			h.loseJournal(p.node)
			h.api.Remove("ipblocks", lease.Name(lease.BlockOf(addr)))
			h.waiveHomes(homeLostWithItsBlock, ofIdentity(p.name))
			h.pause(6 * time.Minute)
			h.expect(len(h.storedEndpoints()) == 0, "the endpoint is gone")
		}},
		"PodKeepsAnAddressThatASurveyPinnedAfterItsBlockWasDeleted": {script: func(h *sim) {
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			had := p.addresses()[0]
			h.crash(p.node)
			h.api.Remove("ipblocks", lease.Name(lease.BlockOf(had)))
			h.api.Remove("spiderendpoints", p.endpoint())
			h.putPool("storage", simStorage().subnet, had.String())
			h.pause(simControllerDelay)
			h.expect(h.pinAt(had).Holder().Kind == lease.HolderPod, "the survey has pinned the address to the single pod")
			h.round()
			h.expect(h.pinAt(had).Holder().Kind == lease.HolderPodName, "the address is pinned to the pod's name again")
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(had), "the next pod has the address")
		}},
		"PodThatOptsOutStartsInAFullPool": {script: func(h *sim) {
			h.putPool("storage", simStorage().subnet, addr.String())
			p := h.createWeb(inStorage)
			h.runOn("a", p)
			h.removePod(p)
			h.runOn("b", h.optOut(p.set, 0))
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "nothing is kept for the name")
		}},
	})
}
