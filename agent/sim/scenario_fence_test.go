package sim

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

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
		"AddressOfAMissingGroupNetworkStaysLeasedUntilItsPodEnds": {plays: simFeatures{group: true}, script: func(h *sim) {
			p, n := h.createWeb(simTemplate{simFirst: simNet(), "net1": simStorage()}), h.nodeNamed("a")
			h.runOn("a", p)
			kept, earlier := p.sandbox.addrs["net1"][0], n.uid(h)
			isLeasedToEarlierNode := func() bool {
				b := h.blocksByPrefix()[lease.BlockOf(kept)]
				return b.LeasedTo(earlier).Has(lease.Offset(kept))
			}
			p = h.deletePod(p)
			p.attach(simTemplate{simFirst: simNet()})
			p.stranded = true
			h.update(p, func(pod *corev1.Pod) { pod.Annotations = p.networks.annotations("") })
			h.api.Remove("nodes", n.name)
			h.crash(n)
			h.runOn("a", p)
			h.pause(2 * h.config.HoldDown.Duration)
			h.expect(isLeasedToEarlierNode(), "the endpoint of the running pod keeps the lease")
			h.checkUnhindered()
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(kept) && !isLeasedToEarlierNode(), "the next pod takes the address along")
		}},
		"AddressIsReleasedWithThePod": afterTheHoldDown(func(h *sim, p *simPod) {
			h.removePod(p)
			h.settle()
			h.runOn("b", h.createPod(simNamespace, "next", simTemplate{simFirst: simStorage()}))
		}),
	})
}
