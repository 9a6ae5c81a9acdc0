package sim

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
	renamed := simRenamed()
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
	for way, nodes := range map[string][2]string{"AndThePodLeaves": {"a", "b"}, "AndThePodReturns": {"b", "a"}} {
		scenarios["LaterPodHadTwoOfThree"+way] = simScenario{script: func(h *sim) {
			p := h.createWeb(simTemplate{"net2": simNet(), "net3": simNet(), "net4": simNet()})
			h.runOn("a", p)
			p.set.template = simTemplate{"net3": simNet(), "net4": simNet(), "unstarted": simStorage()}
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("a"))
			h.allOf(p.node)
			for range len(p.interfaces) - 1 {
				h.pause(time.Second)
				h.lookAfter(p)
				h.drain()
			}
			h.writeEndpoints(p.node)
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(e.PodUID == p.uid && len(e.Of("net2")) > 0, "the endpoint has the addresses of both pods: %+v", e)
			p = h.replaceUnrecorded(p, nodes[0], simTemplate{"net1": simNet()})
			had := p.sandbox.addrs["net1"][0]
			p = h.replaceUnrecorded(p, nodes[1], simTemplate{"net1": simNet()})
			h.expect(p.uses(had), "the pod keeps %s", had)
		}}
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

// A pod gets its kept address in a renamed network, and the ADD of its new interface writes the endpoint.
func TestScenarioOfUnrecordedNetwork(t *testing.T) {
	renamed := simRenamed()
	start := func(h *sim) *simPod {
		p := h.createWeb(simTemplate{"net1": renamed})
		h.runOn("b", p)
		p = h.replaceUnrecorded(p, "a", simTemplate{simFirst: simNet(), "net1": simNet()})
		e, _ := h.storedEndpoint(simNamespace, p.name)
		h.expect(e.PodUID == p.uid && h.recordOf(p, p.sandbox.addrs["net1"][0]).Network == renamed.name, "the endpoint has the pod and the old name")
		return p
	}
	recordedByLaterAdd := func(before simTemplate) simScenario {
		return simScenario{script: func(h *sim) {
			p := h.createWeb(before)
			h.runOn("a", p)
			had := p.addresses()[0]
			p = h.replaceUnrecorded(p, "a", simTemplate{simFirst: simNet(), "data": simNet()})
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(isExactly(&e, p), "the endpoint has each address on the pod's interface")
			h.expect(h.replaceUnrecorded(p, "c", simTemplate{simFirst: simNet()}).uses(had), "the next pod keeps %s", had)
		}}
	}
	playScenarios(t, map[string]simScenario{
		"LaterAddRecordsTheNewNameOfANetwork":      recordedByLaterAdd(simTemplate{simFirst: renamed}),
		"LaterAddRecordsTheNewInterfaceOfANetwork": recordedByLaterAdd(simTemplate{"net1": simNet()}),
		"InterfaceKeepsItsAddressOnceTheNetworkIsRecorded": {script: func(h *sim) {
			p := start(h)
			h.allOf(p.node)
			h.check()
			h.expect(h.home[simPlace{p.name, "net1", true}].unrecorded == "", "the judge demands the address again")
			had := p.sandbox.addrs["net1"][0]
			h.expect(h.replaceUnrecorded(p, "c", simTemplate{"net1": simNet()}).uses(had), "the pod keeps %s", had)
		}},
		"SecondChangeBeforeThatGoesByTheOldRecord": {script: func(h *sim) {
			p := start(h)
			h.check()
			inNet := p.sandbox.addrs[simFirst][0]
			h.expect(h.replaceUnrecorded(p, "c", simTemplate{"net1": simNet()}).uses(inNet), "the pod gets %s, which is recorded in its network", inNet)
		}},
	})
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
	return h.startUnnoticed(h.deletePod(p), node)
}
