package node

import (
	"fmt"
	"slices"
	"time"
)

// These are the faults of the mode one. Some bring about the situation in which they matter.

// simTrouble is a fault that lasts, and meets some of the calls of one kind.
type simTrouble string

const (
	troubleRequests  simTrouble = "the API server is overloaded"
	troubleDisk      simTrouble = "a disk fails"
	troubleDels      simTrouble = "runtimes lose and repeat DELs"
	troubleCaches    simTrouble = "the API server's caches lag"
	troubleInjection simTrouble = "pods lack networks of their templates"
	troubleNetns     simTrouble = "agents do not see the sandboxes"
	// troubleWrites happens by chance in the mode any.
	troubleWrites simTrouble = "an agent is late with its endpoints"
)

// suffers reports whether a run has a trouble now.
func (h *sim) suffers(t simTrouble) bool { return h.trouble == t || h.mode == modeAny && h.rate > 0 }

// rateOf returns how many of a hundred such calls meet a fault.
func (h *sim) rateOf(c simCall) int {
	switch {
	case h.mode == modeAny, h.trouble == troubleRequests && c.stage != stageDisk:
		return h.rate
	case h.trouble == troubleDisk && c.stage == stageDisk && c.who == h.victim.running.Load():
		return 50
	}
	return 0
}

// singleFaults returns the faults that a run may have. While the time is not right for one, it does nothing, and writes
// no line of the history.
func (h *sim) singleFaults() []simAction {
	onVictim := func(do func(*simNode)) func() { return func() { do(h.victim) } }
	trouble := func(t simTrouble, weight int) simAction {
		return simAction{name: string(t), weight: weight, do: func() { h.beginTrouble(t) }}
	}
	all := []simAction{
		trouble(troubleRequests, 4), trouble(troubleDels, 1), trouble(troubleCaches, 1),
		{name: string(troubleDisk), weight: 2, do: h.failDisk},
		{name: "ADD given up", weight: 1, do: h.giveUp},
		{name: "late ADD", weight: 1, do: h.lateAdd},
		{name: "delete by force", weight: 2, do: h.deleteByForceAndAsk, prepare: h.runStatelessPod},
		{name: "endpoint deleted", weight: 2, do: h.deleteEndpoint},
		{name: "agent crash", weight: 2, do: onVictim(h.crash)},
		{name: "pause", weight: 1, do: h.pauseSome},
		{name: "journal lost", weight: 2, do: onVictim(h.loseJournal)},
		{name: "disk replaced", weight: 1, do: onVictim(h.loseDisk)},
		{name: "Node deleted", weight: 1, do: onVictim(h.deleteNode)},
		{name: "Node recreated", weight: 2, do: h.recreateNode, prepare: h.runStatelessPod},
		{name: "node cut off", weight: 1, do: func() { h.startPodsInOutage(onVictim(h.cutOff)) }},
		{name: "API server away", weight: 2, do: func() { h.startPodsInOutage(h.loseAPIServer) }},
		{name: "API server set back", weight: 3, do: h.restoreEtcd},
		{name: "block deleted", weight: 1, do: h.deleteSomeBlock},
		{name: "controller crash", weight: 1, do: func() { h.crashController(h.someController()) }},
		{name: "controllers down", weight: 1, do: h.loseControllers},
		{name: "second leader", weight: 1, do: h.expireLeaseEarly},
		{name: "watch lags", weight: 2, do: h.holdWatch},
	}
	add := func(plays bool, a simAction) {
		if a.weight = 4; plays {
			all = append(all, a)
		}
	}
	add(h.plays.racks, simAction{name: "controllers down", do: h.loseControllers, prepare: func() { h.runSet(h.sets[0], simTemplate{"net1": simRacks()}) }})
	add(h.plays.names, simAction{name: string(troubleWrites), do: h.delayEndpoints, prepare: h.runStatelessPod})
	add(h.plays.group || h.plays.networks, simAction{name: string(troubleInjection), do: func() { h.beginTrouble(troubleInjection); h.missWebhook() }})
	return all
}

// strike takes steps until a fault has happened, or gives up.
func (h *sim) strike(f simAction) {
	for try := 0; try < simStepsAfter && !h.failed; try++ {
		h.victim = h.node()
		lines := len(h.log)
		if h.inTurn(f.do); len(h.log) > lines {
			h.logf("that was the fault: %s", f.name)
			h.count("single fault: " + f.name)
			return
		}
		h.takeSteps(1)
	}
}

func (h *sim) beginTrouble(t simTrouble) {
	h.logf("%s", t)
	h.trouble = t
}

// calmly lets all calls come to their end, and then does something that meets no fault.
func (h *sim) calmly(do func()) {
	h.drain()
	do()
	h.drain()
	h.calm = false
}

// isAtWork reports whether a node has a Node that is in service, and an agent that has started.
func (h *sim) isAtWork(n *simNode) bool { return n.fit(h) && n.agent != nil && n.agent.started }

// loseDisk brings a machine back with an empty disk.
func (h *sim) loseDisk(n *simNode) {
	if h.powerOff(n); n.off {
		h.replaceDisk(n)
	}
}

// recreateNode deletes the Node of a machine whose pods run on. Its kubelet registers again before the pods are
// collected. Their addresses are recorded: one that only a journal knows is lost with it.
func (h *sim) recreateNode() {
	p := h.some(func(p *simPod) bool { return !p.sticky() && p.sandbox.whole(p) && !p.leaving && h.isAtWork(p.node) })
	if p == nil {
		return
	}
	n := p.node
	h.calmly(func() { h.allOf(n); h.kubelets() })
	h.logf("Node %s is deleted under its pods", n.name)
	h.touched.journals[n] = true
	h.api.Remove("nodes", n.name)
	if h.registerBeforeItsAgentNotices(n); h.random.IntN(2) == 0 {
		h.calmly(func() { h.pause(h.config.HoldDown.Duration + time.Minute) })
	}
}

// failDisk lets the victim's disk fail just when a pod starts there.
func (h *sim) failDisk() {
	if p := h.some(func(p *simPod) bool { return h.due(p) && !p.leaving && h.isAtWork(p.node) }); p != nil {
		h.victim = p.node
		h.beginTrouble(troubleDisk)
		h.lookAfter(p)
	}
}

// deleteByForceAndAsk deletes a pod by force. Some minutes later its containers still run, and another pod asks for its address.
func (h *sim) deleteByForceAndAsk() {
	before := len(h.left)
	if h.deleteByForce(); len(h.left) == before {
		return
	}
	l := h.left[before]
	n, addrs := l.pod.node, l.sandbox.addrs[simFirst]
	if len(addrs) == 0 || !slices.Contains(h.addressesOf([]string{"four"}, n), addrs[0]) {
		return
	}
	h.calmly(func() {
		h.created++
		rival := h.createStatic(fmt.Sprint("one-", h.created), addrs[0])
		h.bind(rival, n)
		for range 3 {
			h.allOf(n)
			h.pause(2 * time.Minute)
		}
		h.allOf(n)
		h.lookAfter(rival)
	})
}

// deleteSomeBlock deletes a block while no call is under way.
func (h *sim) deleteSomeBlock() {
	h.calmly(func() {})
	deleted := h.faults["block deleted by hand"]
	for _, n := range h.nodes {
		if h.faults["block deleted by hand"] == deleted {
			h.deleteBlock(n)
		}
	}
}

// loseControllers ends both controllers. A pod that requires its address is recreated meanwhile, and so may go anywhere.
func (h *sim) loseControllers() {
	p := h.some(func(p *simPod) bool { return p.requiresItsAddress && h.runsInRack(p) })
	for _, c := range h.controllers {
		h.crashController(c)
	}
	if p != nil {
		h.moveOutOfRack(p)
		h.calmly(func() { h.replacePod(p) })
	}
}

// replacePod lets the kubelet end a pod that has to leave, and the StatefulSet create the next one.
func (h *sim) replacePod(p *simPod) {
	for range 2 {
		if h.pods[p.name] == p && h.due(p) {
			h.lookAfter(p)
		}
	}
	for range 2 * simReplicas * len(h.sets) {
		h.control()
	}
}

// runStatelessPod starts a stateless pod with one address, in place of those that wait.
func (h *sim) runStatelessPod() {
	h.evictAll(func(p *simPod) bool { return !p.sticky() && !p.sandbox.whole(p) })
	h.created++
	h.createPod(simNamespace, fmt.Sprint("one-", h.created), inNet(false))
	h.replacePods()
	h.round()
}

// delayEndpoints lets a stateless pod lose its sandbox, and its node yield the addresses before it writes the endpoint.
func (h *sim) delayEndpoints() {
	p := h.some(func(p *simPod) bool {
		return !p.sticky() && p.adding == nil && p.sandbox.whole(p) && !p.leaving && h.isAtWork(p.node) &&
			slices.ContainsFunc(h.published(), func(name simName) bool { return name.uid == p.uid })
	})
	if p == nil {
		return
	}
	h.victim = p.node
	h.beginTrouble(troubleWrites)
	h.calmly(func() {
		h.loseAddressesUnrecorded(p)
		h.pause(time.Minute)
	})
}
