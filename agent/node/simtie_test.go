package node

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// In these scenarios several kept addresses suit an interface equally well, and the pod is replaced before the
// choice is recorded.
func TestScenarioOfEqualAddresses(t *testing.T) {
	renamed := simNet()
	renamed.name = "renamed"
	changes := map[string]simTemplate{
		"OneInterfaceIsLeft":       {"net1": simNet()},
		"NetworkIsRenamedToo":      {"net1": renamed},
		"BothInterfacesAreRenamed": {"net4": simNet(), "net5": simNet()},
		"NewNetworkComesFirst":     {"data": simStorage(), "net1": simNet()},
	}
	scenarios := map[string]simScenario{
		"AddressOfTheLaterPodGoesFirst": {script: func(h *sim) {
			p := h.replaceUnrecorded(h.runWithEqualAddresses(), "a", simTemplate{"net3": simNet()})
			had := p.sandbox.addrs["net3"][0]
			p = h.replaceUnrecorded(p, "a", simTemplate{"net1": simNet()})
			h.expect(p.uses(had), "the pod has the address of its predecessor")
		}},
	}
	for change, networks := range changes {
		for way, nodes := range map[string][2]string{"AndThePodLeaves": {"a", "b"}, "AndThePodReturns": {"b", "a"}} {
			scenarios[change+way] = simScenario{script: func(h *sim) {
				p := h.replaceUnrecorded(h.runWithEqualAddresses(), nodes[0], networks)
				had := maps.Clone(p.sandbox.addrs)
				p = h.replaceUnrecorded(p, nodes[1], networks)
				h.expect(maps.EqualFunc(had, p.sandbox.addrs, slices.Equal[[]netip.Addr]), "the pod keeps %v", had)
			}}
		}
	}
	playScenarios(t, scenarios)
}

// runWithEqualAddresses runs a pod on node a, with the interfaces net2 and net3 in one network.
func (h *sim) runWithEqualAddresses() *simPod {
	p := h.createWeb(simTemplate{"net2": simNet(), "net3": simNet()})
	h.runOn("a", p)
	return p
}

// replaceUnrecorded starts the successor of a pod on a node, and returns before the background write of its endpoint.
func (h *sim) replaceUnrecorded(p *simPod, node string, networks simTemplate) *simPod {
	p.set.template = networks
	h.pause(time.Second)
	p = h.deletePod(p)
	h.bind(p, h.nodeNamed(node))
	h.allOf(p.node)
	for range p.interfaces {
		h.lookAfter(p)
		h.drain()
	}
	h.expect(p.sandbox.whole(p), "%s starts", p.name)
	return p
}
