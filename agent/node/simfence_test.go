package node

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// A Node is deleted and registered again under a stateless pod that has lost its sandbox. The old agent hears of neither.
func TestScenarioOfReplacedNode(t *testing.T) {
	afterTheHoldDown := func(then func(*sim, *simPod)) simScenario {
		return simScenario{
			before: func(h *sim) { h.putPool("storage", simStorage().subnet, "10.1.0.1") },
			script: func(h *sim) {
				p := h.createPod(simNamespace, "worker", simTemplate{simFirst: simStorage()})
				h.runOn("a", p)
				addr := p.addresses()[0]
				h.kill(p)
				h.report(p)
				h.api.Remove("nodes", p.node.name)
				h.registerBeforeItsAgentNotices(p.node)
				h.pause(h.config.HoldDown.Duration + time.Minute)
				holder := h.pinAt(addr).Holder()
				h.expect(!h.isLeased(addr) && holder.Kind == lease.HolderPod && holder.Key() == p.key(), "a pin keeps the address in place of the lease")
				h.crash(p.node)
				h.agents()
				then(h, p)
			},
		}
	}
	playScenarios(t, map[string]simScenario{
		"PodGetsTheOnlyAddressOfItsPoolAgain": afterTheHoldDown(func(h *sim, p *simPod) {
			h.finishCoolDowns()
			h.serve()
			h.expect(p.sandbox.whole(p), "the next agent starts the pod")
		}),
		"AddressIsReleasedWithThePod": afterTheHoldDown(func(h *sim, p *simPod) {
			h.removePod(p)
			h.settle()
			h.runOn("b", h.createPod(simNamespace, "next", simTemplate{simFirst: simStorage()}))
		}),
	})
}
