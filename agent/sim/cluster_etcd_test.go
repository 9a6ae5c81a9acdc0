package sim

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/lease/lessee"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// etcd is restored from a snapshot: all objects are as they were, and sandboxes and disks are
// not. Controllers and kubelets go by the objects. A kubelet ends a pod that is younger than the
// snapshot within the grace period. Agents may crash meanwhile, but each of them runs again within
// seconds, because no promise is made for a node that is cut off all the while. Neither is one
// for a Node object that is younger than the snapshot.

// simLog hears of the end of [journalReplay.run]'s first part.
type simLog struct {
	slog.Handler
	node *simNode
}

func (simLog) Enabled(context.Context, slog.Level) bool { return true }

func (l simLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == agent.JournalReplayedMessage {
		l.node.replayed.Store(true)
		for a := range r.Attrs {
			l.node.hasBlocksLeft.Store(a.Value.Int64() > 0)
		}
	}
	return nil
}

// hearOfRenewal shows the election's Lease to every agent that can hear of it.
func (h *sim) hearOfRenewal() {
	l := h.electionLease()
	if l == nil {
		return
	}
	for _, n := range h.nodes {
		if a := n.agent; a != nil && a.started && !a.deaf && !a.process.paused && !n.cut() && !h.away.Load() {
			a.History.ObserveLease(l)
		}
	}
}

// wasRenewedSince reports whether the election's Lease existed at a version, and was renewed since. An early election
// is no renewal for the earlier leader, which has not heard of it: the manual asks for a snapshot that is ten seconds old.
func (h *sim) wasRenewedSince(version uint64) bool {
	old, _ := h.api.At("leases", version)[simLeaseKey].(*coordinationv1.Lease)
	if old == nil {
		return false
	}
	haveTwoLeaders := h.controllers[0].process.leads.Load() && h.controllers[1].process.leads.Load()
	isUnheard := haveTwoLeaders && old.Spec.RenewTime != nil && time.Since(old.Spec.RenewTime.Time) < 10*time.Second
	return !isUnheard && restore.RecordFromLease(old).Renewals < restore.RecordFromLease(h.electionLease()).Renewals
}

// isReplayPending reports whether an agent has yet to replay its journal, and isRecovering whether
// new assignments have yet to begin somewhere.
func (h *sim) isReplayPending() bool {
	return h.setBacks > 0 && slices.ContainsFunc(h.nodes, func(n *simNode) bool { return !n.replayed.Load() })
}

func (h *sim) isRecovering() bool {
	return h.isReplayPending() || h.setBacks > 0 && time.Since(h.restoredAt) < 2*restore.JournalReplayWait
}

// areBlocksLeft reports whether an agent still has the time to replay addresses that another node had to yield first.
func (h *sim) areBlocksLeft() bool {
	return time.Since(h.restoredAt) < restore.JournalReplayWait && slices.ContainsFunc(h.nodes, func(n *simNode) bool { return n.hasBlocksLeft.Load() })
}

// restoreEtcd restores the API server's objects to an earlier version. All agents have seen a
// renewal since, so that they know: the latest renewal is ten seconds old at most.
func (h *sim) restoreEtcd() {
	then := h.api.Version() - min(h.api.Version(), uint64(1+h.random.IntN(250)))
	if h.mode == modeOne { // An earlier snapshot would bring an earlier fault back.
		then = h.touched.since + h.random.Uint64N(h.api.Version()-h.touched.since+1)
	}
	if then <= h.founded || h.away.Load() || h.isRecovering() || !h.isSound(then) {
		return
	}
	h.restoreEtcdTo(then)
}

func (h *sim) restoreEtcdTo(then uint64) {
	h.hearOfRenewal()
	bump := h.random.IntN(2) == 0
	h.logf("the API server is set back by %d changes, bump %t", h.api.Version()-then, bump)
	h.count(map[bool]string{false: "API server set back", true: "API server set back and bumped"}[bump])
	h.api.Restore(then, bump)
	h.founded = h.api.Version()
	h.setBacks++
	h.restores.Add(1)
	h.restoredAt = time.Now()
	for _, n := range h.nodes {
		n.replayed.Store(false)
		n.hasBlocksLeft.Store(false)
		number, _ := strconv.Atoi(n.object(h).Labels[v2beta1.LabelNodeNumber]) // written by [simNode.labels]
		h.setNumber(n, number)
		if n.agent != nil {
			n.agent.deaf = true
			n.agent.History.RequestRestoreCheck()
		}
	}
	h.disconnectControllers()
	h.undone = false
	h.forgetPinsOfAbsentPods()
	h.notePinsWithoutRecords()
	clear(h.noted)
	h.restoreSets()
	h.restorePods()
	h.restoreHomes()
	for _, p := range slices.Concat(slices.Collect(maps.Values(h.pods)), h.orphans) {
		p.sawRestore = true
	}
}

// forgetPinsOfAbsentPods drops what the judge demands of pins that only a block knows.
func (h *sim) forgetPinsOfAbsentPods() {
	clear(h.claimed)
	clear(h.requested)
	clear(h.awaited)
	clear(h.promised)
}

// isSound reports whether every node is at work, is the same as at the version, has no sandbox
// that outlives its pod, and knows which addresses have moved away, and whether the pods of
// another IPAM are the same. Holdfast had been installed by then.
func (h *sim) isSound(then uint64) bool {
	old, pods := h.api.At("nodes", then), h.api.At("pods", then)
	maps.DeleteFunc(pods, func(_ string, pod memapi.Object) bool { return !isStranger(pod.GetName()) })
	hasSameStrangers := len(pods) == len(h.strangers) && !slices.ContainsFunc(h.strangers, func(s *simStranger) bool {
		key := s.namespace + "/" + s.name
		return pods[key] == nil || pods[key].GetUID() != memapi.Get[memapi.Object](h.api, "pods", key).GetUID()
	})
	blocks := h.blocksByPrefix()
	movedUnseen := func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
			b := blocks[lease.BlockOf(e.Addr)]
			return e.State == lessee.Assigned && !e.Moved && !b.LeasedTo(n.uid(h)).Has(lease.Offset(e.Addr))
		})
	}
	return h.wasRenewedSince(then) && hasSameStrangers && !slices.ContainsFunc(h.nodes, movedUnseen) && !slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		o, _ := old[n.name].(*corev1.Node)
		return o == nil || string(o.UID) != n.uid(h) || len(o.Spec.Taints) > 0 ||
			h.outlived(n) || n.off || n.cut() || n.fresh || n.agent == nil || !n.agent.started || n.agent.process.paused || n.agent.Node.UID != n.uid(h)
	})
}

func (h *sim) restoreSets() {
	for _, s := range h.sets {
		set := memapi.Get[*appsv1.StatefulSet](h.api, s.resource(), simNamespace+"/"+s.name)
		if s.exists = set != nil && set.DeletionTimestamp == nil; !s.exists {
			h.api.Remove(s.resource(), simNamespace+"/"+s.name)
		} else {
			s.start, s.replicas, s.retention = set.Spec.Ordinals.Start, *set.Spec.Replicas, set.Annotations[identity.RetentionAnnotation]
		}
	}
}

// restorePods makes the pods agree with the API server's. A sandbox goes on if its pod is there, on
// the same node.
func (h *sim) restorePods() {
	before := h.pods
	h.pods = map[string]*simPod{}
	for _, pod := range memapi.All[*corev1.Pod](h.api, "pods") {
		if isStranger(pod.Name) || isDecoy(pod.Name) || pod.Namespace == policytest.Namespace {
			continue
		}
		p := before[pod.Name]
		if p == nil || p.uid != string(pod.UID) || p.nodeName() != pod.Spec.NodeName || p.finished {
			was := *h.every[string(pod.UID)]
			p = &was
			p.nics, p.isPlaced = nil, false                          // Its affinity is older than the address that it may have got since.
			h.dels = slices.DeleteFunc(h.dels, func(d simDel) bool { // A kubelet does not unprepare a claim after it has prepared it again.
				return d.request.Pod.UID == p.uid && dra.IsInterface(d.request.Interface)
			})
			p.node, p.sandbox, p.reported, p.adding, p.finished, p.back = nil, nil, nil, nil, pod.Status.Phase == corev1.PodSucceeded, true
			if !cluster.HadSandbox(pod) {
				p.ranWith = map[netip.Addr]bool{} // The pod has never run in the restored cluster.
			}
			if i := slices.IndexFunc(h.nodes, func(n *simNode) bool { return n.name == pod.Spec.NodeName }); i >= 0 {
				p.node = h.nodes[i]
			}
		}
		// The kubelet corrects a status that is older than its last report.
		if pod.Status.PodIP == "" {
			p.reported = nil
		} else {
			p.reported = &simSandbox{}
		}
		p.leaving, p.set = pod.DeletionTimestamp != nil, nil
		for _, s := range h.sets {
			if len(pod.OwnerReferences) > 0 && pod.OwnerReferences[0].Name == s.name && !p.hostile() && !p.optedOut {
				p.set = s
			}
		}
		if s, _ := h.setOf(p.name); p.set == nil && (!p.restored || pod.Labels[appsv1.StatefulSetPodNameLabel] != "") {
			p.set = s
		}
		p.orphan = p.set != nil && len(pod.OwnerReferences) == 0
		p.adopted = (p.restored || p.adopted) && p.set != nil
		if p != before[p.name] && !p.stranded && p.sticky() {
			h.lastNetworks[p.identity()] = p.networks // It is its identity's last pod again.
		}
		h.pods[p.name], h.every[p.uid] = p, p
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		p := before[name]
		if h.pods[name] == p {
			continue
		}
		if p.adding != nil {
			h.addFailed(p)
		}
		if p.sandbox != nil {
			h.orphans = append(h.orphans, p)
		}
	}
}

// isStranger reports whether a pod is one of another IPAM.
func isStranger(name string) bool { return strings.HasPrefix(name, "old-") }

// isOverriddenByClaim reports whether the IPAMClaim of a machine names another IPv4 address than its home.
func (h *sim) isOverriddenByClaim(at simPlace, home simHome) bool {
	return at.is4 && slices.ContainsFunc(h.machines, func(m *simMachine) bool {
		return m.name == at.identity && h.claim(m) != nil && home.addr != h.staticOf(m) && slices.Contains(h.claim(m).Status.IPs, h.staticOf(m).String()+"/16")
	})
}

// restoreHomes drops the homes that the journals do not bear out, and those that the snapshot's requests or pods override.
func (h *sim) restoreHomes() {
	h.forgetHomes()
	h.waiveHomes(homeLostInARestore, func(at simPlace, home simHome) bool {
		return h.rehomed[at.identity] || h.isOverriddenByClaim(at, home) || h.isOverriddenByEarlierPod(at, home) || !h.isBorneOutByJournals(at, home)
	})
}

// isBorneOutByJournals reports whether a journal has a home. Unless a pod runs with it, that must be the lessee's journal.
// Unless that pod survives the restore, none may have another address as assigned in its place, except to an earlier pod.
func (h *sim) isBorneOutByJournals(at simPlace, home simHome) (isKept bool) {
	isInUse := slices.ContainsFunc(h.running(), func(p *simPod) bool { return p.uses(home.addr) })
	staysInUse := slices.ContainsFunc(h.podsNamed(at.identity), func(p *simPod) bool { return p.uses(home.addr) })
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			switch {
			case !e.Sticky || at != (simPlace{e.Pod, e.Owner.Interface, e.Addr.Is4()}) || e.Moved && !isInUse:
			case e.Addr == home.addr:
				isKept = isKept || e.State == lessee.Assigned || e.State == lessee.Retained
			case e.State == lessee.Assigned && !staysInUse && !h.isOfEarlierPod(&e, home):
				return false
			}
		}
	}
	return isKept
}

// isOfEarlierPod reports whether an entry is from an ADD of an earlier pod than the last one that had a home.
func (h *sim) isOfEarlierPod(e *lessee.Entry, home simHome) bool {
	its, last := h.every[e.Owner.PodUID], h.lastAnswers[home.addr].pod
	return its != nil && last != nil && !e.SandboxUnknown() && its.number < last.number
}

// isOverriddenByEarlierPod reports whether a pod is back from the snapshot whose node still has another address for it than
// the home of its identity. The same pod gets the same address again. A pod without owner and labels gets any address.
func (h *sim) isOverriddenByEarlierPod(at simPlace, home simHome) bool {
	return slices.ContainsFunc(h.podsNamed(at.identity), func(p *simPod) bool {
		if p.back && p.restored && !p.optedOut && p.set == nil {
			return true
		}
		return p.back && p.node != nil && slices.ContainsFunc(p.node.disk.Entries(), func(e lessee.Entry) bool {
			isKept := e.State == lessee.Retained || e.State == lessee.Assigned // The DEL of its last sandbox may not have come.
			return isKept && e.Owner == lessee.Owner{PodUID: p.uid, Interface: at.ifname} && e.Addr.Is4() == at.is4 && e.Addr != home.addr
		})
	})
}

// running returns the pods that have a sandbox, also if the API server does not know them.
func (h *sim) running() (pods []*simPod) {
	for _, name := range h.names() {
		pods = append(pods, h.pods[name])
	}
	return slices.DeleteFunc(append(pods, h.orphans...), func(p *simPod) bool { return p.sandbox == nil })
}

// endOrphan is a kubelet that ends a pod that the API server does not know.
func (h *sim) endOrphan() {
	if len(h.orphans) > 0 {
		h.kill(h.orphans[0])
		h.orphans = h.orphans[1:]
	}
}

// endFormer ends the sandbox that a pod had on the node before etcd was restored to a state in
// which it was bound to none.
func (h *sim) endFormer(p *simPod, n *simNode) {
	h.orphans = slices.DeleteFunc(h.orphans, func(o *simPod) bool {
		same := o.uid == p.uid && o.node == n
		if same {
			h.kill(o)
		}
		return same
	})
}

// endOrphans ends all of them if their grace period is over before the time d has passed.
func (h *sim) endOrphans(d time.Duration) {
	for len(h.orphans) > 0 && time.Since(h.restoredAt)+d > simGrace {
		h.endOrphan()
	}
}

// restartAgents restarts the agents that have noticed a restore of etcd, as [Run]
// does.
func (h *sim) restartAgents() {
	for _, n := range h.nodes {
		if n.hasNoticedRestore() {
			h.logf("%s starts anew", n.agent.process.name)
			h.crash(n)
			h.boot(n)
		}
	}
}

func (n *simNode) hasNoticedRestore() bool { return n.agent != nil && n.agent.restored.Load() }

// recover lets all agents replay their journals, and waits until new assignments may begin. An agent that
// knows of more lost history than the first one announces the restore again, and all start once more.
func (h *sim) recover() {
	for _, n := range h.nodes {
		h.emptyDisk(n) // The end of all faults begins here.
	}
	for minutes := 0; h.isRecovering() || slices.ContainsFunc(h.nodes, (*simNode).hasNoticedRestore); minutes++ {
		if minutes > 10 {
			for _, n := range h.nodes {
				h.fail("the agent of %s has not noticed that the API server was set back: it remembers %+v", n.name, n.memory)
			}
			return
		}
		h.restartAgents()
		for _, n := range h.nodes {
			if n.agent == nil && !n.off {
				h.boot(n)
			}
		}
		h.drain()
		h.pause(time.Minute)
	}
}

func TestScenarioOfRestores(t *testing.T) {
	// Agents replay their journals in the order of their names.
	missedDel := func(missedOn, runsOn string) simScenario {
		return simScenario{script: func(h *sim) {
			first := h.createWeb(inNet(false))
			h.runOn(missedOn, first)
			earlier := first.addresses()[0]
			h.scale(h.sets[0], 0, 0)
			h.leave(first)
			h.kill(first)
			missed := h.dels
			h.dels = nil
			h.gone(first)
			h.pause(simControllerDelay) // In a round, the agent would find the leak.
			h.expect(h.pinAt(earlier).Identity == lease.Identity{}, "the earlier address is given up")
			h.scale(h.sets[0], 0, 1)
			h.control()
			p := h.pods["web-0"]
			h.bind(p, h.nodeNamed(runsOn))
			for h.due(p) || p.adding != nil {
				h.lookAfter(p)
				h.drain()
			}
			h.allOf(p.node)
			addr, snapshot := p.addresses()[0], h.api.Version()
			h.pause(time.Minute)
			entries := first.node.agent.Lessee.OfPod(first.uid)
			h.expect(addr != earlier && len(entries) == 1 && entries[0].State == lessee.Assigned, "two journals have an address as assigned")
			h.restoreEtcdTo(snapshot)
			h.recover()
			h.round()
			next := h.deletePod(p)
			h.runOn("c", next)
			h.expect(next.uses(addr), "the next pod has the address of the pod that ran")
			h.dels = append(h.dels, missed...)
		}}
	}
	playScenarios(t, map[string]simScenario{
		"RunningPodKeepsItsAddressIfAMissedDelIsReplayedFirst": missedDel("a", "b"),
		"RunningPodKeepsItsAddressIfAMissedDelIsReplayedLast":  missedDel("b", "a"),
		"MachineIsRenumberedIfItsPodComesBackUnstarted": {plays: simFeatures{machines: true}, script: func(h *sim) {
			m := h.machine("vm0")
			h.startMachine(m)
			first := h.livePods(m)[0]
			h.round()
			snapshot := h.api.Version()
			h.runOn("a", first)
			had := first.addresses()[0]
			h.restartMachineOn("a", m)
			h.pause(time.Minute)
			h.restoreEtcdTo(snapshot)
			h.recover()
			e, _ := h.storedEndpoint(simNamespace, m.name)
			h.expect(e.Has(had) && e.PodUID != first.uid, "the endpoint names the later pod: %+v", e)
			h.renumberInterface(first, "net1", "")
			back := h.pods[first.name]
			h.runOn("a", back)
			h.expect(back.uid == first.uid && !back.uses(had), "the first pod starts with another address")
		}},
		"KubeletCorrectsAStatusFromBetweenTwoSandboxes": {script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			h.kill(p)
			h.report(p)
			snapshot := h.api.Version()
			h.serve()
			h.settle()
			h.restoreEtcdTo(snapshot)
			h.expect(p.sandbox.whole(p) && !cluster.PodAtOf(h.objectOf(p)).Started, "the status lacks the pod's sandbox")
			h.recover()
			h.kubelets()
			h.expect(cluster.PodAtOf(h.objectOf(p)).Started, "the status shows the sandbox again")
		}},
		"AddressOfANodeThatWasRemovedAfterTheSnapshotStaysWithItsNextPod": {script: func(h *sim) {
			first := h.createPod(simNamespace, "first", simTemplate{simFirst: simStorage()})
			h.runOn("a", first)
			addr, next := first.addresses()[0], h.createPod(simNamespace, "next", simTemplate{simFirst: simStorage()})
			h.putSpec("storage", v2beta1.IPPoolSpec{Subnet: simStorage().subnet, IPs: []string{addr.String()}})
			h.bind(next, h.nodeNamed("b"))
			h.replace(first.node)
			first.node.off = false
			h.round()
			snapshot := h.api.Version()
			h.settle()
			h.serve()
			h.expect(next.uses(addr), "the next pod has the address")
			h.restoreEtcdTo(snapshot)
			h.recover()
			h.expect(h.pinAt(addr).Holder().Key() == next.key(), "the address is pinned to the pod")
			h.settle()
			h.expect(h.pinAt(addr).Identity == lease.Identity{}, "the pin goes when the pod's node has the lease")
		}},
		"PodThatIsBoundAgainGivesUpItsAddressOnTheOtherNode": {script: func(h *sim) {
			p := h.createWeb(simTemplate{"net1": simStorage()})
			h.round()
			snapshot := h.api.Version()
			h.runOn("b", p)
			h.kill(p)
			h.restoreEtcdTo(snapshot)
			h.recover()
			p = h.pods[p.name]
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(p.node == nil && e.PodUID == p.uid && e.Node == "b", "the endpoint names the pod on its former node")
			h.loseNetwork(p, "net1")
			h.forgetHome(p.name)
			h.runOn("c", p)
			h.settle()
			h.expect(len(h.pinsOf(simNamespace, p.name)) == 0, "the address is released")
		}},
		"StatelessPodThatIsBoundAgainGetsItsEndpoint": {script: func(h *sim) {
			p := h.createPod(simNamespace, "moved", inNet(false))
			snapshot, former := h.api.Version(), h.nodes[1]
			h.round() // The agents notice a restore only if the Lease was renewed since the snapshot.
			h.bind(p, former)
			h.agents()
			h.lookAfter(p)
			h.drain()
			h.writeEndpoint(former) // The request is under way during the restore.
			h.restoreEtcdTo(snapshot)
			h.drain()
			p = h.pods[p.name]
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(p.node == nil && e.PodUID == p.uid && e.Node == former.name, "the endpoint names the pod on its former node")
			h.recover()
			h.settle()
			h.round()
			_, stays := h.storedEndpoint(simNamespace, p.name)
			h.expect(!stays, "the former node deletes the endpoint, and the controller does not bring it back")
			h.runOn("c", p)
			h.settle()
			e, _ = h.storedEndpoint(simNamespace, p.name)
			h.expect(e.Node == "c" && e.Has(p.addresses()[0]), "the endpoint has the pod's address on its new node")
		}},
		"EndpointIsWrittenAgainForTheLaterPodOfItsName": {script: func(h *sim) {
			first := h.createWeb(simTemplate{simFirst: simStorage()})
			h.runOn("a", first)
			h.sets[0].template = inNet(false)
			h.scale(h.sets[0], 0, 1)
			h.outlive(first)
			h.control()
			next := h.pods["web-0"]
			h.bind(next, first.node)
			snapshot := h.api.Version()
			for h.due(next) || next.adding != nil {
				h.lookAfter(next)
				h.drain()
			}
			h.expect(len(first.node.agent.Lessee.OfPod(first.uid)) == 1, "the journal still has the first pod's address")
			h.restoreEtcdTo(snapshot)
			h.recover()
			e, _ := h.storedEndpoint(simNamespace, "web-0")
			h.expect(e.PodUID == next.uid && e.Has(next.addresses()[0]), "the endpoint has the address of the next pod: %+v", e)
		}},
		"ReplayRecordsEachAddressWithItsOwnNetwork": {script: func(h *sim) {
			h.scale(h.createWeb(inNet(false)).set, 0, 2)
			h.runOn("c", h.pods["web-0"])
			h.control()
			p := h.pods["web-1"] // It asks for both IP versions.
			h.runOn("a", p)
			six := p.addresses()[1]
			p.set.template = simTemplate{simFirst: simStorage()}
			p = h.deletePod(p)
			snapshot := h.api.Version()
			h.runOn("b", p)
			four := p.addresses()[0]
			h.restoreEtcdTo(snapshot)
			h.recover()
			h.expect(h.recordOf(p, four).Network == simStorage().name, "%s is recorded with its network", four)
			h.expect(h.recordOf(p, six).Network == simNet().name, "%s is recorded with its network", six)
		}},
		"ReplayRecordsNoRequestThatWasNotGranted": {script: func(h *sim) {
			outside := netip.MustParseAddr("10.0.200.1")
			h.export(simNamespace, "web-0", "StatefulSet", "net1", simNet(), outside)
			p := h.createWeb(simTemplate{simFirst: simStorage()})
			snapshot := h.api.Version()
			h.runOn("a", p)
			h.restoreEtcdTo(snapshot)
			h.recover()
			e, _ := h.storedEndpoint(simNamespace, "web-0")
			h.expect(e.Node == "a" && !e.Has(outside), "the endpoint records only the journal's address: %+v", e)
		}},
		"EndpointThatCannotBeWrittenAgainDoesNotStopItsNode": {script: func(h *sim) {
			bare := h.createPod(simNamespace, "web-0", inNet(false))
			bare.restored = true
			h.runOn("a", bare)
			snapshot := h.api.Version()
			h.removePod(bare)
			h.collectOwned()
			h.runOn("b", h.createWeb(inNet(false)))
			h.restoreEtcdTo(snapshot)
			h.recover()
			h.runOn("b", h.createPod(simNamespace, "next", inNet(false)))
		}},
	})
}
