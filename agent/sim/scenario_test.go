package sim

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Each fault that a seed has found is kept here, because one added request gives that seed another history.
func TestScenario(t *testing.T) {
	addr := netip.MustParseAddr
	playScenarios(t, map[string]simScenario{
		"OnePodIsRestoredRenumberedPlacedAndPublished": {plays: simFeatures{racks: true, names: true}, script: func(h *sim) {
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simRacks(), addr("10.7.0.5"))
			p := h.createWeb(simTemplate{simFirst: simRacks()})
			h.expect(!h.suits(h.nodeNamed("a"), p), "the pod requires the rack of its exported address")
			h.runOn("b", p)
			h.expect(p.uses(addr("10.7.0.5")), "the pod has its exported address")
			h.renumberAll(p, "rack-a")
			p = h.deletePod(p)
			h.expect(h.suits(h.nodeNamed("a"), p), "the pod may go to the rack of its new pool")
			h.runOn("a", p)
			h.expect(len(h.published()) == 1 && rackOf(h.published()[0].addr) == "rack-a", "only the new address is published")
		}},
		"MachineThatAwaitsItsFirstPodIsNotPublished": {plays: simFeatures{names: true}, script: func(h *sim) {
			h.export(simTenant, "fake", identity.KindMachine, "net1", simNet(), addr("10.0.0.15"))
			p := h.createPod(simTenant, "evil", simTemplate{"net1": simNet()})
			p.interfaces, p.withoutMultus = nil, true
			h.update(p, func(pod *corev1.Pod) { asLauncher(pod, "fake", false) })
			h.runOn("a", p)
			h.expect(len(h.published()) == 0, "nothing is published")
		}},
		"AddressThatIsLostWithASandboxIsNotPublished": {plays: simFeatures{names: true}, script: func(h *sim) {
			p := h.createPod(simTenant, "evil", simTemplate{"net1": simStorage()})
			h.runOn("a", p)
			h.expect(len(h.published()) == 1, "the pod is published")
			h.loseNetwork(p, "net1")
		}},
		"LimitOfANamespaceAlsoLimitsItsPools": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.limitSubnet(2)
			for range 8 {
				h.hoardPools()
				h.round()
			}
		}},
		"LimitOfASubnetHidesNoRunningPod": {plays: simFeatures{subnets: true},
			before: func(h *sim) {
				h.limitSubnet(2)
				for _, a := range []string{"10.6.0.8", "10.6.0.9", "10.6.0.10", "10.6.0.13"} {
					h.addStranger("victim", addr(a), true)
				}
			},
			script: func(h *sim) { h.runOn("a", h.deploy(2)...) }},
		"PodOfAnotherIPAMGetsANewSandboxInAFullPool": {
			before: func(h *sim) {
				h.putPool("storage", simStorage().subnet, "10.1.0.1")
				h.runFromBefore(h.createPod(simNamespace, "old", simTemplate{simFirst: simStorage()}), h.nodeNamed("a"), addr("10.1.0.1"))
			},
			script: func(h *sim) {
				p := h.pods["old"]
				h.expect(h.pinAt(addr("10.1.0.1")).Holder().Kind == lease.HolderPod, "the survey has pinned the address")
				h.kill(p)
				h.serve()
				h.expect(p.sandbox.whole(p) && p.uses(addr("10.1.0.1")), "the pod starts with the address")
			}},
		"InterfaceKeepsItsAddressOfAnotherIPAMAfterPodsThatNeverStarted": {
			before: func(h *sim) {
				h.sets[0].template = inNet(true)
				h.scale(h.sets[0], 0, 1)
				h.runWebFromBefore(inNet(true))
			},
			script: func(h *sim) {
				p := h.pods["web-0"]
				p.set.template = simTemplate{simFirst: simNet(), "net1": simStorage()}
				p = h.deletePod(p)
				h.bind(p, h.nodeNamed("b"))
				h.lookAfter(p)
				h.drain()
				p.set.template = simTemplate{"net1": simNet()}
				p = h.deletePod(p)
				h.runOn("c", p)
				h.expect(p.uses(addr("10.0.0.18")), "the interface has its own address, and not that of the first one")
			}},
		"AddressFollowsItsNetworkPastAPodWithoutMultus": {script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage()})
			h.runOn("a", p)
			kept := p.sandbox.addrs["net1"][0]
			h.sets[0].template = simTemplate{"data": simStorage()}
			p = h.deletePod(p)
			p.interfaces, p.stranded, p.withoutMultus = nil, true, true
			h.runOn("b", p)
			p = h.deletePod(p)
			h.runOn("c", p)
			h.expect(p.uses(kept), "the pod has its address on the renamed interface")
		}},
		"SubnetGivesARestoredPodItsAddress": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simApps()})
			h.markAsRestored(p, addr("10.6.0.19"))
			h.runOn("a", p)
			h.expect(p.uses(addr("10.6.0.19")), "the pod has its earlier address")
		}},
		"RestoredEndpointsStarveNoOtherApplication": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.deploy(1)
			for i, a := range addressesOfSet(addressesOfPool(h.automaticPools()[0])) {
				h.export(simNamespace, fmt.Sprint("db-", i), "StatefulSet", simFirst, simApps(), a)
			}
			h.round()
			h.serve()
			h.giveUpAwaited()
		}},
		"AutomaticPoolMakesUpForADeletedNode": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.runOn("a", h.deploy(2)...)
			h.checkNodeLoss()
		}},
		"FinishedPodFillsNoPoolAfterALostJournal": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.subnets.deployments[0].size = "+0"
			p := h.deploy(1)[0]
			h.runOn("a", p)
			h.loseJournal(p.node)
			h.expect(p.node.agent == nil, "the journal is lost")
			h.round()
			h.finishPod(p)
			h.round()
			next, _ := h.podsOfDeployment(p.deployment)
			h.runOn("a", next...)
		}},
		"FinishedPodKeepsWhatItsSandboxHasAfterALostJournal": {script: func(h *sim) {
			p := h.createPod(simNamespace, "job", simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			sandbox := p.sandbox
			h.loseJournal(p.node)
			h.round()
			h.finishPod(p)
			h.left = append(h.left, &simLeft{pod: p, sandbox: sandbox, forced: true})
			isAssigned := func(e lessee.Entry) bool { return e.State == lessee.Assigned && e.Owner.PodUID == p.uid }
			h.finishCoolDowns()
			h.expect(slices.ContainsFunc(p.node.disk.Entries(), isAssigned), "the address stays while the sandbox has it")
			h.left = nil
			h.finishCoolDowns()
			h.expect(!slices.ContainsFunc(p.node.disk.Entries(), isAssigned), "the address is released with the sandbox")
		}},
		"AddressOfADeletedPoolIsNotRecordedInAnotherApplicationsPool": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			p := h.deploy(1)[0]
			h.bind(p, h.nodeNamed("a"))
			h.agents()
			h.lookAfter(p)
			pool := h.automaticPools()[0].DeepCopy()
			h.api.Remove("spiderippools", pool.Name)
			pool.Name, pool.UID, pool.Labels["ipam.spidernet.io/owner-application-namespace"] = "of-the-shop", "", simShop
			h.api.Put("spiderippools", pool)
			h.goOn()
			h.drain()
			h.expect(p.sandbox.whole(p), "the ADD ends with the pools from its start")
		}},
		"AutomaticPoolMakesUpForAnAddressThatAPodHasFromAnotherPool": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.putPool("written", simApps().subnet, "10.6.0.20")
			h.runOn("a", h.createPod(simNamespace, "other", simTemplate{simFirst: simApps()}))
			h.subnets.deployments[0].size = "+0"
			pods := h.deploy(1)
			h.putPool("written", simApps().subnet, "10.6.0.1")
			pool := h.automaticPools()[0].DeepCopy()
			pool.Spec.IPs = []string{"10.6.0.20"}
			h.api.Put("spiderippools", pool)
			h.round()
			h.runOn("b", pods...)
		}},
		"JobWithEightDigitsGetsAPool": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.createJob("report-28122026")
		}},
		"ExportedAddressMovesToThePoolOfItsApplication": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.deploy(1)
			earlier := addressesOfSet(addressesOfPool(h.automaticPools()[0]))[0]
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simApps(), earlier)
			p := h.createWeb(simTemplate{simFirst: simApps()})
			h.runOn("a", p)
			h.expect(p.uses(earlier), "the pod has its earlier address")
		}},
		"RequestForAnAddressOfAnotherApplicationsPodEnds": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			pods := h.deploy(1)
			h.runOn("a", pods...)
			h.export(simNamespace, "web-0", "StatefulSet", simFirst, simApps(), pods[0].addresses()[0])
			h.round()
			e, _ := h.storedEndpoint(simNamespace, "web-0")
			h.expect(len(e.Refused) == 1, "the request is refused")
			h.giveUpAwaited()
		}},
		"ManualRunUsesThePoolOfItsCronJob": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			asks := subnetAnnotations(simTemplate{simFirst: simApps()})
			cron := &batchv1.CronJob{Namespace: simShop, Name: "dump"}
			cron.Spec.JobTemplate.Spec.Template.Annotations = asks
			h.api.Put("cronjobs", cron)
			h.api.Put("jobs", &batchv1.Job{Spec: cron.Spec.JobTemplate.Spec, Namespace: simShop, Name: "manual",
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "CronJob", Name: "dump", UID: "cron", Controller: new(true)}}})
			p := h.createPod(simShop, "dump-run", simTemplate{simFirst: simApps()})
			h.update(p, func(pod *corev1.Pod) {
				maps.Copy(pod.Annotations, asks)
				pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "Job", Name: "manual", UID: "job", Controller: new(true)}}
			})
			h.runOn("a", p)
			h.expect(len(h.automaticPools()) == 1 && h.automaticPools()[0].Spec.Has(p.addresses()[0]), "the pod has an address of the only pool")
			h.leave(p)
			h.api.Remove("jobs", simShop+"/manual")
		}},
		"AutomaticPoolOfSpiderpoolIsClosedToIPAMClaims": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.deploy(1)
			h.openLikeSpiderpools()
			h.round()
			h.putClaim(simTenant, "claim", addressesOfSet(addressesOfPool(h.automaticPools()[0]))[0])
			h.round()
		}},
		"IPAMClaimHearsWhyItsAddressIsNotKept": {plays: simFeatures{subnets: true}, script: func(h *sim) {
			h.deploy(1)
			p := h.createWeb(simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			h.putClaim(simShop, "taken", p.addresses()[0])
			h.putClaim(simShop, "closed", addressesOfSet(addressesOfPool(h.automaticPools()[0]))[0])
			h.putClaim(simShop, "free", simStatic(4))
			h.round()
			h.expect(h.hasEvent("taken", "AddressNotKept", "pod default/web-0 has it"), "the IPAMClaim hears of the holder")
			h.expect(h.hasEvent("closed", "AddressNotKept", "closed to this namespace"), "the IPAMClaim hears of the closed pool")
			h.expect(!h.hasEvent("free", "AddressNotKept", "") && h.pinAt(simStatic(4)).Holder().Name == "free", "a free address is kept")
		}},
		"EndpointGoesWithAPinWhoseRemovalWasNotAnswered": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			h.leave(h.deletePod(p))
			h.round()
			h.scale(h.sets[0], 0, 0)
			for gates := h.ready(true); len(gates) > 0; gates = h.ready(true) {
				h.open(gates[0], map[bool]simVerdict{true: {fault: faultAnswerLost}}[strings.Contains(gates[0].Key, "pins:[]")])
			}
			h.pause(simControllerDelay)
			h.expect(len(h.storedEndpoints()) == 0, "the endpoint is gone")
		}},
		"PodWithoutASandboxDoesNotKeepAnAddressByItsStatus": {script: func(h *sim) {
			p := h.createPod(simNamespace, "one", simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			h.loseAddressesUnrecorded(p)
			h.round()
			h.agreeOnNames()
		}},
		"PodThatWaitsForItsStaticAddressDoesNotListIt": {script: func(h *sim) {
			pods := []*simPod{h.createStatic("first", simStatic(3)), h.createStatic("second", simStatic(3))}
			h.runOn("a", pods[0])
			h.loseAddressesUnrecorded(pods[0])
			h.bind(pods[1], h.nodeNamed("b"))
			for _, p := range slices.Backward(pods) {
				h.lookAfter(p)
				h.drain()
			}
			h.expect(pods[1].uses(simStatic(3)), "the second pod has the address")
		}},
		"LeaderWhoseCachesNeverFillLeavesNoGoroutine": {script: func(h *sim) {
			h.api.NoStreamingLists, h.heldWatch = false, "spiderendpoints"
			for range 2 {
				h.stopController(h.controllers[0])
				h.pause(simControllerDelay)
				h.startController(h.controllers[0])
				h.pause(simControllerDelay)
			}
			h.heldWatch = ""
		}},
	})
}
