package sim

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// The pod of a StatefulSet or machine is deleted by force, and its successor gets the addresses while the old sandbox
// runs on. The old node has to take them from that sandbox, and from no other.

// supersedeSome deletes an identity's pod by force, and binds its successor to any node. In the mode any, the old node
// may have no container node-network.
func (h *sim) supersedeSome() {
	p := h.some(func(p *simPod) bool {
		isSole := p.set != nil || p.machine != nil && len(h.livePods(p.machine)) == 1
		return isSole && !p.hostile() && !p.fromBefore && len(p.interfaces) > 0 && h.isSeenByItsAgent(p)
	})
	if p == nil || h.plays.nics || h.isRecovering() { // A NIC sends no probe.
		return
	}
	h.wire.withoutNodeNetwork[p.node] = h.mode == modeAny && h.random.IntN(4) == 0
	next := h.supersede(p)
	if n := oneOf(h, p.node, h.node(), h.node()); next != nil && n.fit(h) && !n.cut() && h.suits(n, next) {
		h.bind(next, n)
	}
}

// supersede deletes an identity's pod by force, and returns its successor before that has a node, or nil.
func (h *sim) supersede(p *simPod) *simPod {
	h.count("sandbox of an identity outlives its pod")
	h.outlive(p)
	if p.machine != nil {
		h.startMachine(p.machine)
	}
	for i := 0; p.set != nil && h.pods[p.name] == nil && i < 2*len(h.sets); i++ {
		h.control()
	}
	return h.some(func(o *simPod) bool { return o.endpoint() == p.endpoint() && o.node == nil })
}

// isPredecessor reports whether a sandbox runs on with addresses that the next pod of its identity gets.
func (h *sim) isPredecessor(l *simLeft) bool {
	return l.forced && l.pod.sticky() && h.pods[l.pod.name] != l.pod && len(l.addresses()) > 0
}

func (l *simLeft) addresses() []netip.Addr {
	return slices.SortedFunc(slices.Values((&simPod{sandbox: l.sandbox}).addresses()), netip.Addr.Compare)
}

// predecessorWith returns such a sandbox that answers for an address, or nil. A probe finds no other sandbox here,
// because the records alone have to keep pods from its addresses ([sim.checkLeft]).
func (h *sim) predecessorWith(addr netip.Addr) *simLeft {
	if i := slices.IndexFunc(h.left, func(l *simLeft) bool { return h.isPredecessor(l) && slices.Contains(l.addresses(), addr) }); i >= 0 {
		return h.left[i]
	}
	return nil
}

func (h *sim) withdrawAddresses(n *simNode) {
	if n.agent != nil && n.agent.started {
		h.alone(n, "withdrawals", func(ctx context.Context, a *simAgent) error { return a.WithdrawAddresses(ctx) }, nil)
	}
}

// withdrawOn is the container node-network, which takes an address from a sandbox of a machine. The run fails if the
// sandbox has a pod.
func (h *sim) withdrawOn(n *simNode, a *simAgent, at nodenet.Attachment) error {
	if a.process.dead.Load() || h.wire.withoutNodeNetwork[n] {
		return errors.New("node-network does not answer")
	}
	all := slices.Clone(h.left)
	for _, p := range h.running() {
		all = append(all, &simLeft{pod: p, sandbox: p.sandbox})
	}
	for _, l := range all {
		p, s := l.pod, l.sandbox
		if p.node != n || s.container != at.Netns {
			continue
		}
		if now := h.pods[p.name]; now != nil && now.uid == p.uid && !now.finished {
			h.complain("%s is withdrawn from %s, whose pod %s exists", at.Addr, s.container, p.name)
		}
		if !slices.Contains(s.addrs[at.Interface], at.Addr) {
			continue
		}
		h.logf("%s is withdrawn from %s of %s", at.Addr, s.container, p.name)
		h.count("address withdrawn")
		s.addrs[at.Interface] = slices.DeleteFunc(slices.Clone(s.addrs[at.Interface]), func(addr netip.Addr) bool { return addr == at.Addr })
		if l.forced || p.sandbox == s { // The end of any other is in the history already.
			h.history = append(h.history, simEvent{at.Addr, s.container, p.holder(), false, h.steps, h.steps})
		}
	}
	return nil
}

// hasGoneOn reports whether another node has the lease of a sandbox's address, or its node has assigned it to a later pod.
func (h *sim) hasGoneOn(l *simLeft, addr netip.Addr) bool {
	n, b := l.pod.node, h.blocksByPrefix()[lease.BlockOf(addr)]
	node, isLeased := b.LesseeOf(addr)
	return isLeased && node.Name != n.name || slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
		return e.Addr == addr && e.State == lessee.Assigned && e.Owner.PodUID != l.pod.uid
	})
}

// checkWithdrawn fails unless each predecessor loses the addresses that have gone on, in one round of its agent. All
// nodes reach the API server.
func (h *sim) checkWithdrawn() {
	clear(h.wire.withoutNodeNetwork)
	if !slices.ContainsFunc(h.left, h.isPredecessor) {
		return
	}
	h.drain()
	for _, l := range slices.Clone(h.left) {
		n, due := l.pod.node, slices.DeleteFunc(l.addresses(), func(addr netip.Addr) bool { return !h.hasGoneOn(l, addr) })
		if !h.isPredecessor(l) || len(due) == 0 || h.touched.journals[n] {
			continue
		}
		if n.agent == nil {
			h.boot(n)
			h.drain()
		}
		h.count("withdrawal is due at the end of the faults")
		h.allOf(n)
		for _, addr := range due {
			if h.predecessorWith(addr) == l && h.hasGoneOn(l, addr) && n.agent != nil && n.agent.netns == n.netns {
				h.failOrCount("%s of the deleted pod %s keeps %s, which has gone on", l.sandbox.container, l.pod.name, addr)
			}
		}
	}
}
