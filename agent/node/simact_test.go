package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/autopools"
	"github.com/holdfast-ipam/holdfast/internal/controller/fence"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/controller/pins"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

// simAction is something that may happen.
type simAction struct {
	name   string
	weight int
	// fault actions do not happen in runs without faults, needed ones happen
	// in every run, and featured ones in every run that plays their feature.
	fault, needed, featured bool
	do                      func()
}

// node returns a random node.
func (h *sim) node() *simNode { return h.nodes[h.random.IntN(len(h.nodes))] }

func (h *sim) actions() []simAction {
	return []simAction{
		{name: "create", weight: 40, do: h.createStateless},
		{name: "choose", weight: 8, do: h.choose},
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
		{name: "note policy", weight: 25, needed: true, do: h.noteRetention},
		{name: "retained given up", weight: 2, do: h.giveUpRetained},
		{name: "restore", weight: 12, do: h.restore},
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
		{name: "sandbox vanishes", weight: 60, needed: true, do: h.vanishSome},
		{name: "CNI GC", weight: 4, do: func() { h.validate(h.node()) }},

		{name: "boot", weight: 60, needed: true, do: func() { h.bootSome() }},
		{name: "hear", weight: 200, needed: true, do: func() { h.hear(h.node()) }},
		{name: "relist", weight: 5, fault: true, do: func() { h.relist(h.node()) }},
		{name: "heartbeat", weight: 25, needed: true, do: func() { h.beat(h.node()) }},
		{name: "upkeep", weight: 40, needed: true, do: func() { h.upkeep(h.node()) }},
		{name: "endpoint", weight: 60, needed: true, do: func() { h.writeEndpoint(h.node()) }},
		{name: "mend endpoints", weight: 6, needed: true, do: func() { h.mendEndpoints(h.node()) }},
		{name: "list of endpoints", weight: 6, needed: true, do: func() { h.listEndpoints(h.node()) }},
		{name: "endpoint deleted", weight: 4, fault: true, do: h.deleteEndpoint},
		{name: "endpoint restored", weight: 6, fault: true, do: func() { h.restoreEndpoint(h.someElected()) }},
		{name: "leaks", weight: 12, needed: true, do: func() { h.findLeaks(h.node()) }},
		{name: "routed labels", weight: 20, needed: true, do: func() { h.mark(h.node()) }},
		{name: "release by hand", weight: 6, do: func() { h.releaseByHand(h.node()) }},
		{name: "lost blocks", weight: 8, needed: true, do: func() { h.findLost(h.node()) }},
		{name: "agent crash", weight: 8, fault: true, do: func() { h.count("agent crash"); h.crash(h.node()) }},
		{name: "pause", weight: 6, fault: true, do: h.pauseSome},
		{name: "journal lost", weight: 3, fault: true, do: func() { h.loseJournal(h.node()) }},

		{name: "cut", weight: 4, fault: true, do: func() { h.cutOff(h.node()) }},
		{name: "API server away", weight: 2, fault: true, do: func() {
			if h.outdated() || h.isRecovering() {
				return
			}
			h.logf("the API server is away")
			h.count("API server away")
			h.away.Store(true)
		}},
		{name: "power", weight: 3, fault: true, do: func() { h.powerOff(h.node()) }},
		{name: "taint", weight: 20, fault: true, do: func() { h.taint(h.node()) }},
		{name: "Node deleted", weight: 3, fault: true, do: func() { h.deleteNode(h.node()) }},
		{name: "renewal", weight: 10, needed: true, do: h.renewLease},
		{name: "API server set back", weight: 4, fault: true, do: h.restoreEtcd},
		{name: "orphan", weight: 20, needed: true, do: func() { h.endOrphan() }},
		{name: "mend", weight: 100, needed: true, do: h.mend},
		{name: "pool edited", weight: 3, fault: true, do: h.editPool},

		{name: "collect", weight: 30, needed: true, do: func() { h.collect(h.someElected()) }},
		{name: "fence", weight: 15, needed: true, do: func() { h.fence(h.someElected()) }},
		{name: "survey", weight: 30, needed: true, do: func() { h.survey(h.someElected()) }},
		{name: "look for ended pods", weight: 10, needed: true, do: func() { h.releaseEnded(h.someElected()) }},
		{name: "pod from before ends", weight: 3, do: h.strangerEnds},
		{name: "glance", weight: 20, needed: true, do: func() { h.glance(h.someElected()) }},
		{name: "elect", weight: 3, fault: true, do: func() { h.count("another is elected"); h.elect() }},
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
		simAction{name: "take back", weight: 15, do: func() { h.takeBack(h.node()) }},
		simAction{name: "hold claims", weight: 30, do: func() { h.holdClaims(h.someElected()) }})
	add(h.plays.parts,
		simAction{name: "show shared parts", weight: 10, do: h.showShared},
		simAction{name: "renumber", weight: 1, do: func() { h.renumber(h.node()) }},
		simAction{name: "replace node", weight: 3, fault: true, do: func() { h.replace(h.node()) }})
	add(h.plays.deletions,
		simAction{name: "delete pool", weight: 15, do: h.deletePool},
		simAction{name: "end deletion", weight: 8, do: func() { h.endDeletion(h.someElected()) }},
		simAction{name: "delete block", weight: 15, fault: true, do: func() { h.deleteBlock(h.node()) }})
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
	d := []time.Duration{
		time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond, time.Second, 6 * time.Second, 30 * time.Second, 2 * time.Minute,
	}[h.random.IntN(7)]
	if h.isReplayPending() {
		d = min(d, 200*time.Millisecond) // agents have done that within seconds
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
	p := h.someElected().process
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
		return n.agent != nil && n.agent.serving && n.agent.node.UID != n.uid(h)
	})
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
	for _, e := range h.elected {
		if e.process.paused && !h.isRecovering() {
			broken = append(broken, func() { h.logf("%s goes on", e.process.name); e.process.paused = false })
		}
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
			h.api.put("nodes", node)
		})
	}
	return broken
}

// loseJournal replaces an agent's disk while its pods run on. A pod of which
// nothing but the journal tells is safe for the quarantine only, so no such
// pod may be there. Nor may one whose kubelet has yet to say that its sandbox is
// another one: it does so within seconds, which is less than it takes.
func (h *sim) loseJournal(n *simNode) {
	if h.outlived(n) || h.isRecovering() {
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
	if h.random.IntN(3) == 0 {
		h.count("disk replaced")
		n.disk.Replace()
		n.diskOf = ""
		for _, p := range h.pods {
			if p.node == n {
				p.nics = nil // DRANET has lost its record too
			}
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
	h.api.put("nodes", node)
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
	h.api.remove("nodes", n.name)
	h.losePods(n)
	if !n.off && h.random.IntN(2) == 0 {
		token := n.token
		h.register(n) // before its agent has noticed
		n.token = token
	}
}

// deleteEndpoint is a user who deletes the endpoint of a pod that runs. It is
// written again by what the journal knows.
func (h *sim) deleteEndpoint() {
	p := h.some(func(p *simPod) bool { return p.sandbox.whole(p) && !p.leaving && p.adding == nil && !p.hostile() })
	if p == nil || simGet[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()) == nil {
		return
	}
	known := 0
	for _, ifname := range p.interfaces {
		known -= p.families(ifname)
	}
	for _, e := range p.node.disk.Entries() {
		if e.State == lease.Assigned && e.Owner.PodUID == p.uid && e.Detail != nil {
			known++
		}
	}
	if p.node.fresh || p.sandbox.nodeUID != p.node.uid(h) || known < 0 {
		return // nothing else tells what the pod has
	}
	h.logf("the endpoint of %s is deleted by hand", p.name)
	h.count("endpoint deleted by hand")
	h.deleted = append(h.deleted, simGet[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()))
	h.api.remove("spiderendpoints", p.endpoint())
	h.untold[p.identity()] = p.uid
	h.dropHomes(func(at simPlace, home simHome) bool { return at.identity == p.identity() && !p.uses(home.addr) })
}

// simElected is an agent that thinks it is the elected one.
type simElected struct {
	process   *simProcess
	cluster   *cluster.Client
	collector *gc.Collector
	fencer    *fence.Fencer
	surveyor  *survey.Surveyor
	nodes     *simCache[*corev1.Node]
	holder    *pins.IPAMClaimPinner
	watchers  []simWatcher
	// syncer writes automatic pools, and heard has the version of each cache that it reads.
	syncer *autopools.Syncer
	heard  map[string]uint64
	busy   map[string]bool
}

// elect makes another agent the elected one, with a memory of its own. The
// one before may not have noticed.
func (h *sim) elect() {
	h.terms++
	p := newSimProcess(h.simWorld, fmt.Sprintf("gc%d", h.terms))
	e := &simElected{process: p, busy: map[string]bool{}, nodes: newSimCache("nodes", func(*corev1.Node) bool { return true })}
	e.nodes.begin(h.api, h.api.now())
	var err error
	if e.cluster, err = cluster.New(h.clients.config, h.clients.http); err != nil {
		h.t.Fatal(err)
	}
	e.surveyor = survey.New(e.cluster, h.config.Identities())
	h.watchClaims(e)
	e.collector = &gc.Collector{
		Cluster: e.cluster, StatefulSet: h.findSet, Owner: gc.NewWantedPodsLookup(h.clients.kube.REST(), h.config.Identities()), Surveyed: e.surveyor.FetchNeedsNoFirstSurvey,
		Interfaces: gc.NewPodInterfaceLookup(h.clients.kube), Machine: gc.NewVirtualMachineLookup(h.clients.kube.REST(), true), IPAMClaims: e.holder.FindByAddress,
		HasPins: h.hasPins,
	}
	began := time.Now()
	rate := []float64{0.8, 1, 1.25}[h.random.IntN(3)]
	e.fencer = &fence.Fencer{
		Cluster: e.cluster, HoldDown: h.config.HoldDown.Duration,
		Now: func() time.Time { return began.Add(time.Duration(float64(time.Since(began)) * rate)) },
		Node: func(ctx context.Context, name string) (*corev1.Node, error) {
			node, err := h.clients.kube.Nodes().Get(ctx, name, metav1.GetOptions{})
			return node, simNotFound(err)
		},
		Access: func() fence.NamespaceMayUseFunc {
			return (&holder.NamespaceAccessChecker{Cluster: e.cluster}).NamespaceMayUse
		},
		Pods: func(ctx context.Context, node string) ([]corev1.Pod, error) {
			return cluster.ListPodsOnNode(ctx, h.clients.kube, node)
		},
	}
	h.elected = append(h.elected, e)
	if len(h.elected) > 2 {
		h.undone = h.undone && !h.elected[0].busy["deletion"] // only its log has the pool
		h.elected[0].process.dead.Store(true)
		h.elected[0].process.end()
		h.elected = h.elected[1:]
		h.director.Reap()
	}
}

// hasPins is a controller's look into its cache of blocks.
func (h *sim) hasPins(namespace, name string) bool {
	return slices.ContainsFunc(simAll[*v1alpha1.IPBlock](h.api, "ipblocks"), func(b *v1alpha1.IPBlock) bool {
		return slices.ContainsFunc(b.Spec.Pins, func(p v1alpha1.Pin) bool { return p.Pod == namespace+"/"+name && p.Kind != lease.KindPod })
	})
}

// findSet is the quorum read of a StatefulSet.
func (h *sim) findSet(ctx context.Context, namespace, name string) (gc.StatefulSet, error) {
	set, err := h.clients.kube.StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return gc.StatefulSet{}, simNotFound(err)
	}
	return gc.StatefulSetOf(set), nil
}

func simNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return lease.ErrNotFound
	}
	return err
}

func (h *sim) someElected() *simElected { return h.elected[h.random.IntN(len(h.elected))] }

// collect judges a block, or an endpoint. Caches tell a controller where
// to look; here it looks anywhere.
func (h *sim) collect(e *simElected) {
	if e.process.paused {
		return
	}
	blocks, endpoints := h.storedBlocks(), h.storedEndpoints()
	i := h.random.IntN(len(blocks) + len(endpoints) + 1)
	switch {
	case i < len(blocks):
		h.collectBlock(e, blocks[i].Name())
	case i < len(blocks)+len(endpoints):
		h.collectEndpoint(e, endpoints[i-len(blocks)].Namespace, endpoints[i-len(blocks)].Pod)
	}
}

func (h *sim) collectBlock(e *simElected, name string) {
	if e.busy[name] {
		return
	}
	e.busy[name] = true
	h.begin(e.process, "collect "+name, func(ctx context.Context) error {
		_, err := e.collector.RemoveUnneededPins(ctx, name, nil)
		return err
	}, func(error) { e.busy[name] = false })
}

func (h *sim) collectEndpoint(e *simElected, namespace, pod string) {
	if e.busy[pod] {
		return
	}
	e.busy[pod] = true
	h.begin(e.process, "collect endpoint "+pod, func(ctx context.Context) error {
		_, err := e.collector.CleanUpEndpoint(ctx, namespace, pod)
		return err
	}, func(error) { e.busy[pod] = false })
}

// restoreEndpoint is a controller that has heard of a deletion, however late.
func (h *sim) restoreEndpoint(e *simElected) {
	if e.process.paused || len(h.deleted) == 0 {
		return
	}
	deleted, err := cluster.FromSpiderEndpoint(h.deleted[h.random.IntN(len(h.deleted))])
	if err != nil || !deleted.Sticky || e.busy[deleted.Pod] {
		return
	}
	e.busy[deleted.Pod] = true
	h.begin(e.process, "restore endpoint "+deleted.Pod, func(ctx context.Context) error {
		return e.collector.RecreateEndpoint(ctx, deleted)
	}, func(error) { e.busy[deleted.Pod] = false })
}

// glance tells a controller's fencer what its cache of Nodes hears.
func (h *sim) glance(e *simElected) {
	if behind := e.nodes.behind(h.api); behind > 0 && !h.away.Load() {
		e.nodes.hear(h.api, 1+h.random.IntN(behind))
	}
	for lessee := range h.lessees() {
		node, _ := e.nodes.store.get(lessee.Name)
		e.fencer.ObserveNode(lessee, node)
	}
}

// lessees are the nodes that lease anything, with the blocks.
func (h *sim) lessees() map[lease.Node][]string {
	of := map[lease.Node][]string{}
	for _, b := range h.storedBlocks() {
		for _, l := range b.Leases {
			of[l.Node] = append(of[l.Node], b.Name())
		}
	}
	return of
}

// fence ends leases of nodes that are gone. A runtime gives a sandbox up before a
// hold-down is over, but here one clock may run half as fast again as another: one
// that an earlier Node's agent has begun to answer comes first.
func (h *sim) fence(e *simElected) {
	begun := slices.ContainsFunc(h.names(), func(name string) bool {
		p := h.pods[name]
		return p.sandbox != nil && !p.sandbox.whole(p) && p.sandbox.nodeUID != p.node.uid(h)
	})
	if e.process.paused || e.busy["fence"] || begun {
		return
	}
	e.busy["fence"] = true
	lessees := h.lessees()
	h.begin(e.process, "fence", func(ctx context.Context) error {
		var errs []error
		for _, b := range sortedLessees(lessees) {
			_, err := e.fencer.Fence(ctx, b, lessees[b])
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	}, func(error) { e.busy["fence"] = false })
}

// collectOwned is the garbage collector of Kubernetes: an endpoint goes with
// the pod that owns it.
func (h *sim) collectOwned() {
	h.collectOperators()
	for _, e := range h.storedEndpoints() {
		pod := simGet[*corev1.Pod](h.api, "pods", e.Namespace+"/"+e.Pod)
		ownerless := e.Namespace == simTenant && e.EndsWith != lease.Reference{}
		if (!e.Sticky || ownerless) && (pod == nil || string(pod.UID) != e.PodUID) {
			h.logf("endpoint %s goes with its pod", e.Pod)
			h.api.remove("spiderendpoints", e.Namespace+"/"+e.Pod)
		}
	}
}
