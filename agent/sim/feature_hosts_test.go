package sim

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Hosts on the LAN use addresses of the pools, and fall silent. The plugins probe each answer, and report other holders.

// simWire is what the judge knows of the LAN, and of the addresses that a conflict may replace.
type simWire struct {
	// hosts are the addresses for which external hosts answer.
	hosts []netip.Addr
	// firstPods has the UID of the pod with which an address has become a home.
	firstPods map[netip.Addr]string
	// keptAtBinding has, by a pod's UID, the addresses that some record had for its identity when it got its node.
	keptAtBinding map[string][]netip.Addr
	// withoutNodeNetwork has the nodes whose container node-network is down.
	withoutNodeNetwork map[*simNode]bool
	// failsSandboxes is set if a conflict is found by the coordinator, when it is too late for another ADD.
	failsSandboxes bool
}

func newSimWire() simWire {
	return simWire{firstPods: map[netip.Addr]string{}, keptAtBinding: map[string][]netip.Addr{}, withoutNodeNetwork: map[*simNode]bool{}}
}

const (
	simMostHosts = 3
	simOtherMAC  = "52:54:00:12:34:56"
)

func (h *sim) hostActions() []simAction {
	return []simAction{
		{name: "host takes a pod's address", weight: 10, do: h.takeAddressOfRunningPod},
		{name: "host falls silent", weight: 20, do: h.silenceSomeHost},
	}
}

func (h *sim) addHost(addr netip.Addr) {
	if len(h.wire.hosts) < simMostHosts && !slices.Contains(h.wire.hosts, addr) {
		h.logf("a host has %s", addr)
		h.wire.hosts = append(h.wire.hosts, addr)
	}
}

func (h *sim) silenceSomeHost() {
	if len(h.wire.hosts) > 0 {
		i := h.random.IntN(len(h.wire.hosts))
		h.logf("the host with %s falls silent", h.wire.hosts[i])
		h.wire.hosts = slices.Delete(h.wire.hosts, i, i+1)
	}
}

// takeAddressOfRunningPod lets a host take an address of a pod, which then loses its sandbox or is replaced.
func (h *sim) takeAddressOfRunningPod() {
	p := h.some(func(p *simPod) bool {
		return p.sandbox.whole(p) && p.adding == nil && !p.leaving && len(p.addresses()) > 0
	})
	if p == nil {
		return
	}
	h.addHost(oneOf(h, slices.SortedFunc(slices.Values(p.addresses()), netip.Addr.Compare)...))
	oneOf(h, h.kill, h.kill, h.leave)(p)
}

// simQuarantines follows the quarantines in a node's journal. A pod that finds no address ends one, and the address then
// goes to the pod that has waited longest. That may be the one that has just given it up, which probes it again.
type simQuarantines struct{ endedByAddr sync.Map }

func (q *simQuarantines) note(w leasetest.DiskWrite) {
	for _, e := range w.Puts {
		if e.UsedBy != "" {
			q.endedByAddr.Store(e.Addr, false)
		}
	}
	for _, addr := range w.Drops {
		q.endedByAddr.CompareAndSwap(addr, false, true)
	}
}

func (q *simQuarantines) hasEnded(addr netip.Addr) bool {
	ended, _ := q.endedByAddr.Load(addr)
	return ended == true
}

// probe is the plugin after the answer to an ADD. If another holder answers, it tells the agent, and reports true. Only
// a probe notices a host, so most hosts come just before one.
func (h *sim) probe(p *simPod, q *cni.AddRequest, got *cni.AddResult) bool {
	if dra.IsInterface(q.Interface) {
		return false
	}
	if h.plays.hosts && !h.calm && h.random.IntN(4) == 0 {
		h.addHost(oneOf(h, addressesIn(got)...))
		h.wire.failsSandboxes = h.random.IntN(3) == 0
	}
	var found []netip.Addr
	for _, a := range got.Addresses {
		addr := a.Prefix.Addr()
		if slices.Contains(p.sandbox.setAside[q.Interface], addr) && !p.node.quarantines.hasEnded(addr) {
			h.failOrCount("%s of %s has given %s up for a conflict, and gets it again", q.Interface, p.name, addr)
		}
		switch {
		case !slices.Contains(h.wire.hosts, addr) && h.predecessorWith(addr) == nil:
		case a.Probe != "":
			found = append(found, addr)
		case !p.hostile() && !h.allows(targetSendsNoProbe, p.target):
			h.fail("%s starts with %s, for which another holder answers", p.name, addr)
		}
	}
	if len(found) > 0 {
		h.reportConflict(p, q, found)
		return true
	}
	for _, addr := range addressesIn(got) {
		if !h.isHomeOf(p, addr) {
			h.wire.firstPods[addr] = p.uid
		}
	}
	return false
}

// reportConflict tells the agent of other holders. If the pod may have other addresses, the plugin asks for them.
func (h *sim) reportConflict(p *simPod, q *cni.AddRequest, found []netip.Addr) {
	a, s, report := p.node.agent, p.sandbox, &cni.ConflictRequest{Attachment: q.Attachment}
	for _, addr := range found {
		report.Conflicts = append(report.Conflicts, cni.Conflict{Address: addr, MAC: simOtherMAC})
		h.count(map[bool]string{true: "conflict in IPv4", false: "conflict in IPv6"}[addr.Is4()])
		h.releaseUnusedHome(p, addr)
	}
	h.logf("other holders answer for %v", found)
	isStatic := slices.ContainsFunc(found, func(addr netip.Addr) bool { want, _ := p.choice(); return addr == want })
	mayHaveOthers := !slices.ContainsFunc(found, func(addr netip.Addr) bool { return h.mayNeed(p, addr) })
	var result *cni.ConflictResult
	var mine *simOp
	op := h.begin(a.process, "conflict of "+s.container+" "+q.Interface, func(ctx context.Context) (err error) {
		result, err = a.Conflict(ctx, report)
		return err
	}, func(err error) {
		if p.adding != mine {
			return // The runtime has given the sandbox up.
		}
		p.adding = nil
		switch {
		case err != nil:
		case result.SetAside && isStatic:
			h.failOrCount("%s loses its static address by a conflict on %v", p.name, found)
		case result.SetAside:
			h.count(map[bool]string{true: "address of an identity set aside", false: "address set aside"}[p.sticky()])
		case mayHaveOthers && !p.leaving:
			h.failOrCount("%s waits for %v, although it may have other addresses", p.name, found)
		default:
			h.count("pod waits for another holder")
		}
		if err != nil || !result.SetAside || h.wire.failsSandboxes {
			h.addFailed(p)
			return
		}
		if s.setAside == nil {
			s.setAside = map[string][]netip.Addr{}
		}
		s.setAside[q.Interface] = append(s.setAside[q.Interface], found...)
		h.nextInterface(p)
	})
	if mine = op; !op.Ended() {
		p.adding = op
	}
}

func (h *sim) isHomeOf(p *simPod, addr netip.Addr) bool {
	for at, home := range h.home {
		if at.identity == p.identity() && home.addr == addr {
			return true
		}
	}
	return false
}

// releaseUnusedHome drops a home that is in conflict, if no pod has run with it. Any other stays, so that [sim.checkHome]
// objects if it is replaced.
func (h *sim) releaseUnusedHome(p *simPod, addr netip.Addr) {
	isIt := func(at simPlace, home simHome) bool {
		return at.identity == p.identity() && home.addr == addr && h.wire.firstPods[addr] == p.uid
	}
	switch {
	case !p.ranWith[addr]:
		h.waiveHomes(unusedAddressReplaced, isIt)
	case p.sawRestore: // The status may be from before its first sandbox.
		h.waiveHomes(homeLostInARestore, isIt)
	}
}

// mayNeed reports whether a pod may have to wait for an address: it is static or requested, is kept from an earlier pod
// or attempt, or the other holder may be an earlier sandbox of the pod.
func (h *sim) mayNeed(p *simPod, addr netip.Addr) bool {
	isShared := slices.ContainsFunc(p.node.agent.Lessee.OfPod(p.uid), func(e lessee.Entry) bool { return e.Addr == addr && len(e.Others) > 0 })
	if isShared || len(p.static) > 0 || p.hostile() || p.restored || h.fromBackup[p.uid] {
		return true
	}
	mayBeRequested := h.plays.exports || p.machine != nil && p.machine.claim != ""
	isDisturbed := h.touched.failedAdds[p.identity()] || h.lostRecords() > 0 || p.sawRestore
	return p.sticky() && (mayBeRequested || isDisturbed || len(p.answeredWith) > 0 || slices.Contains(h.wire.keptAtBinding[p.uid], addr))
}

// noteKept notes what the records have for the identity of a pod that gets its node.
func (h *sim) noteKept(p *simPod) {
	if !p.sticky() {
		return
	}
	kept := map[netip.Addr]bool{}
	for _, pin := range h.pinsOf(p.namespace, p.identity()) {
		kept[pin.Addr] = true
	}
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	for _, a := range e.Addresses {
		kept[a.Addr] = true
	}
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			kept[e.Addr] = kept[e.Addr] || e.Pod == p.identity()
		}
	}
	maps.DeleteFunc(kept, func(_ netip.Addr, isKept bool) bool { return !isKept })
	h.wire.keptAtBinding[p.uid] = slices.Collect(maps.Keys(kept))
}

// isQuarantined reports whether a pin is that of an external host, and the lessee has the address in quarantine. If the
// lessee is gone, the pin lasts as long as its lease.
func (h *sim) isQuarantined(pin lease.Pin) bool {
	isInJournal := func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == pin.Addr && e.InConflict() })
	}
	return pin.Holder().Kind == lease.HolderExternalHost && (slices.ContainsFunc(h.nodes, isInJournal) || h.isHeldDown(pin.Addr))
}
