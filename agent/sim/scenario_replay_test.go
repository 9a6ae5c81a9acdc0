package sim

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// In these scenarios two journals have different addresses for one interface when etcd is restored. Agents replay
// their journals in the order of their names, so each scenario is played in both orders.
func TestScenarioOfRivalJournals(t *testing.T) {
	// Each script returns the address of the latest pod.
	scripts := map[string]func(h *sim, earlier, later string) (snapshot uint64, latest netip.Addr){
		"SnapshotHasNoEndpoint": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			p := h.createWeb(inNet(false))
			snapshot := h.api.Version()
			h.runOn(earlier, p)
			return snapshot, h.renumberUnnoticed(p, later).addresses()[0]
		},
		"SnapshotHasTheReplacedAddress": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			p := h.createWeb(inNet(false))
			h.runOn(earlier, p)
			h.renumberAll(p, "next")
			p = h.deletePod(p)
			snapshot := h.api.Version()
			return snapshot, h.startUnnoticed(p, later).addresses()[0]
		},
		"SnapshotHasTheLaterAddress": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			p := h.createWeb(inNet(false))
			h.runOn(earlier, p)
			p = h.renumberUnnoticed(p, later)
			return h.api.Version(), p.addresses()[0]
		},
		"LaterPodHasTheAddressOfTheSnapshotAgain": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			p := h.createWeb(inNet(false))
			h.runOn("c", p)
			h.renumberAll(p, "next")
			p = h.deletePod(p)
			h.runOn("c", p)
			first, snapshot := p.addresses()[0], h.api.Version()
			h.renumberAll(p, "four")
			p = h.deletePod(p)
			h.runOn(earlier, p)
			h.settle()
			h.renumberAll(p, "next")
			p = h.deletePod(p)
			h.finishCoolDowns()
			h.expect(h.startUnnoticed(p, later).uses(first), "the pod has %s again", first)
			return snapshot, first
		},
		"LaterPodHasEnded": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			p := h.createWeb(inNet(false))
			snapshot := h.api.Version()
			h.runOn(earlier, p)
			p = h.renumberUnnoticed(p, later)
			latest := p.addresses()[0]
			h.kill(p)
			h.sendDels()
			return snapshot, latest
		},
		"EarlierNodeHasMissedTheDel": func(h *sim, earlier, later string) (uint64, netip.Addr) {
			first := h.createWeb(inNet(false))
			h.runOn(earlier, first)
			h.scale(first.set, 0, 0)
			h.leave(first)
			h.kill(first)
			h.dels = nil
			h.gone(first)
			h.pause(simControllerDelay) // In a round, the agent would find the leak.
			h.scale(first.set, 0, 1)
			h.control()
			snapshot := h.api.Version()
			p := h.startUnnoticed(h.pods[first.name], later)
			latest := p.addresses()[0]
			h.kill(p)
			h.sendDels()
			return snapshot, latest
		},
	}
	scenarios := map[string]simScenario{}
	for name, script := range scripts {
		for order, nodes := range map[string][2]string{"AndTheLaterNodeReplaysLast": {"a", "b"}, "AndTheLaterNodeReplaysFirst": {"b", "a"}} {
			scenarios[name+order] = simScenario{script: func(h *sim) {
				h.putPool("next", simNet().subnet, "10.0.1.1")
				snapshot, latest := script(h, nodes[0], nodes[1])
				h.pause(time.Minute) // The Lease is renewed, so that the agents notice the restore.
				isRival := func(e lessee.Entry) bool {
					return e.Sticky && e.Addr != latest && (e.State == lessee.Retained || e.State == lessee.Assigned)
				}
				h.expect(slices.ContainsFunc(h.nodeNamed(nodes[0]).disk.Entries(), isRival), "the earlier node has another address")
				h.restoreEtcdTo(snapshot)
				h.recover()
				e, _ := h.storedEndpoint(simNamespace, "web-0")
				has := e.Of(simFirst)
				h.expect(len(has) == 1 && has[0].Addr == latest && e.Node == nodes[1], "the endpoint has %s on node %s", latest, nodes[1])
				next := h.deletePod(h.pods["web-0"])
				h.endOrphans(time.Hour)
				h.runOn(nodes[0], next)
				h.expect(next.uses(latest), "the next pod has %s, even on the earlier node", latest)
			}}
		}
	}
	// A node may replay long after the others, when no later replay would correct its write.
	scenarios["EndpointOfTheLatestPodIsNotWritten"] = simScenario{script: func(h *sim) {
		p := h.createWeb(inNet(false))
		h.runOn("a", p)
		earlier := p
		p = h.startUnnoticed(h.deletePod(p), "b")
		h.allOf(p.node)
		before, _ := h.storedEndpoint(simNamespace, p.name)
		snapshot := h.api.Version()
		h.pause(time.Minute)
		h.expect(len(earlier.node.agent.Lessee.OfPod(earlier.uid)) == 1, "the earlier node still has the address")
		h.restoreEtcdTo(snapshot)
		h.recover()
		after, _ := h.storedEndpoint(simNamespace, p.name)
		h.expect(before.PodUID == p.uid && after.Version == before.Version, "the endpoint stays that of the latest pod")
	}}
	playScenarios(t, scenarios)
}

// renumberUnnoticed starts the successor of a pod on a node, with an address of the pool "next". It returns before the
// earlier node learns that its address was replaced.
func (h *sim) renumberUnnoticed(p *simPod, node string) *simPod {
	h.renumberAll(p, "next")
	return h.startUnnoticed(h.deletePod(p), node)
}
