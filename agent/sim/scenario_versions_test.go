package sim

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// startDualStack runs web-1 on node a, with an address of each IP version.
func (h *sim) startDualStack(networks simTemplate) (p *simPod, four, six netip.Addr) {
	h.sets[0].template = networks
	h.scale(h.sets[0], 1, 1) // Odd ordinals have both IP versions.
	h.round()
	h.control()
	p = h.pods["web-1"]
	h.runOn("a", p)
	had := p.sandbox.addrs[simFirst]
	h.expect(len(had) == 2, "the pod has two addresses")
	return p, had[0], had[1]
}

// editSix changes the IPv6 pool.
func (h *sim) editSix(change func(*v2beta1.IPPoolSpec)) {
	spec := h.pool("six").Spec.DeepCopy()
	change(spec)
	h.putSpec("six", *spec)
	h.round()
}

// recordEventsOn returns a function that reports whether a node's agent has recorded an event with all these texts since.
func (h *sim) recordEventsOn(node string) (has func(texts ...string) bool) {
	a, recorder := h.nodeNamed(node).agent, record.NewFakeRecorder(100)
	a.Events, a.Endpoints.Events = recorder, recorder
	var events []string
	return func(texts ...string) bool {
		for len(recorder.Events) > 0 {
			events = append(events, <-recorder.Events)
		}
		return slices.ContainsFunc(events, func(event string) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(event, text) })
		})
	}
}

func TestScenarioOfTwoIPVersions(t *testing.T) {
	notOnB := func(spec *v2beta1.IPPoolSpec) { spec.NodeName = []string{"a", "c"} }
	playScenarios(t, map[string]simScenario{
		"DrainedPodGoesWhereBothAddressesWork": {script: func(h *sim) {
			p, four, six := h.startDualStack(inNet(false))
			h.editSix(notOnB)
			for p = h.deletePod(p); !p.named; p = h.pods[p.name] { // Only a pod that names its pools passes the webhook.
				h.gone(p)
				h.control()
			}
			h.expect(!h.suits(h.nodeNamed("b"), p), "the pod may not go to a node without its IPv6 pool")
			h.runOn("c", p)
			h.expect(p.uses(four) && p.uses(six), "the pod has both addresses")
		}},
		"PodWaitsOnANodeWithoutItsIPv6PoolAndKeepsBothAddresses": {script: func(h *sim) {
			p, four, six := h.startDualStack(inNet(false))
			h.editSix(notOnB)
			p = h.deletePod(p)
			h.runOnIfPossible("b", p)
			h.inTurn(h.round, h.round)
			h.expect(!p.sandbox.whole(p), "the pod waits")
			p = h.deletePod(h.pods[p.name])
			h.runOn("c", p)
			h.expect(p.uses(four) && p.uses(six), "the next pod has both addresses")
		}},
		"PodGetsANewIPv4AddressBesideTheOneOfItsDisabledIPv6Pool": {script: func(h *sim) {
			h.putSpec("rack-a", v2beta1.IPPoolSpec{Subnet: simRacks().subnet, IPs: []string{"10.7.0.1-10.7.0.3"}, NodeName: []string{"a"}})
			h.putSpec("rack-b", v2beta1.IPPoolSpec{Subnet: simRacks().subnet, IPs: []string{"10.7.0.4-10.7.0.6"}, NodeName: []string{"b"}})
			network := simRacks()
			network.pool6 = "six"
			p, four, six := h.startDualStack(simTemplate{simFirst: network})
			h.editSix(func(spec *v2beta1.IPPoolSpec) { spec.Disable = true })
			told := h.recordEventsOn("b")
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(len(p.addresses()) == 2 && p.uses(six) && !p.uses(four), "the pod has an address of its new rack, and its IPv6 address")
			h.expect(told("Warning AddressReplaced", four.String()), "an event says why")
		}},
	})
}

func TestScenarioOfAddressesThatAPodGivesUp(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		"IPVersionThatThePodNoLongerAsksForHasAnEvent": {script: func(h *sim) {
			p, four, six := h.startDualStack(inNet(false))
			onlyFour := simNet()
			onlyFour.pool6 = ""
			h.sets[0].template = simTemplate{simFirst: onlyFour}
			told := h.recordEventsOn("b")
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(told("Warning AddressReleased", six.String()) && !told(four.String()+" was kept"), "an event names the lost address, and not the other")
		}},
		"NetworkThatThePodNoLongerHasHasAnEvent": {script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage()})
			h.runOn("a", p)
			kept, told := p.addresses()[0], h.recordEventsOn("b")
			h.sets[0].template = inNet(false)
			h.runOn("b", h.deletePod(p))
			h.expect(told("Warning AddressReleased", kept.String()+" was kept for net1"), "an event names the address")
		}},
		"MoveHasNoEvent": {script: func(h *sim) {
			told := h.recordEventsOn("b")
			p, _, _ := h.startDualStack(inNet(true))
			h.runOn("b", h.deletePod(p))
			h.expect(!told(), "the pod has no event")
		}},
		"AddressFromAnotherIPAMIsReplacedInAnotherSubnet": {
			before: func(h *sim) {
				h.scale(h.sets[0], 0, 1)
				h.runWebFromBefore(inNet(false))
			},
			script: func(h *sim) {
				h.pause(time.Hour)
				h.round()
				p, told := h.pods["web-0"], h.recordEventsOn("b")
				old := p.addresses()[0]
				p.set.template = simTemplate{simFirst: simStorage()}
				p = h.deletePod(p)
				h.runOn("b", p)
				h.expect(netip.MustParsePrefix(simStorage().subnet).Contains(p.addresses()[0]), "the pod has an address of its new network")
				h.expect(told("Warning AddressReplaced", old.String()), "an event says why")
			}},
		"RequestToRenumberAnAddressFromAnotherIPAMDoesNotFollowIntoAnotherSubnet": {
			before: func(h *sim) {
				h.scale(h.sets[0], 0, 1)
				h.runWebFromBefore(inNet(false))
			},
			script: func(h *sim) {
				p := h.pods["web-0"]
				h.renumberAll(p, "overlapping")
				p.set.template = simTemplate{simFirst: simStorage()}
				p = h.deletePod(p)
				h.runOn("b", p)
				h.expect(netip.MustParsePrefix(simStorage().subnet).Contains(p.addresses()[0]), "the pod has an address of its new network")
			}},
		"RequestToRenumberDoesNotFollowANetworkToAnotherLink": {plays: simFeatures{networks: true}, script: func(h *sim) {
			p := h.createWeb(simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			h.renumberAll(p, "backup")
			p.set.template = simTemplate{simFirst: simRewired()}
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(netip.MustParsePrefix(simRewired().subnet).Contains(p.addresses()[0]), "the pod has an address of the new subnet")
		}},
		"AddressOfALANIsReplacedInTheRoutedNetwork": {script: func(h *sim) {
			both := simNetwork{"net", "", "10.0.0.0/8", "storage", ""}
			h.markAsRouted("storage", "true")
			p := h.createWeb(simTemplate{simFirst: both})
			h.runOn("a", p)
			old, told := p.addresses()[0], h.recordEventsOn("a")
			h.markAsRouted("storage", "false")
			h.markAsRouted("four", "true")
			h.plugins, both.pool4 = map[string]string{"net": "ptp"}, "storage,four"
			h.sets[0].template = simTemplate{simFirst: both}
			h.round()
			p = h.deletePod(p)
			h.forgetHome(p.name)
			h.runOn("a", p)
			h.expect(netip.MustParsePrefix(simNet().subnet).Contains(p.addresses()[0]), "the pod has an address of the routed network")
			h.markAsRouted("four", "")
			h.expect(told("Warning AddressReplaced", old.String(), "is for a LAN"), "an event says why")
		}},
	})
}
