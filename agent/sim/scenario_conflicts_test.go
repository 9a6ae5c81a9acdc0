package sim

import (
	"net/netip"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// attempt is one attempt of the kubelet to make a pod's sandbox, with the DELs after a failure.
func (h *sim) attempt(p *simPod) {
	for range p.interfaces {
		h.lookAfter(p)
		if h.drain(); p.sandbox == nil {
			break
		}
	}
	h.sendDels()
}

// expectWait fails if a pod starts in two attempts on a node.
func (h *sim) expectWait(node string, p *simPod) {
	if p.node == nil {
		h.bind(p, h.nodeNamed(node))
	}
	for range 2 {
		h.allOf(p.node)
		h.attempt(p)
	}
	h.expect(p.sandbox == nil, "%s waits", p.name)
}

// expectStart fails unless a pod starts with an address at its next attempt.
func (h *sim) expectStart(p *simPod, addr netip.Addr) {
	h.attempt(p)
	h.expect(p.sandbox.whole(p) && p.uses(addr), "%s starts with %s", p.name, addr)
}

func TestScenarioOfExternalHosts(t *testing.T) {
	inStorage, first, second := simTemplate{simFirst: simStorage()}, netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("10.1.0.2")
	stateless := func(h *sim) *simPod { return h.createPod(simNamespace, "one", inStorage) }
	kept := func(h *sim) *simPod { return h.createWeb(inStorage) }
	getsAnother := func(create func(*sim) *simPod, failsSandboxes bool) simScenario {
		return simScenario{script: func(h *sim) {
			h.wire.hosts, h.wire.failsSandboxes = []netip.Addr{first}, failsSandboxes
			p := create(h)
			h.runOn("a", p)
			h.expect(p.uses(second) && h.isQuarantined(h.pinAt(first)), "the pod has another address, and the host's is in quarantine")
			h.settle()
			h.expect(h.pinAt(first) == lease.Pin{} || h.pinAt(first).Identity == lease.Identity{}, "the quarantine ends")
		}}
	}
	// lose leaves a pod that needs the address, and has no sandbox.
	waits := func(node string, lose func(h *sim, p *simPod) *simPod) simScenario {
		return simScenario{script: func(h *sim) {
			p := kept(h)
			h.bind(p, h.nodeNamed("a"))
			h.agents()
			h.expectStart(p, first) // The agent does not hear of that.
			h.addHost(first)
			p = lose(h, p)
			h.expectWait(node, p)
			h.silenceSomeHost()
			h.expectStart(p, first)
		}}
	}
	lastAddress := func(create func(*sim) *simPod) simScenario {
		return simScenario{script: func(h *sim) {
			h.putPool("storage", simStorage().subnet, first.String())
			h.addHost(first)
			h.round()
			p := create(h)
			h.expectWait("a", p)
			h.silenceSomeHost()
			h.expectStart(p, first)
		}}
	}
	playScenarios(t, map[string]simScenario{
		"StatelessPodGetsAnotherAddress":                 getsAnother(stateless, false),
		"StatelessPodGetsAnotherAddressInItsNextSandbox": getsAnother(stateless, true),
		"FirstPodGetsAnotherAddress":                     getsAnother(kept, false),
		"FirstPodGetsAnotherAddressInItsNextSandbox":     getsAnother(kept, true),
		"StatelessPodWaitsForTheLastAddress":             lastAddress(stateless),
		"FirstPodWaitsForTheLastAddress":                 lastAddress(kept),
		"NextPodWaitsOnTheSameNode":                      waits("a", (*sim).deletePod),
		"NextPodWaitsOnAnotherNode":                      waits("b", (*sim).deletePod),
		"NextSandboxWaitsAlthoughTheCacheLagsAtTheDel": waits("a", func(h *sim, p *simPod) *simPod {
			h.kill(p)
			h.sendDels()
			return p
		}),
		"StaticAddressIsAwaited": {script: func(h *sim) {
			h.addHost(simStatic(3))
			p := h.createStatic("static", simStatic(3))
			h.expectWait("a", p)
			h.silenceSomeHost()
			h.expectStart(p, simStatic(3))
		}},
		"FirstPodGetsAnotherAddressAfterAFailedSandbox": {script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage(), "net1": simNet()})
			h.bind(p, h.nodeNamed("a"))
			h.agents()
			h.lookAfter(p)
			h.drain()
			h.expect(p.uses(first), "the first interface has its address")
			h.addFailed(p)
			h.sendDels()
			h.addHost(first)
			h.expectStart(p, second)
		}},
		"OnlyTheIPv6AddressIsReplaced": {script: func(h *sim) {
			h.scale(h.sets[0], 1, 1)
			h.control()
			p := h.pods["web-1"]
			h.wire.hosts = h.addressesOf([]string{"six"}, h.nodes[0])[1:]
			h.wire.hosts[0] = h.wire.hosts[0].Prev()
			h.runOn("a", p)
			h.expect(h.faults["conflict in IPv6"] > 0 && len(h.pinsOf(simNamespace, p.name)) == 2, "the pod keeps two addresses after a conflict")
		}},
		"QuarantineSurvivesARestore": {script: func(h *sim) {
			h.addHost(first)
			p := kept(h)
			h.bind(p, h.nodeNamed("a"))
			h.agents()
			snapshot := h.api.Version()
			h.expectStart(p, second)
			h.pause(time.Minute)
			h.restoreEtcdTo(snapshot)
			h.recover()
			h.round()
			next := h.deletePod(p)
			h.runOn("b", next)
			h.expect(next.uses(second), "the next pod has the address that its predecessor ran with")
		}},
	})
}

func TestScenarioOfForcedDeletions(t *testing.T) {
	// hinder and mend are called with the old node.
	succeeds := func(node string, start func(*sim) *simPod, hinder, mend func(*sim, *simNode)) simScenario {
		return simScenario{plays: simFeatures{machines: true}, script: func(h *sim) {
			p := start(h)
			h.runOn("a", p)
			addrs, next := p.addresses(), h.supersede(p)
			h.allOf(p.node)
			h.expect(len(p.addresses()) == len(addrs), "the sandbox keeps its addresses until they have gone on")
			if hinder != nil {
				hinder(h, p.node)
				h.expectWait(node, next)
				h.allOf(p.node)
				h.expect(len(p.addresses()) == len(addrs), "a node that cannot be told leaves the sandbox alone")
				mend(h, p.node)
			} else if h.bind(next, h.nodeNamed(node)); node != "a" {
				h.allOf(next.node)
			}
			if h.beatAll(); node != "a" {
				h.checkWithdrawn()
			}
			h.expectStart(next, addrs[0])
			h.expect(len(p.addresses()) == 0 && h.outlived(p.node), "the old sandbox runs on without addresses")
			h.vanishAt(p.node)
		}}
	}
	web := func(h *sim) *simPod { return h.createWeb(inNet(true)) }
	machine := func(h *sim) *simPod {
		h.startMachine(h.machine("vm1"))
		return h.livePods(h.machine("vm1"))[0]
	}
	mend := func(h *sim, _ *simNode) { h.mend() }
	oneInterface := func(h *sim) *simPod { return h.createWeb(inNet(false)) }
	playScenarios(t, map[string]simScenario{
		"SuccessorStartsOnTheSameNode":       succeeds("a", web, nil, nil),
		"SuccessorStartsOnAnotherNode":       succeeds("b", machine, nil, nil),
		"MachineStartsOnTheSameNode":         succeeds("a", machine, nil, nil),
		"SuccessorWaitsForANodeThatIsCutOff": succeeds("b", oneInterface, (*sim).cutOff, mend),
		"SuccessorWaitsForNodeNetwork": succeeds("a", web,
			func(h *sim, n *simNode) { h.wire.withoutNodeNetwork[n] = true }, func(h *sim, _ *simNode) { clear(h.wire.withoutNodeNetwork) }),
		"SourceOfAMigrationKeepsItsAddressWithoutItsPodInTheCache": {plays: simFeatures{machines: true}, script: func(h *sim) {
			source := machine(h)
			h.runOn("a", source)
			h.migrate(source.machine)
			h.runOn("b", h.livePods(source.machine)[1])
			h.crash(source.node)
			h.boot(source.node)
			h.drain()
			source.node.agent.pods.begin(h.api, h.founded)
			h.expect(len(source.node.agent.Lessee.OldUses()) == 2, "both addresses have moved")
			h.withdrawAddresses(source.node)
			h.drain()
			h.expect(len(source.addresses()) == 2, "the source keeps them")
		}},
	})
}
