package sim

import (
	"slices"
	"testing"
)

// The journal lists a pod's addresses in ascending order, and a renumbered address is the last to be written.
func TestScenarioOfPlacesInTheEndpoint(t *testing.T) {
	keepsPlaces := func(networks simTemplate, change func(h *sim, p *simPod)) simScenario {
		return simScenario{script: func(h *sim) {
			h.putPool("next", simNet().subnet, "10.0.1.1")
			p := h.createWeb(networks)
			interfaces := func() (names []string) {
				e, _ := h.storedEndpoint(simNamespace, p.name)
				for _, a := range e.Addresses {
					names = append(names, a.Interface)
				}
				return slices.Compact(names)
			}
			h.runOn("a", p)
			before := interfaces()
			change(h, p)
			h.runOn("b", h.deletePod(p))
			h.expect(len(before) == len(networks) && slices.Equal(interfaces(), before), "the interfaces %q are still %q", interfaces(), before)
		}}
	}
	playScenarios(t, map[string]simScenario{
		"PodMoves":        keepsPlaces(simTemplate{simFirst: simStorage(), "net1": simNet()}, func(*sim, *simPod) {}),
		"PodWithoutEth0":  keepsPlaces(simTemplate{"net1": simStorage(), "net2": simNet()}, func(*sim, *simPod) {}),
		"FirstRenumbered": keepsPlaces(simTemplate{"net1": simNet(), "net2": simStorage()}, func(h *sim, p *simPod) { h.renumberInterface(p, "net1", "next") }),
	})
}
