package sim

import (
	"testing"
	"time"
)

// A node boots without Multus' configuration, and a StatefulSet's pod gets a sandbox in the cluster's own network. Its
// network status stays as it was.
func TestScenarioOfABootWithoutMultus(t *testing.T) {
	boots := func(nextNode string, before func(*sim, *simPod)) simScenario {
		return simScenario{script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage()})
			h.runOn("a", p)
			kept, n := p.sandbox.addrs["net1"][0], p.node
			before(h, p)
			h.crash(n)
			h.kill(p)
			h.dels = nil // The runtime sends them to the cluster's own network.
			h.report(p)
			h.vanishAt(n)
			h.emptyNetns(n)
			p.interfaces, p.stranded, p.withoutMultus = nil, true, true
			h.agents()
			h.serve()
			h.settle()
			h.expect(p.sandbox.whole(p) && !p.uses(kept), "the pod runs without its address")
			h.expect(h.pinAt(kept).Identity.Pod == p.name, "the address stays kept")
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed(nextNode))
			h.round()
			h.pause(time.Second)
			h.serve()
			h.expect(p.uses(kept), "the next pod has the address")
		}}
	}
	shutsDown := func(h *sim, p *simPod) { h.kill(p); h.sendDels() }
	crashes := func(*sim, *simPod) {}
	playScenarios(t, map[string]simScenario{
		"AddressIsKeptAfterACrash":               boots("a", crashes),
		"AddressIsKeptAfterACrashForAnotherNode": boots("b", crashes),
		"AddressIsKeptAfterAShutdown":            boots("b", shutsDown),
		"AddressIsKeptAfterTheLossOfTheJournal":  boots("b", func(h *sim, p *simPod) { h.loseJournal(p.node) }),
	})
}
