package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// simEvent is a sandbox that took or left an address, for the check of
// histories.
type simEvent struct {
	addr      netip.Addr
	container string
	// holder is the pod's holder name ([simPod.holder]).
	holder   string
	taken    bool
	from, to int // steps
}

func (h *sim) storedBlocks() []lease.Block {
	var all []lease.Block
	for _, stored := range memapi.All[*v1alpha1.IPBlock](h.api, "ipblocks") {
		key := stored.Name + "@" + stored.ResourceVersion
		b, ok := h.blocks[key]
		if !ok {
			var err error
			if b, err = h.observe.FromIPBlock(stored); err != nil {
				h.fail("block %s: %v", stored.Name, err)
				continue
			}
			h.blocks[key] = b
		}
		all = append(all, b)
	}
	return all
}

func (h *sim) blocksByPrefix() map[netip.Prefix]lease.Block {
	blocks := map[netip.Prefix]lease.Block{}
	for _, b := range h.storedBlocks() {
		blocks[b.Prefix()] = b
	}
	return blocks
}

// pinsOf returns the pins that keep addresses for an identity.
func (h *sim) pinsOf(namespace, name string) (pins []lease.Pin) {
	for _, b := range h.storedBlocks() {
		for _, pin := range b.Pins {
			if pin.Identity.Namespace == namespace && pin.Identity.Pod == name && pin.Holder().OutlivesPod() {
				pins = append(pins, pin)
			}
		}
	}
	return pins
}

func (h *sim) isLeased(addr netip.Addr) bool {
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	_, leased := b.LesseeOf(addr)
	return leased
}

// pinAt returns the pin of an address, or the zero Pin.
func (h *sim) pinAt(addr netip.Addr) lease.Pin {
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	pin, _ := b.PinAt(addr)
	return pin
}

func (h *sim) storedEndpoints() []lease.Endpoint {
	var all []lease.Endpoint
	for _, stored := range memapi.All[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints") {
		if stored.DeletionTimestamp != nil {
			continue // Only Spiderpool's finalizer holds it.
		}
		e, err := cluster.FromSpiderEndpoint(stored)
		if err != nil {
			h.fail("endpoint %s: %v", stored.Name, err)
			continue
		}
		all = append(all, e)
	}
	return all
}

// storedEndpoint returns the endpoint of a name, ok only if there is one.
func (h *sim) storedEndpoint(namespace, name string) (e lease.Endpoint, ok bool) {
	stored := memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", namespace+"/"+name)
	if stored == nil {
		return e, false
	}
	e, err := cluster.FromSpiderEndpoint(stored)
	return e, err == nil
}

// answered notes what an ADD gave to an interface, and holds it against what
// was promised to that very answer.
func (h *sim) answered(p *simPod, s *simSandbox, ifname string, got *cni.AddResult, begun int) {
	addrs := addressesIn(got)
	s.addrs[ifname] = addrs
	h.checkChoice(p, ifname, got)
	h.checkNoRouterIsTaken(p, addrs)
	h.checkFilledClaim(p, ifname, addrs)
	h.checkRestored(p, ifname, addrs)
	if len(addrs) != p.families(ifname) && !p.hostile() && !h.allows(keptAddressesOnly, p.misspelt && h.countHomes(p, ifname) < p.families(ifname)) {
		h.failOrCount("%s asked for %d addresses and got %v", p.name, p.families(ifname), addrs)
	}
	if dra.IsInterface(ifname) {
		h.count("card prepared")
		p.nics = maps.Clone(s.addrs)
	}
	h.leaveParts()
	p.adopted = p.adopted || h.allows(pinnedAfterLostJournal, h.hasRecoveredItsCopiedAddress(p))
	for _, addr := range addrs {
		h.history = append(h.history, simEvent{addr, s.container, p.holder(), true, begun, h.steps})
		stored := slices.ContainsFunc(p.node.disk.Entries(), func(d lessee.Entry) bool {
			return d.Addr == addr && d.State == lessee.Assigned && (d.Owner == lessee.Owner{PodUID: p.uid, Interface: ifname} || h.hasOvertaken(d.Owner.PodUID, p))
		})
		if !stored {
			h.fail("%s was answered with %s, which is not on disk", s.container, addr)
		}
		for _, other := range h.running() {
			if other != p && other.node == p.node && other.uses(addr) {
				other.doubled[addr] = true
			}
		}
		h.checkHome(p, ifname, addr)
		h.checkNetwork(p, ifname, addr)
		h.checkPart(p, ifname, addr)
		h.checkClaimed(p, addr)
		h.checkNamed(p, addr)
		h.checkFormer(p, ifname, addr)
		h.checkNodesAddress(p, addr)
		h.checkApplication(p, s, addr)
		p.answeredWith = append(p.answeredWith, addr)
	}
	h.check()
}

// settleAdopted notes the homes of pods that a StatefulSet has adopted: an address is one
// as soon as it is pinned and a lasting endpoint names it.
func (h *sim) settleAdopted(blocks map[netip.Prefix]lease.Block) {
	if !slices.ContainsFunc(h.names(), func(name string) bool { return h.pods[name].adopted }) {
		return
	}
	for _, e := range h.storedEndpoints() {
		p := h.pods[e.Pod]
		if p == nil || !p.adopted || !e.Sticky || e.PodUID != p.uid || !h.wanted(p.name) || p.sandbox == nil {
			continue
		}
		for _, a := range e.Addresses {
			b, key := blocks[lease.BlockOf(a.Addr)], simPlace{p.name, a.Interface, a.Addr.Is4()}
			_, known := h.home[key]
			if !known && slices.Contains(p.sandbox.addrs[a.Interface], a.Addr) && isPinned(p, a.Addr, &b) {
				h.home[key] = simHome{addr: a.Addr, network: p.networks[a.Interface], unrecorded: map[bool]string{true: p.uid}[p.rehomed]}
				h.count("address adopted")
			}
		}
	}
}

// isPinned reports whether an address is pinned to a pod's identity, under whichever interface.
func isPinned(p *simPod, addr netip.Addr, b *lease.Block) bool {
	pin, ok := b.PinAt(addr)
	return ok && pin.Holder().OutlivesPod() && pin.Identity.Namespace == p.namespace && pin.Identity.Pod == p.identity()
}

// mayLose reports whether a pod may lose its home: a user has deleted the
// endpoint, and before an agent has written it again the pod has made way for
// another one, which may be elsewhere, or a journal is lost. What two nodes have
// pinned for the pod by then, the collector puts right.
func (h *sim) mayLose(p *simPod) bool {
	uid, deleted := h.untold[p.identity()]
	return h.allows(endpointDeleted, deleted && (uid != p.uid || p.machine != nil)) || h.allows(endpointAndJournalLost, deleted && h.lostRecords() > 0)
}

// noteRewrittenEndpoints ends the exception for a deleted endpoint when it has all addresses of its pod again, and no
// others are pinned to the identity.
func (h *sim) noteRewrittenEndpoints() {
	maps.DeleteFunc(h.untold, func(_, uid string) bool {
		p := h.every[uid]
		e, _ := h.storedEndpoint(p.namespace, p.identity())
		isWhole := e.PodUID == uid && p.sandbox.whole(p) && isExactly(&e, p) && len(h.pinsOf(p.namespace, p.identity())) == len(e.Addresses)
		return isWhole && h.moods["API server set back"] == 0 // In the mode any, a restore may bring the deletion back.
	})
}

// untoldAndUnknown reports whether a pinned address is one that a journal which
// was lost knows by the pod's status alone, because a user has deleted the
// endpoint: of what pool it is nothing tells, so none names it until the pod ends.
func (h *sim) untoldAndUnknown(pin lease.Pin) bool {
	_, deleted := h.untold[pin.Identity.Pod]
	return deleted && slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
			return e.Addr == pin.Addr && e.Container == lessee.UnknownSandbox && e.Detail == nil
		})
	})
}

// ended notes the end of a sandbox.
func (h *sim) ended(p *simPod, s *simSandbox) {
	for _, addrs := range s.addrs {
		for _, addr := range addrs {
			h.history = append(h.history, simEvent{addr, s.container, p.holder(), false, h.steps, h.steps})
		}
	}
}

// check holds the state of the world against what must always be so, where
// something has changed.
func (h *sim) check() {
	h.checkComplaints()
	now := simMoment{h.api.Version(), len(h.history)}
	if h.checked == now {
		return
	}
	h.checked = now
	h.forgetHomes()
	h.noteEditedPools()
	blocks := h.blocksByPrefix()
	h.settleAdopted(blocks)
	h.settleHomes()
	h.noteRewrittenEndpoints()
	h.noteRecords()
	h.forgetTakenRequests()
	h.leaveParts()
	h.checkKept(blocks)
	h.noteClaimed(blocks)
	h.noteNamed(blocks)
	h.followFormers(blocks)
	h.checkClosed()
	h.checkRetained()
	h.checkAwaited(blocks)
	h.checkAutomaticPools()
	holders := map[netip.Addr]*simPod{}
	for _, p := range h.running() {
		for _, addrs := range p.sandbox.addrs {
			for _, addr := range addrs {
				if other := holders[addr]; other != nil && (other == p || !h.mayShare(p, other)) {
					h.fail("%s is used by %s and by %s", addr, other.name, p.name)
				}
				holders[addr] = p
				if b := blocks[lease.BlockOf(addr)]; !h.hasRight(p, addr, &b) && !h.allows(unleasedUntilReplay, h.isRecovering()) {
					h.fail("%s on %s uses %s, which is not pinned to it, or not leased to its node", p.name, p.node.name, addr)
				}
			}
		}
	}
	h.checkLeft(holders)
	h.checkStrangers(holders, blocks)
}

// mayShare reports whether two pods may have the same address.
func (h *sim) mayShare(p, other *simPod) bool {
	return p.holder() == other.holder() && (h.allows(tenantPlaysAMachine, p.hostile()) || h.allows(machineMigrates, p.machine != nil))
}

// hasOvertaken reports whether the pod with a UID may have got the address of p while the answer for p was on its way.
// Journal and log then have only the later of the machine's pods.
func (h *sim) hasOvertaken(uid string, p *simPod) bool {
	later := h.every[uid]
	return later != nil && later != p && h.mayShare(p, later)
}

// hasRight reports whether the blocks say that the pod may use the address.
func (h *sim) hasRight(p *simPod, addr netip.Addr, b *lease.Block) bool {
	at, _ := b.LesseeOf(addr)
	pin, _ := b.PinAt(addr)
	isPinnedLater := p.adopted || h.lastAnswers[addr] == simAnswered{p, true}
	mayLackLease := p.sawRestore || p.sandbox.nodeUID != p.node.uid(h)
	switch {
	case p.fromBefore, p.sticky() && isPinned(p, addr, b):
		return true
	case h.allows(pinnedUntilLeased, mayLackLease && at.UID != p.sandbox.nodeUID && pin.Holder().Kind == lease.HolderPod && pin.Holder().Key() == p.key()):
		return true
	case p.sticky() && !isPinnedLater && h.mayLose(p):
		return true
	case p.sticky() && !isPinnedLater && h.isRecovering():
		return false
	case p.sticky() && !isPinnedLater:
		h.failOrCount("%s uses %s, which is not pinned to it", p.name, addr)
		return at.Name == p.node.name
	case at.Name == p.node.name:
		return true
	}
	isTenants := pin.Holder().OutlivesPod() && pin.Identity.Namespace == simTenant
	return p.hostile() && (isTenants || h.allows(doubledInARestore, p.sawRestore && p.doubled[addr]))
}

// agree fails unless blocks, pins, endpoints and journals say of each pod what
// its sandbox has.
func (h *sim) agree() {
	endpoints := map[string]lease.Endpoint{}
	for _, e := range h.storedEndpoints() {
		endpoints[e.Pod] = e
	}
	blocks := h.blocksByPrefix()
	holders := map[netip.Addr]*simPod{}
	for _, name := range h.names() {
		p := h.pods[name]
		if !p.sandbox.whole(p) || p.leaving || p.hostile() || len(p.interfaces) == 0 || p.sandbox.nodeUID != p.node.uid(h) {
			continue // an agent knows nothing of what another Node's has done
		}
		if p.adopted && isAwaited(p, blocks) {
			continue // it is adopted when the other pod has given up
		}
		if p.machine != nil && len(h.livePods(p.machine)) > 1 {
			continue // the endpoint shows one of them
		}
		e := endpoints[p.identity()]
		if e.PodUID != p.uid || e.Node != p.node.name ||
			e.Sticky != p.sticky() && !h.allows(adoptedAfterSnapshot, p.restored && e.Sticky && p.sawRestore) {
			h.failOrCount("the endpoint of %s, uid %s on %s, says %+v", name, p.uid, p.node.name, e)
		}
		h.checkOwner(p, &e)
		for ifname, addrs := range p.sandbox.addrs {
			for _, addr := range addrs {
				holders[addr] = p
				if !slices.ContainsFunc(e.Of(ifname), func(a lease.EndpointAddress) bool { return a.Addr == addr }) {
					h.failOrCount("the endpoint of %s does not name %s on %s: %v", name, addr, ifname, describe(e.Addresses))
				}
				if b := blocks[lease.BlockOf(addr)]; p.sticky() && !isPinned(p, addr, &b) && !isWaitedFor(addr, &b) && !h.mayLose(p) {
					h.failOrCount("%s uses %s, which has not got its pin", name, addr)
				}
			}
		}
	}
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			p, b := holders[e.Addr], blocks[lease.BlockOf(e.Addr)]
			at, _ := b.LesseeOf(e.Addr)
			if p == nil || e.State == lessee.Assigned && e.Owner.PodUID == p.uid || n.agent == nil || at != n.agent.Node {
				continue
			}
			// A take-over for an earlier pod of the name may have landed late: the
			// pin keeps the address, and the next ADD takes it back. For a pod from
			// another IPAM it may have been prepared for an ADD that never comes.
			if late := e.State == lessee.Retained && e.Pod == p.identity() && (n != p.node || p.sandbox.container == "old"); !late {
				h.fail("%s is used by the pod %s, and the journal of %s says %s of %s", e.Addr, p.uid, n.name, e.State, e.Owner.PodUID)
			}
		}
	}
	for _, b := range h.storedBlocks() {
		for _, pin := range b.Pins {
			if pin.Identity.Kind == lease.KindPod || pin.Identity.Namespace == simTenant || h.isQuarantined(pin) {
				continue // checkStrangers and finish judge it
			}
			e, exists := endpoints[pin.Identity.Pod]
			if !exists && h.allows(pinnedUntilPodEnds, h.isGivenUpForOperatorsPod(pin)) {
				continue
			}
			h.checkNeeded(pin)
			named := e.Has(pin.Addr)
			if !named && h.allows(endpointAndJournalLost, h.untoldAndUnknown(pin)) {
				continue
			}
			if pods := h.podsNamed(pin.Identity.Pod); len(pods) > 0 && (!h.wanted(pin.Identity.Pod) || !pods[0].sandbox.whole(pods[0]) || len(pods) > 1) {
				continue // the collector judges it when the pod has started or ended
			}
			if lessee, leased := b.LesseeOf(pin.Addr); !exists && leased && h.wanted(pin.Identity.Pod) && h.mayStayLeased(lessee, pin.Addr) {
				continue // No lessee is left to write the endpoint again, so the pin goes with the lease.
			}
			wanted := h.wanted(pin.Identity.Pod) || h.retains(pin.Identity.Pod)
			if !wanted {
				h.fail("%s is pinned to %s, which is not wanted", pin.Addr, pin.Identity)
			} else if !named {
				h.failOrCount("%s is pinned to %s, whose endpoint names %v", pin.Addr, pin.Identity, describe(e.Addresses))
			}
		}
	}
}

// isWaitedFor reports whether a pod has pinned an address that it asks for.
func isWaitedFor(addr netip.Addr, b *lease.Block) bool {
	pin, _ := b.PinAt(addr)
	return pin.Identity.Kind == lease.KindPod
}

// podsNamed returns the pods of an identity.
func (h *sim) podsNamed(identity string) (pods []*simPod) {
	for _, name := range h.names() {
		if h.pods[name].identity() == identity {
			pods = append(pods, h.pods[name])
		}
	}
	return pods
}

// mayLackNetworks reports whether a pod may have started without networks of its template, whose addresses it keeps.
func (h *sim) mayLackNetworks(p *simPod) bool {
	return p.stranded || h.plays.group && len(p.networks.further()) == 0
}

// checkNeeded fails if an identity keeps an address although its pod runs without it.
func (h *sim) checkNeeded(pin lease.Pin) {
	pods := slices.DeleteFunc(h.podsNamed(pin.Identity.Pod), func(p *simPod) bool { return p.finished })
	if len(pods) != 1 {
		return
	}
	p := pods[0]
	if !p.sandbox.whole(p) || p.leaving || h.mayLackNetworks(p) || p.uses(pin.Addr) || !h.wanted(p.identity()) {
		return
	}
	lostStatus := p.sawRestore && len(cluster.NetworkStatus(h.objectOf(p))) == 0 && len(p.networks.annotations("")) > 0
	if !h.allows(releasedLateAfterRestore, lostStatus) && !h.mayLose(p) {
		h.failOrCount("%s is pinned to %s, whose pod runs without it", pin.Addr, pin.Identity)
	}
}

// checkHistories judges the whole run once more, per address: each history
// must belong to a thing that has one holder at a time.
func (h *sim) checkHistories() {
	of := map[string][]porcupine.Operation{}
	for _, e := range h.history {
		of[e.addr.String()] = append(of[e.addr.String()], porcupine.Operation{
			Input: e, Call: int64(2 * e.from), Return: int64(2*e.to + 1),
		})
	}
	type use struct {
		holder    string
		sandboxes int
	}
	model := porcupine.Model{
		Init: func() any { return use{} },
		Step: func(state, input, _ any) (bool, any) {
			e, is := input.(simEvent), state.(use)
			if e.taken {
				holder := cmp.Or(e.holder, e.container)
				return is.sandboxes == 0 || is.holder == holder, use{holder, is.sandboxes + 1}
			}
			return is.sandboxes > 0 && is.holder == cmp.Or(e.holder, e.container), use{is.holder, is.sandboxes - 1}
		},
	}
	for addr, operations := range of {
		if !porcupine.CheckOperations(model, operations) {
			h.fail("the history of %s is not linearizable", addr)
		}
	}
}

// quiet ends all faults, puts everything in order again, and waits.
func (h *sim) quiet() {
	h.logf("quiet")
	h.calm = true
	h.recover()
	h.api.FallBehind(0)
	h.trouble, h.upgrades, h.misspelt, h.uninjected = "", nil, "", ""
	h.putPool("four", "10.0.0.0/16", usual("four"))
	h.putPool("overlapping", "10.0.0.0/16", usual("overlapping"))
	h.putPool("six", "fd00::/64", usual("six"))
	for broken := true; broken; {
		before := len(h.log)
		h.mend()
		broken = len(h.log) > before
	}
	h.wire.hosts = nil
	h.checkWithdrawn()
	for _, n := range h.nodes {
		h.vanishAt(n)
	}
	for len(h.strangers) > 0 {
		h.strangerEnds()
	}
	h.inOrder = true
	h.drain()
	h.recover() // A process that was away may have announced the restore again.
	h.keepOneController()
	h.correctAnnotations()
	h.mendPool()
	h.oneController.Store(true)
	for _, m := range h.machines {
		h.endMigration(m)
		if len(h.livePods(m)) > 0 {
			h.createClaim(m) // a restore of etcd may have removed it
		}
	}
}

// settle lets everybody do what is due until nothing is. The second round is
// beyond hold-down and quarantine by the slowest clock, and later ones are for
// what it has set going.
func (h *sim) settle() {
	var held string
	for round := range 6 {
		h.round()
		h.pause(14 * time.Minute)
		now := h.held()
		if round > 0 && now == held {
			break
		}
		held = now
	}
	h.agents()
}

// awaitLeakTimers lets an agent find that the pod of an unfinished placement is gone. No DEL follows the failed ADD
// of a NIC, and the wait for a leaked address begins only when the agent hears of the deletion.
func (h *sim) awaitLeakTimers() {
	for _, n := range h.nodes {
		if slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
			p := h.every[e.Owner.PodUID]
			return e.State == lessee.Placing && len(e.Sandboxes()) > 0 && p != nil && h.pods[p.name] != p
		}) {
			h.allOf(n)
			h.pause(2 * time.Minute)
			h.allOf(n)
		}
	}
}

// finishCoolDowns lets what the last DELs left come to its end: the unfinished placement
// of a sandbox that is gone stays a minute for its pod.
func (h *sim) finishCoolDowns() {
	h.pause(2 * time.Minute)
	for range 2 {
		h.round()
	}
}

// round lets everybody do once what it does by itself.
func (h *sim) round() {
	h.agents()
	h.collectOwned()
	h.controlDeployments()
	h.controlSlices()
	h.pause(simControllerDelay)
	h.check()
}

// agents lets every agent do all that it does by itself.
func (h *sim) agents() {
	for _, n := range h.nodes {
		if n.agent == nil {
			if n.object(h) == nil {
				h.register(n)
			}
			h.boot(n)
			h.drain()
		}
		h.allOf(n)
	}
}

func (h *sim) allOf(n *simNode) {
	h.beat(n)
	h.drain()
	if n.agent == nil {
		return
	}
	for _, w := range n.agent.watchers {
		w.hear(h.api, math.MaxInt)
		h.notify(n, w)
		h.drain()
	}
	h.listEndpoints(n)
	h.writeEndpoints(n)
	h.mendEndpoints(n)
	h.drain()
	h.writeEndpoints(n)
	for _, do := range []func(*simNode){h.findLost, h.takeBack, h.writeClaims, h.withdrawAddresses, h.findLeaks, h.upkeep, h.mark} {
		do(n)
		h.drain()
	}
}

// writeEndpoints writes all endpoints that are due.
func (h *sim) writeEndpoints(n *simNode) {
	if n.agent == nil {
		return
	}
	for range n.agent.writes.Len() {
		h.writeEndpoint(n)
		h.drain()
	}
}

// serve lets every pod come up, and fails if one does not although its pools
// have room.
func (h *sim) serve() {
	// An address that a DEL released cools down, is seen free, waits, is
	// yielded, and is heard of: a round each. Where two have changed nothing,
	// no other will.
	var held string
	for round, still := 0, 0; round < 8 && still < 2; round++ {
		h.sendDels()
		h.lookAfterPods()
		if len(h.waiting()) == 0 {
			return
		}
		h.round()
		h.pause(30 * time.Second)
		still++
		if now := h.held(); now != held || h.isYieldAwaited() {
			held, still = now, 0
		}
	}
	for _, p := range h.waiting() {
		if p.node != nil {
			h.hungry(p)
		}
	}
}

// held is who holds which address, by blocks, endpoints and journals.
func (h *sim) held() string {
	var s strings.Builder
	for _, b := range h.storedBlocks() {
		fmt.Fprintln(&s, b.Leases, b.Pins, b.Namings)
	}
	for _, e := range h.storedEndpoints() {
		fmt.Fprintln(&s, e.Pod, e.PodUID, e.Addresses)
	}
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			fmt.Fprintln(&s, e.Addr, e.State, e.Pod, e.Container == "")
		}
	}
	for _, pool := range h.automaticPools() {
		fmt.Fprintln(&s, pool.Name, pool.Spec.IPs)
	}
	return s.String()
}

// sendDels sends the DELs that are due. Those for a node without an agent wait.
func (h *sim) sendDels() {
	var waiting []simDel
	for _, d := range h.dels {
		if a := d.node.agent; a == nil || !a.serving {
			waiting = append(waiting, d)
			continue
		}
		h.del(d.node.agent, d)
		h.drain()
	}
	h.dels = waiting
}

func (h *sim) lookAfterPods() {
	for range 2 * simReplicas * len(h.sets) {
		h.control()
	}
	for range len(h.pods) {
		h.schedule()
	}
	for _, name := range h.names() {
		p := h.pods[name]
		for range 1 + len(p.interfaces) {
			if h.pods[name] == p && h.due(p) {
				h.lookAfter(p)
				h.drain()
			}
		}
		h.beatAll()
	}
}

// beatAll keeps every agent trusted.
func (h *sim) beatAll() {
	for _, n := range h.nodes {
		if a := n.agent; a != nil && a.Lessee.TrustedUntil().Sub(a.Now()) < time.Minute {
			h.beat(n)
			h.drain()
		}
	}
}

// waiting returns the pods that want addresses.
func (h *sim) waiting() (pods []*simPod) {
	for _, name := range h.names() {
		if p := h.pods[name]; !p.sandbox.whole(p) && !p.finished && !p.leaving && !p.hostile() {
			pods = append(pods, p)
		}
	}
	return pods
}

// finish deletes every pod and looks for addresses that are lost.
func (h *sim) finish() {
	for _, s := range h.sets {
		s.retention, s.names = "", nil
		h.scale(s, 0, 0)
	}
	for _, m := range h.machines {
		h.deleteMachine(m)
	}
	if h.plays.subnets {
		for _, d := range h.subnets.deployments {
			h.deleteDeployment(d)
		}
	}
	h.evictTenant()
	h.deleteNamers()
	for round := 0; len(h.pods) > 0; round++ {
		for _, name := range h.names() {
			if p := h.pods[name]; !p.leaving {
				h.leave(p)
			}
		}
		h.kubelet()
		h.drain()
		if round > 200 {
			h.fail("pods do not end")
			return
		}
	}
	h.settle()
	if h.expireOrphans() {
		h.settle()
	}
	if e := memapi.All[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints"); len(e) > 0 {
		h.fail("endpoint %s is left", e[0].Name)
	}
	free := map[netip.Addr]bool{}
	for _, n := range h.nodes {
		if n.agent == nil || !n.agent.started {
			h.fail("the agent of %s does not run", n.name)
			return
		}
		for _, addr := range n.agent.Lessee.Free() {
			free[addr] = true
		}
		for _, e := range n.disk.Entries() {
			h.fail("the journal of %s keeps %s %s", n.name, e.Addr, e.State)
		}
	}
	for _, b := range h.storedBlocks() {
		for o := range (^b.Claimable()).Offsets() {
			if !free[b.Addr(o)] {
				h.fail("%s is lost", b.Addr(o))
			}
		}
	}
}
