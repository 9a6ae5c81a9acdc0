package sim

import (
	"fmt"
	"math"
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
		{name: "disk full", weight: 2, do: h.fillDiskAndDrain},
		{name: "ADD given up", weight: 1, do: h.giveUp},
		{name: "late ADD", weight: 1, do: h.lateAdd},
		{name: "delete by force", weight: 2, do: h.deleteByForceAndAsk, prepare: h.runStatelessPod},
		{name: "supersede", weight: 3, do: h.supersedeSome},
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
		{name: "API server set back under rivals", weight: 2, do: h.restoreEtcdUnderRivals},
		{name: "block deleted", weight: 1, do: h.deleteSomeBlock},
		{name: "controller crash", weight: 1, do: func() { h.crashController(h.someController()) }},
		{name: "controllers down", weight: 1, do: h.loseControllers},
		{name: "second leader", weight: 1, do: h.expireLeaseEarly},
		{name: "watch lags", weight: 2, do: h.holdWatch},
		{name: "agent hears late of a lease", weight: 2, do: h.hearLateOfLease},
		{name: "agent hears late of a move", weight: 2, do: h.hearLateOfMove},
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

func (h *sim) areAllAtWork() bool {
	return !slices.ContainsFunc(h.nodes, func(n *simNode) bool { return !h.isAtWork(n) })
}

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

// failDisk lets the victim's disk fail just when pods start there.
func (h *sim) failDisk() {
	if !h.isAtWork(h.victim) {
		return
	}
	h.beginTrouble(troubleDisk)
	for range 3 {
		p := h.bindNewPod(simWide(), h.victim)
		h.victim.agent.pods.hear(h.api, math.MaxInt)
		h.lookAfter(p)
	}
}

// startDespiteLag sends the ADD of a pod whose agent has all but its blocks in its caches, and has prepared nothing.
func (h *sim) startDespiteLag(p *simPod) {
	if h.beatAll(); h.pods[p.name] == p && h.due(p) && h.isAtWork(p.node) {
		for _, w := range p.node.agent.watchers {
			if w.name() != "ipblocks" {
				w.hear(h.api, math.MaxInt)
			}
		}
		h.lookAfter(p)
		h.drain()
	}
}

func (h *sim) hearOfAllButBlocks(n *simNode) {
	h.beatAll()
	for i := 0; n.agent != nil && i < len(n.agent.watchers); i++ {
		if w := n.agent.watchers[i]; w.name() != "ipblocks" {
			w.hear(h.api, math.MaxInt)
			h.notify(n, w)
			h.drain()
		}
	}
}

// hearLateOfLease lets the victim lease an address and yield it. Only then does its watch report the lease, and the next
// pod comes.
func (h *sim) hearLateOfLease() {
	n := h.victim
	if !h.areAllAtWork() {
		return
	}
	h.calmly(func() {
		network := h.newTinyNetwork(h.unusedAddress())
		h.pause(simControllerDelay)
		h.allOf(n)
		first := h.bindNewPod(network, n)
		h.startDespiteLag(first)
		h.endPod(first)
		for range 3 {
			h.pause(time.Minute)
			h.hearOfAllButBlocks(n)
			h.upkeep(n)
			h.drain()
		}
		if !h.isAtWork(n) {
			return
		}
		blocks := n.agent.watchers[len(n.agent.watchers)-1]
		for blocks.behind(h.api) > 0 && !blocks.waits() {
			blocks.hear(h.api, 1)
		}
		h.notify(n, blocks)
		h.drain()
		h.startDespiteLag(h.bindNewPod(network, n))
	})
}

// hearLateOfMove moves a StatefulSet's pod away from the victim, scales it away, and lets another pod get its address. It
// comes back before the victim has heard of all that.
func (h *sim) hearLateOfMove() {
	n, other, s := h.victim, h.node(), h.someSet()
	if n == other || !h.areAllAtWork() || !h.hasOwnTemplate(s) || s.operator {
		return
	}
	h.calmly(func() {
		network, was := h.newTinyNetwork(h.unusedAddress()), s.template
		h.pause(simControllerDelay)
		s.template, s.retention = simTemplate{"net1": network}, ""
		name := fmt.Sprint(s.name, "-", simReplicas)
		startOn := func(n *simNode) {
			h.scale(s, simReplicas, 1)
			h.endPod(h.pods[name])
			p := h.member(s, simReplicas)
			p.set = s
			h.create(p)
			h.bind(p, n)
			h.startDespiteLag(p)
		}
		startOn(n)
		startOn(other)
		h.scale(s, 0, 0)
		h.endPod(h.pods[name])
		for range 3 {
			h.beatAll() // An agent that is late with that reads its blocks again.
			h.pause(30 * time.Second)
			h.allOf(other)
		}
		h.startDespiteLag(h.bindNewPod(network, other))
		startOn(n)
		s.template = was
		h.scale(s, 0, 2)
	})
}

// endPod ends a pod, which may be nil or gone, and sends the DELs of the agents that run.
func (h *sim) endPod(p *simPod) {
	if p == nil || h.pods[p.name] != p {
		return
	}
	if h.leave(p); p.node == nil {
		return
	}
	h.kill(p)
	for i := range slices.Backward(h.dels) {
		h.deliver(i)
	}
	h.drain()
	h.gone(p)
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

// restoreEtcdUnderRivals restores a snapshot in which two pods wait for one address. One has got it since, and its
// agent is the last to start anew.
func (h *sim) restoreEtcdUnderRivals() {
	slow, fast := h.victim, h.node()
	if slow == fast || !h.areAllAtWork() {
		return
	}
	var snapshot uint64
	var rival *simPod
	h.calmly(func() {
		network := h.newTinyNetwork(h.unusedAddress())
		h.pause(simControllerDelay)
		first := h.bindNewPod(network, slow)
		rival, snapshot = h.bindNewPod(network, fast), h.api.Version()
		h.allOf(slow)
		h.lookAfter(first)
		h.drain()
		h.pause(2 * simControllerDelay)
	})
	if !h.isSound(snapshot) {
		return
	}
	h.restoreEtcdTo(snapshot)
	h.crash(slow)
	for range 15 {
		h.restartAgents()
		if h.pods[rival.name] == rival && h.due(rival) && h.isAtWork(fast) {
			h.lookAfter(rival)
		}
		h.passCallsOfAgents()
		h.flow(time.Second)
	}
	h.boot(slow)
}

// passCallsOfAgents lets their calls go on until all wait for a timer.
func (h *sim) passCallsOfAgents() {
	for gates := h.ready(false); len(gates) > 0; gates = h.ready(false) {
		h.pass(gates[0])
	}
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
