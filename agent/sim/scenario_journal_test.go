package sim

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// These scenarios keep what seeds have found about lost journals.
func TestScenarioOfLostJournals(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		"AddressThatAPodWaitsForIsQuarantinedToo": {script: func(h *sim) {
			first, second := h.createStatic("first", simStatic(3)), h.createStatic("second", simStatic(3))
			h.runOn("a", first)
			h.runOnIfPossible("b", second)
			h.expect(isWaitedFor(simStatic(3), new(h.blocksByPrefix()[lease.BlockOf(simStatic(3))])), "the second pod waits")
			h.loseJournal(first.node)
			h.left = append(h.left, &simLeft{pod: first, sandbox: first.sandbox, forced: true})
			h.gone(first)
			h.round()
			h.runOnIfPossible("b", second)
			h.vanishAt(first.node)
			h.settle()
			h.runOn("b", second)
		}},
		"ReplayWritesTheEndpointOfAnAddressThatOnlyItsPinHasKept": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			snapshot := h.api.Version()
			h.runOn("a", p)
			addr, n := p.addresses()[0], p.node
			h.deletePod(p)
			h.loseJournal(n)
			h.boot(n)
			h.drain()
			h.restoreEtcdTo(snapshot)
			h.recover()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.Has(addr), "the endpoint is there before the first ADD")
			h.runOn("b", h.pods[p.name])
		}},
		"AddressOfWhichARestoreBringsBackOnlyThePinDoesNotStayInAnotherSubnet": {plays: simFeatures{networks: true}, script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			addr, snapshot := p.addresses()[0], h.api.Version()
			for h.api.At("spiderendpoints", snapshot)[simNamespace+"/"+p.name] != nil {
				snapshot--
			}
			h.scale(h.sets[0], 0, 0)
			h.deletePod(p)
			h.inTurn(h.round, h.round)
			h.expect(slices.ContainsFunc(p.node.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr && e.State == lessee.Cooling }), "the address is released, and still leased")
			h.restoreEtcdTo(snapshot)
			h.sets[0].template = simTemplate{simFirst: simStorage()}
			next := h.deletePod(h.pods[p.name])
			h.recover()
			h.round()
			h.runOn("b", next)
			h.expect(!next.uses(addr), "the pod has an address of its new network")
		}},
		"StatefulSetsPodGetsNoAddressThatItsNetworkExcludes": {script: func(h *sim) {
			h.restartWithItsAddressExcluded(h.createWeb(simTemplate{simFirst: simStorage()}))
		}},
		"ReplacedAddressStaysAsLongAsItsSandbox": {script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage()})
			earlier := h.restartWithItsAddressExcluded(p)
			h.left = append(h.left, &simLeft{pod: p, sandbox: earlier, forced: true})
			h.finishCoolDowns()
			h.expect(p.node.hasAssigned(earlier.addrs[simFirst][0]), "the address stays while the sandbox has it")
			h.left = nil
			h.finishCoolDowns()
			h.expect(!p.node.hasAssigned(earlier.addrs[simFirst][0]), "the address is released with the sandbox")
		}},
		"InterfaceGetsNoAddressOfItsFormerNetwork": {script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()})
			h.runOn("a", p)
			former := p.sandbox.addrs["net1"][0]
			p.set.template = simTemplate{simFirst: simNet(), "net1": simApps()}
			h.putPool(simApps().pool4, simApps().subnet, "10.6.0.1")
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("a"))
			h.agents()
			h.lookAfter(p)
			h.drain()
			h.agents()
			h.loseJournal(p.node)
			h.expect(p.node.agent == nil, "the journal is lost")
			h.serve()
			h.expect(p.uses(netip.MustParseAddr("10.6.0.1")), "the interface has an address of its network")
			h.pause(time.Minute)
			h.finishCoolDowns()
			h.expect(!p.node.hasAssigned(former), "the former address is released")
		}},
		"OtherPodGetsNoAddressThatItsNetworkExcludes": {script: func(h *sim) {
			h.restartWithItsAddressExcluded(h.createPod(simNamespace, "one", simTemplate{simFirst: simStorage()}))
		}},
	})
}

// A restored pod's network status names an address that its node still leases, and the node loses its journal.
func TestScenarioOfCopiedNetworkStatus(t *testing.T) {
	inStorage := simTemplate{simFirst: simStorage()}
	runOther := func(h *sim) *simPod {
		other := h.createPod(simNamespace, "other", inStorage)
		h.runOn("a", other)
		return other
	}
	expectStartWith := func(h *sim, want netip.Addr, p, other *simPod) {
		copied := other.addresses()[0]
		h.removePod(other)
		h.collectOwned()
		h.loseJournal(p.node)
		h.boot(p.node)
		h.drain()
		h.expect(h.lostRecords() == 1 && p.node.hasAssigned(copied), "the rebuilt journal has the copied address")
		h.serve()
		h.expect(p.uses(want), "the pod has %s", want)
		h.round()
		p = h.deletePod(p)
		h.runOn("c", p)
		h.expect(p.uses(want), "the next pod has it too")
	}
	playScenarios(t, map[string]simScenario{
		"AddressOfAnEarlierSandboxGoesFirst": {script: func(h *sim) {
			other, p := runOther(h), h.createWeb(simTemplate{simFirst: simStorage(), "net1": simNet()})
			h.markAsRestored(p, other.addresses()[0])
			h.bind(p, other.node)
			h.agents()
			h.lookAfter(p)
			h.drain()
			had := p.sandbox.addrs[simFirst][0]
			h.kill(p)
			expectStartWith(h, had, p, other)
		}},
		"AddressOfAPredecessorOnAnotherNodeGoesFirst": {script: func(h *sim) {
			other, p := runOther(h), h.createWeb(inStorage)
			h.runOn("b", p)
			had := p.addresses()[0]
			p = h.deletePod(p)
			h.markAsRestored(p, other.addresses()[0])
			h.bind(p, other.node)
			expectStartWith(h, had, p, other)
		}},
		"PodWithoutAKeptAddressGetsTheCopiedOne": {script: func(h *sim) {
			other, p := runOther(h), h.createWeb(inStorage)
			copied := other.addresses()[0]
			h.markAsRestored(p, copied)
			h.bind(p, other.node)
			expectStartWith(h, copied, p, other)
		}},
	})
}

// No Multus replaces the network status of a restored pod, which runs with another address on a replaced Node.
func TestScenarioOfCopiedNetworkStatusOnAReplacedNode(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		"LeaseOfTheCopiedAddressEndsWithThePod": {script: func(h *sim) {
			first := h.createPod(simNamespace, "first", inNet(false))
			h.runOn("a", first)
			copied, n := first.addresses()[0], first.node
			gone := n.uid(h)
			isLeased := func() bool {
				return new(h.blocksByPrefix()[lease.BlockOf(copied)]).LeasedTo(gone).Has(lease.Offset(copied))
			}
			h.replace(n)
			n.off = false
			p := h.createPod(simNamespace, "restored", inNet(false))
			h.markAsRestored(p, copied)
			h.round()
			h.runOn("a", p)
			h.pause(2 * h.config.HoldDown.Duration)
			h.expect(!p.uses(copied) && isLeased(), "the annotation keeps the lease")
			h.checkUnhindered()
			h.removePod(p)
			h.settle()
			h.expect(!isLeased(), "the lease ends")
		}},
	})
}

func (n *simNode) hasAssigned(addr netip.Addr) bool {
	return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr && e.State == lessee.Assigned })
}

// restartWithItsAddressExcluded starts a pod, loses its node's journal, and starts it again. It returns the first sandbox.
func (h *sim) restartWithItsAddressExcluded(p *simPod) *simSandbox {
	h.runOn("a", p)
	first, excluded := p.sandbox, p.addresses()[0]
	h.loseJournal(p.node)
	h.expect(p.node.agent == nil, "the journal is lost")
	h.round()
	h.exclude(excluded)
	h.forgetHome(p.name)
	h.kill(p)
	h.lookAfter(p)
	h.drain()
	h.expect(p.sandbox.whole(p) && !p.uses(excluded), "the pod runs with another address")
	return first
}
