package node

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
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
	})
}
