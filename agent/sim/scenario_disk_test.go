package sim

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func (h *sim) diskActions() []simAction {
	return []simAction{
		{name: "disk full", weight: 4, fault: true, do: func() { h.fillDisk(h.node()) }},
		{name: "disk has room", weight: 8, needed: true, do: func() { h.emptyDisk(h.node()) }},
	}
}

// fillDisk lets a node's disk refuse every write until [sim.emptyDisk].
func (h *sim) fillDisk(n *simNode) {
	if !n.isFull.Swap(true) {
		h.logf("the disk of node %s is full", n.name)
		h.count("disk full")
	}
}

func (h *sim) emptyDisk(n *simNode) {
	if n.isFull.Swap(false) {
		h.logf("the disk of node %s has room again", n.name)
	}
}

// fillDiskAndDrain evicts the pods of the victim, whose disk is full.
func (h *sim) fillDiskAndDrain() {
	if n := h.victim; h.isAtWork(n) {
		h.fillDisk(n)
		h.evictAll(func(p *simPod) bool { return p.node == n })
	}
}

// checkDisk is the agent's periodic try of its disk. It is left out while it would find nothing.
func (h *sim) checkDisk(n *simNode) {
	if a := n.agent; a != nil && a.serving && (n.isFull.Load() || a.Lessee.DiskError() != nil) {
		h.alone(n, "disk check", func(ctx context.Context, a *simAgent) error { return a.CheckDisk(ctx) }, nil)
	}
}

func TestScenarioOfAFullDisk(t *testing.T) {
	// onlyPod starts a stateless pod on node a with the only address of its pool. next creates another pod of that pool.
	onlyPod := func(h *sim) (p *simPod, addr netip.Addr, next func(node string) *simPod) {
		addr = h.unusedAddress()
		network := h.newTinyNetwork(addr)
		next = func(node string) *simPod { return h.bindNewPod(network, h.nodeNamed(node)) }
		h.round()
		p = next("a")
		h.agents()
		h.serve()
		h.round()
		h.expect(p.uses(addr), "the first pod starts")
		return p, addr, next
	}
	// tries lets the pods ask for their addresses for two minutes. They may fail.
	tries := func(h *sim, pods ...*simPod) {
		for range 4 {
			h.pause(30 * time.Second)
			h.agents()
			for _, p := range pods {
				if h.due(p) {
					h.lookAfter(p)
					h.drain()
				}
			}
			h.sendDels()
		}
	}
	heals := func(h *sim, n *simNode) {
		h.emptyDisk(n)
		h.finishCoolDowns()
		h.expect(n.agent.Lessee.DiskError() == nil, "the agent writes again")
		h.serve()
	}
	replaces := func(between func(*sim, *simNode)) simScenario {
		return simScenario{script: func(h *sim) {
			p, addr, next := onlyPod(h)
			n := p.node
			h.fillDisk(n)
			h.endPod(p)
			between(h, n)
			stuck, successor := next("a"), next("b")
			tries(h, stuck, successor)
			h.expect(successor.uses(addr) && !stuck.sandbox.whole(stuck), "only the pod on the sound node starts")
			h.endPod(stuck)
			h.crash(n)
			heals(h, n)
		}}
	}
	playScenarios(t, map[string]simScenario{
		"SuccessorInAFullPoolStartsElsewhere":                  replaces(func(*sim, *simNode) {}),
		"SuccessorStartsElsewhereAfterACrashHasLostTheRelease": replaces((*sim).crash),
		"StatefulSetMovesAway": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			n, addr := p.node, p.addresses()[0]
			h.fillDisk(n)
			h.crash(n)
			h.agents()
			p = h.deletePod(p)
			h.runOn("b", p)
			h.expect(p.uses(addr), "the pod has its address")
			heals(h, n)
		}},
		"AddressStaysWithAPodThatMayAskTheNextAgent": {script: func(h *sim) {
			p, addr, next := onlyPod(h)
			n, rival := p.node, next("b")
			h.fillDisk(n)
			h.kill(p)
			h.sendDels()
			tries(h, rival)
			h.expect(!rival.uses(addr), "the address stays on the node whose disk assigns it")
			h.endPod(p)
			tries(h, rival)
			h.expect(rival.uses(addr), "the address goes when its pod does")
			heals(h, n)
		}},
		"RestoreOfEtcdDoesNotBringAYieldedAddressBack": {script: func(h *sim) {
			p, addr, next := onlyPod(h)
			n, successor := p.node, next("b")
			snapshot := h.api.Version()
			h.fillDisk(n)
			h.endPod(p)
			tries(h, successor)
			h.expect(successor.uses(addr), "the successor starts")
			h.restoreEtcdTo(snapshot)
			h.crash(n)
			h.recover()
			h.agents()
			h.lookAfterPods()
			h.expect(!slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr && e.InUse() }), "the earlier node does not assign the address")
			h.endPod(h.pods[p.name])
			h.settle()
		}},
	})
}

// The runtime loses the DEL of a sandbox that a boot has ended.
func TestScenarioOfADelThatABootHasLost(t *testing.T) {
	boots := func(end func(*sim, *simPod)) simScenario {
		return simScenario{script: func(h *sim) {
			p := h.createPod(simNamespace, "one", simTemplate{simFirst: simStorage()})
			h.runOn("a", p)
			n := p.node
			h.powerOff(n)
			h.dels, n.off = nil, false
			h.agents()
			end(h, p)
			h.expect(!slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.InUse() }), "the address is released without a wait")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"DelOfTheNextSandboxReleasesTheAddress": boots(func(h *sim, p *simPod) {
			h.serve()
			h.agents()
			h.endPod(p)
		}),
		"ForcedDeletionReleasesTheAddress": boots(func(h *sim, p *simPod) {
			h.gone(p)
			h.agents()
		}),
	})
}
