package sim

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// simAction is something that may happen.
type simAction struct {
	name   string
	weight int
	// fault actions happen at random only in the mode any. needed ones happen
	// in every run, and featured ones in every run that plays their feature.
	fault, needed, featured bool
	do                      func()
	// prepare brings about the situation in which the action matters. It is called in the mode one, at rest. It may be nil.
	prepare func()
}

// node returns a random node.
func (h *sim) node() *simNode { return h.nodes[h.random.IntN(len(h.nodes))] }

func (h *sim) actions() []simAction {
	return []simAction{
		{name: "create", weight: 40, do: h.createStateless},
		{name: "choose", weight: 8, do: h.choose},
		{name: "name", weight: 3, do: h.changeNamer},
		{name: "scale", weight: 16, do: func() {
			s := h.sets[h.random.IntN(len(h.sets))]
			h.scale(s, s.start, int32(h.random.IntN(simReplicas+1)))
		}},
		{name: "move start", weight: 3, do: func() {
			s := h.sets[h.random.IntN(len(h.sets))]
			h.scale(s, int32(h.random.IntN(simReplicas)), s.replicas)
		}},
		{name: "delete set", weight: 3, do: func() { h.deleteSet(h.sets[h.random.IntN(len(h.sets))]) }},
		{name: "change networks", weight: 3, do: h.changeNetworks},
		{name: "retain", weight: 6, do: h.retain},
		{name: "retained given up", weight: 2, do: h.giveUpRetained},
		{name: "restore", weight: 12, do: h.restore},
		{name: "opt out", weight: 3, do: func() { h.optOut(oneOf(h, h.sets...), h.random.Int32N(simReplicas)) }},
		{name: "control", weight: 60, needed: true, do: h.control},
		{name: "schedule", weight: 100, needed: true, do: h.schedule},
		{name: "kubelet", weight: 300, needed: true, do: h.kubelet},
		{name: "evict", weight: 25, do: h.evict},
		{name: "complete", weight: 8, do: h.complete},
		{name: "tear down", weight: 20, do: h.tearDown},
		{name: "DEL", weight: 60, needed: true, do: h.deliverDel},
		{name: "ADD given up", weight: 8, fault: true, do: h.giveUp},
		{name: "ADD repeated", weight: 8, do: h.addAgain},
		{name: "late ADD", weight: 4, fault: true, do: h.lateAdd},
		{name: "delete by force", weight: 20, fault: true, do: func() {
			if !h.isRecovering() {
				h.deleteByForce()
			}
		}},
		{name: "supersede", weight: 15, fault: true, do: h.supersedeSome},
		{name: "sandbox vanishes", weight: 60, needed: true, do: h.vanishSome},
		{name: "CNI GC", weight: 4, do: func() { h.validate(h.node()) }},

		{name: "boot", weight: 60, needed: true, do: func() { h.bootSome() }},
		{name: "next agent", weight: 20, needed: true, do: h.upgradeNextAgent},
		{name: "hear", weight: 200, needed: true, do: func() { h.hear(h.node()) }},
		{name: "relist", weight: 5, fault: true, do: func() { h.relist(h.node()) }},
		{name: "heartbeat", weight: 25, needed: true, do: func() { h.beat(h.node()) }},
		{name: "upkeep", weight: 40, needed: true, do: func() { h.upkeep(h.node()) }},
		{name: "endpoint", weight: 60, needed: true, do: func() { h.writeEndpoint(h.node()) }},
		{name: "mend endpoints", weight: 6, needed: true, do: func() { h.mendEndpoints(h.node()) }},
		{name: "list of endpoints", weight: 6, needed: true, do: func() { h.listEndpoints(h.node()) }},
		{name: "endpoint deleted", weight: 4, fault: true, do: h.deleteEndpoint},
		{name: "leaks", weight: 12, needed: true, do: func() { h.findLeaks(h.node()) }},
		{name: "withdrawals", weight: 20, needed: true, do: func() { h.withdrawAddresses(h.node()) }},
		{name: "routed labels", weight: 20, needed: true, do: func() { h.mark(h.node()) }},
		{name: "release by hand", weight: 6, do: func() { h.releaseByHand(h.node()) }},
		{name: "lost blocks", weight: 8, needed: true, do: func() { h.findLost(h.node()) }},
		{name: "agent crash", weight: 8, fault: true, do: func() { h.count("agent crash"); h.crash(h.node()) }},
		{name: "pause", weight: 6, fault: true, do: h.pauseSome},
		{name: "journal lost", weight: 3, fault: true, do: func() { h.loseJournal(h.node()) }},

		{name: "cut", weight: 4, fault: true, do: func() { h.cutOff(h.node()) }},
		{name: "API server away", weight: 2, fault: true, do: h.loseAPIServer},
		{name: "power", weight: 3, do: func() { h.powerOff(h.node()) }},
		{name: "taint", weight: 20, do: func() { h.taint(h.node()) }},
		{name: "Node deleted", weight: 3, fault: true, do: func() { h.deleteNode(h.node()) }},
		{name: "renewal", weight: 10, needed: true, do: h.hearOfRenewal},
		{name: "API server set back", weight: 10, fault: true, do: h.restoreEtcd},
		{name: "orphan", weight: 20, needed: true, do: func() { h.endOrphan() }},
		{name: "mend", weight: 100, needed: true, do: h.mend},
		{name: "pool edited", weight: 3, do: h.editPool},

		{name: "pod from before ends", weight: 3, do: h.strangerEnds},
		{name: "controller crash", weight: 2, fault: true, do: func() { h.crashController(h.someController()) }},
		{name: "controller stopped", weight: 2, do: func() { h.stopController(h.someController()) }},
		{name: "controller started", weight: 40, needed: true, do: func() { h.startController(h.someController()) }},
		{name: "second leader", weight: 2, fault: true, do: h.expireLeaseEarly},
		{name: "watch lags", weight: 12, fault: true, do: h.holdWatch},
		{name: "moment", weight: 80, needed: true, do: h.passMoment},
		{name: "owner GC", weight: 10, needed: true, do: h.collectOwned},
		{name: "time", weight: 40, needed: true, do: h.passTime},
	}
}

// featureActions returns what may happen with the features that a run plays.
func (h *sim) featureActions() (all []simAction) {
	add := func(plays bool, actions ...simAction) {
		for _, a := range actions {
			if a.featured = true; plays {
				all = append(all, a)
			}
		}
	}
	add(h.plays.networks || h.plays.nics, simAction{name: "new template", weight: 12, do: h.changeNetworks})
	add(h.plays.group, simAction{name: "miss webhook", weight: 12, fault: true, do: h.missWebhook})
	add(h.plays.machines,
		simAction{name: "start machine", weight: 40, do: h.withMachine(h.startMachine)},
		simAction{name: "stop machine", weight: 4, do: h.withMachine(h.stopMachine)},
		simAction{name: "delete machine", weight: 3, do: h.withMachine(h.deleteMachine)},
		simAction{name: "change machine", weight: 8, do: h.withMachine(h.changeMachine)},
		simAction{name: "migrate", weight: 40, do: h.withMachine(h.migrate)},
		simAction{name: "end migration", weight: 20, do: h.withMachine(h.endMigration)},
		simAction{name: "status of claims", weight: 15, do: func() { h.writeClaims(h.node()) }})
	add(h.plays.machines && h.plays.claims, simAction{name: "fill claim", weight: 60, do: h.fillClaims})
	add(h.plays.machines || h.plays.tenant,
		simAction{name: "take back", weight: 15, do: func() { h.takeBack(h.node()) }})
	add(h.plays.parts,
		simAction{name: "renumber", weight: 1, do: func() { h.renumber(h.node()) }},
		simAction{name: "replace node", weight: 3, fault: true, do: func() { h.replace(h.node()) }})
	add(h.plays.deletions,
		simAction{name: "delete pool", weight: 15, do: h.deletePool},
		simAction{name: "delete block", weight: 40, fault: true, do: func() { h.deleteBlock(h.node()) }})
	add(h.plays.names,
		simAction{name: "control slices", weight: 50, do: h.controlSlices},
		simAction{name: "create Services again", weight: 2, do: func() { h.createServices(oneOf(h, simNamespaces()...)) }},
		simAction{name: "lose network", weight: 12, do: h.loseSomeNetwork})
	add(h.plays.hosts, h.hostActions()...)
	add(h.plays.racks, h.placementActions()...)
	add(h.plays.duties, h.dutyActions()...)
	add(h.plays.subnets, h.subnetActions()...)
	add(h.plays.exports, h.exportActions()...)
	add(h.plays.renumbers, h.renumberActions()...)
	add(h.plays.tenant,
		simAction{name: "intrude", weight: 30, do: h.intrude},
		simAction{name: "feign", weight: 60, do: h.feign},
		simAction{name: "tamper", weight: 25, do: h.tamper},
		simAction{name: "decoy", weight: 15, do: h.decoy},
		simAction{name: "forge claim", weight: 2, do: h.forgeClaim},
		simAction{name: "resurvey", weight: 4, do: h.resurvey})
	return all
}

// act begins something new.
func (h *sim) act() {
	total := 0
	for _, a := range h.acts {
		total += a.weight * h.moods[a.name]
	}
	draw := h.random.IntN(total)
	for _, a := range h.acts {
		if draw -= a.weight * h.moods[a.name]; draw < 0 {
			a.do()
			return
		}
	}
}

func (h *sim) passTime() {
	h.passOneOf(time.Millisecond, 20*time.Millisecond, 200*time.Millisecond, time.Second, 6*time.Second, 30*time.Second, 2*time.Minute)
}

// passMoment lets one of the delays pass with which the controller queues its work.
func (h *sim) passMoment() {
	h.passOneOf(100*time.Millisecond, 100*time.Millisecond, time.Second, 3*time.Second)
}

func (h *sim) passOneOf(times ...time.Duration) {
	d := oneOf(h, times...)
	if h.isReplayPending() {
		d = min(d, 200*time.Millisecond) // agents have done that within seconds
	} else if h.areBlocksLeft() {
		d = min(d, 3*time.Second)
	}
	h.logf("%s pass", d)
	h.pause(d)
}

func (h *sim) bootSome() {
	if n := h.node(); n.agent == nil && !n.off {
		if n.object(h) == nil && !n.cut() && !h.away.Load() {
			h.register(n)
		}
		h.boot(n)
	}
}

func (h *sim) pauseSome() {
	if h.isRecovering() {
		return
	}
	p := h.someController().process
	if a := h.node().agent; a != nil && h.random.IntN(2) == 0 {
		p = a.process
	}
	p.paused = true
	h.logf("%s is paused", p.name)
	h.count("process paused")
}

// outdated reports whether an agent has not noticed that its Node is another
// one. What it assigns then, no component knows before a kubelet reports it: that
// kubelets do within half a hold-down is what fencing counts on.
func (h *sim) outdated() bool {
	return slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return n.agent != nil && n.agent.serving && n.agent.Node.UID != n.uid(h)
	})
}

func (h *sim) loseAPIServer() {
	if h.outdated() || h.isRecovering() {
		return
	}
	h.logf("the API server is away")
	h.count("API server away")
	h.away.Store(true)
	h.disconnectControllers()
}

// cutOff cuts a node off from the API server.
func (h *sim) cutOff(n *simNode) {
	if h.outdated() || h.isRecovering() {
		return
	}
	h.logf("node %s is cut off", n.name)
	h.count("node cut off")
	n.running.Load().cut.Store(true)
}

// mend puts one thing in order that is not.
func (h *sim) mend() {
	var broken []func()
	if h.away.Load() {
		broken = append(broken, func() { h.logf("the API server is back"); h.away.Store(false) })
	}
	for _, c := range h.controllers {
		if c.process.paused {
			broken = append(broken, func() { h.logf("%s goes on", c.process.name); c.process.paused = false })
		}
	}
	if h.heldWatch != "" {
		broken = append(broken, func() { h.logf("the watches of %s go on", h.heldWatch); h.heldWatch = "" })
	}
	for _, n := range h.nodes {
		broken = append(broken, h.brokenAt(n)...)
	}
	if len(broken) > 0 {
		broken[h.random.IntN(len(broken))]()
	}
}

func (h *sim) brokenAt(n *simNode) (broken []func()) {
	if n.cut() {
		broken = append(broken, func() { h.logf("node %s is not cut off any more", n.name); n.running.Load().cut.Store(false) })
	}
	if a := n.agent; a != nil && a.process.paused {
		broken = append(broken, func() { h.logf("%s goes on", a.process.name); a.process.paused = false })
	}
	if n.off {
		broken = append(broken, func() { h.logf("node %s has power", n.name); n.off = false })
	}
	if node := n.object(h); node != nil && len(node.Spec.Taints) > 0 {
		broken = append(broken, func() {
			h.logf("node %s is in service again", n.name)
			node = node.DeepCopy()
			node.Spec.Taints = nil
			h.api.Put("nodes", node)
		})
	}
	return broken
}

// loseJournal replaces an agent's disk while its pods run on. A pod of which
// nothing but the journal tells gets no records again, so no such
// pod may be there, only a sandbox without a pod. Nor may one whose kubelet has yet to say that its sandbox is
// another one: it does so within seconds, which is less than it takes.
func (h *sim) loseJournal(n *simNode) {
	if h.isRecovering() {
		return
	}
	reported := map[string]bool{}
	for _, e := range h.storedEndpoints() {
		for _, a := range e.Addresses {
			reported[e.PodUID+" "+a.Interface+" "+a.Addr.String()] = true
		}
	}
	for _, name := range h.names() {
		p := h.pods[name]
		if p.node != n || p.finished {
			continue
		}
		if h.report(p); p.adding != nil || p.reported != nil && p.reported != p.sandbox {
			return
		}
		has := p.nics
		if p.sandbox != nil {
			has = p.sandbox.addrs
		}
		for ifname, addrs := range has {
			for _, addr := range addrs {
				if !reported[p.uid+" "+ifname+" "+addr.String()] {
					return
				}
			}
		}
	}
	h.logf("node %s loses its journal", n.name)
	h.count("journal lost")
	h.touched.journals[n] = true
	h.crash(n)
	n.disk.Replace()
	n.diskOf = ""
}

// powerOff switches a machine off, with all that runs on it.
func (h *sim) powerOff(n *simNode) {
	if n.off || h.isRecovering() {
		return
	}
	h.logf("node %s has no power", n.name)
	h.count("machine off")
	n.off = true
	h.crash(n)
	for _, name := range h.names() {
		if p := h.pods[name]; p.node == n {
			h.kill(p)
		}
	}
	h.vanishAt(n)
	h.emptyNetns(n)
	if h.mode != modeOne && h.random.IntN(3) == 0 {
		h.replaceDisk(n)
	}
}

func (h *sim) replaceDisk(n *simNode) {
	h.logf("the disk of node %s is replaced", n.name)
	h.count("disk replaced")
	h.touched.journals[n] = true
	n.disk.Replace()
	n.diskOf = ""
	for _, p := range h.pods {
		if p.node == n {
			p.nics = nil // DRANET has lost its record too
		}
	}
}

// taint declares a machine that is off out of service, which ends its pods.
func (h *sim) taint(n *simNode) {
	node := n.object(h)
	if node == nil || !n.off || len(node.Spec.Taints) > 0 {
		return
	}
	h.logf("node %s is out of service", n.name)
	h.count("out-of-service taint")
	node = node.DeepCopy()
	node.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
	h.api.Put("nodes", node)
	h.losePods(n)
}

// losePods deletes the pods of a node by force: nothing of them runs.
func (h *sim) losePods(n *simNode) {
	h.loseDecoys(n)
	for _, name := range h.names() {
		if p := h.pods[name]; p.node == n {
			h.gone(p)
		}
	}
}

// deleteNode deletes the Node of a machine that is off or runs no pod.
func (h *sim) deleteNode(n *simNode) {
	if n.object(h) == nil || n.cut() || h.away.Load() || h.outlived(n) || h.isRecovering() {
		return
	}
	for _, p := range h.pods {
		if p.node == n && (p.sandbox != nil || p.adding != nil) {
			return
		}
	}
	h.logf("Node %s is deleted", n.name)
	h.count("Node deleted")
	h.touched.journals[n] = true
	h.api.Remove("nodes", n.name)
	h.losePods(n)
	if !n.off && h.random.IntN(2) == 0 {
		h.registerBeforeItsAgentNotices(n)
	}
}

func (h *sim) registerBeforeItsAgentNotices(n *simNode) {
	token := n.token
	h.register(n)
	n.token = token
}

// deleteEndpoint is a user who deletes the endpoint of a pod that runs. It is
// written again by what the journal knows.
func (h *sim) deleteEndpoint() {
	p := h.some(func(p *simPod) bool { return p.sandbox.whole(p) && !p.leaving && p.adding == nil && !p.hostile() })
	if p == nil || memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()) == nil {
		return
	}
	known := 0
	for _, ifname := range p.interfaces {
		known -= p.families(ifname)
	}
	for _, e := range p.node.disk.Entries() {
		if e.State == lessee.Assigned && e.Owner.PodUID == p.uid && e.Detail != nil {
			known++
		}
	}
	if p.node.fresh || p.sandbox.nodeUID != p.node.uid(h) || known < 0 {
		return // nothing else tells what the pod has
	}
	if e := memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()); h.plays.exports && e.Spec != nil && e.Spec.Backup != nil && h.random.IntN(2) == 0 {
		h.replaceWithExport(e)
	} else {
		h.logf("the endpoint of %s is deleted by hand", p.name)
		h.count("endpoint deleted by hand")
		h.api.Remove("spiderendpoints", p.endpoint())
	}
	h.untold[p.identity()] = p.uid
	h.waiveHomes(endpointDeleted, func(at simPlace, home simHome) bool { return at.identity == p.identity() && !p.uses(home.addr) })
}

// collectOwned is the garbage collector of Kubernetes: an endpoint goes with
// the pod that owns it.
func (h *sim) collectOwned() {
	h.collectOperators()
	for _, e := range h.storedEndpoints() {
		pod := memapi.Get[*corev1.Pod](h.api, "pods", e.Namespace+"/"+e.Pod)
		ownerless := e.Namespace == simTenant && e.EndsWith != lease.Reference{}
		if (!e.Sticky || ownerless) && (pod == nil || string(pod.UID) != e.PodUID) {
			h.logf("endpoint %s goes with its pod", e.Pod)
			h.api.Remove("spiderendpoints", e.Namespace+"/"+e.Pod)
		}
	}
}
