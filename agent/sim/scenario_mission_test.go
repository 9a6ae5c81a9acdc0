package sim

import "testing"

// TestMission plays what Holdfast is for, and needs no optional feature.
func TestMission(t *testing.T) {
	playScenarios(t, map[string]simScenario{"AddressIsKeptUntilItsOrdinalIsScaledAway": {script: func(h *sim) {
		p := h.createWeb(inNet(false))
		h.runOn("a", p)
		addr := p.sandboxAddrs()[simFirst][0]
		for _, node := range []string{"a", "b"} {
			p = h.deletePod(p)
			h.runOn(node, p)
			h.expect(p.uses(addr), "the next pod has the address on node "+node)
		}
		h.scale(h.sets[0], 0, 0)
		h.removePod(p)
		for range 5 {
			h.round()
		}
		h.expect(!h.pinAt(addr).Addr.IsValid(), "the address is released")
	}}})
}
