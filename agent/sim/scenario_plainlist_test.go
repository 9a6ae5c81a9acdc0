package sim

import (
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestScenarioOfPlainListOfAddresses(t *testing.T) {
	inStorage := netip.MustParseAddr("10.1.0.5")
	listing := func(h *sim, p *simPod, list string) *simPod {
		h.update(p, func(pod *corev1.Pod) { pod.Annotations[selection.AddressesAnnotation] = list })
		return p
	}
	playScenarios(t, map[string]simScenario{
		"EachInterfaceGetsItsOwnAndNoOtherPodDoes": {script: func(h *sim) {
			networks, list := simTemplate{simFirst: simNet(), "net1": simStorage()}, inStorage.String()+", "+simStatic(3).String()
			p := listing(h, h.createWeb(networks), list)
			for _, node := range []string{"a", "b"} {
				h.runOn(node, p)
				h.expect(slices.Contains(p.sandbox.addrs[simFirst], simStatic(3)) && slices.Contains(p.sandbox.addrs["net1"], inStorage),
					"each interface has its listed address on %s, and not %v", node, p.sandbox.addrs)
				p = listing(h, h.deletePod(p), list)
			}
			rival := listing(h, h.createPod(simNamespace, "rival", networks), inStorage.String())
			h.runOnIfPossible("a", rival)
			h.expect(!rival.sandbox.whole(rival), "another pod waits for the kept address")
			h.removePod(rival)
		}},
		"TwoNetworksWithOnePoolDoNotBothGetTheAddress": {plays: simFeatures{networks: true}, script: func(h *sim) {
			p := listing(h, h.createWeb(simTemplate{simFirst: simNet(), "net1": simRenamed()}), simStatic(3).String())
			h.runOnIfPossible("a", p)
			h.expect(!p.sandbox.whole(p), "the pod waits")
			h.deletePod(p)
		}},
	})
}
