package sim

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/agent"
	backups "github.com/holdfast-ipam/holdfast/internal/feature/backups/onnode"
	"github.com/holdfast-ipam/holdfast/lease/lessee"

	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod from an export or a backup has to get its earlier address, if that has been free ever since it was requested.

func (h *sim) noteRequest(identity, ifname string, n simNetwork, addr netip.Addr) {
	h.requested[simPlace{identity, ifname, true}] = simHome{addr: addr, network: n}
	h.forgetTakenRequests()
}

func (h *sim) forgetRequests(identity string) { maps.DeleteFunc(h.requested, ofIdentity(identity)) }

// forgetTakenRequests drops the requests for addresses that another identity has, or may seem to have, and for those
// that a pool has just got or lost.
func (h *sim) forgetTakenRequests() {
	h.noteEditedPools()
	maps.DeleteFunc(h.requested, func(_ simPlace, want simHome) bool { return h.allows(requestOutsidePools, h.touched.addrs[want.addr]) })
	maps.DeleteFunc(h.requested, func(at simPlace, want simHome) bool {
		inJournal := func(n *simNode) bool {
			return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == want.addr && e.Pod != at.identity })
		}
		inEndpoint := func(e lease.Endpoint) bool { return e.Has(want.addr) && e.Pod != at.identity }
		pin := h.pinAt(want.addr)
		b := h.blocksByPrefix()[lease.BlockOf(want.addr)]
		_, isNamed := b.NamedBy(want.addr)
		return isNamed || cmp.Or(pin.Identity.Pod, at.identity) != at.identity || pin.Holder().Kind == lease.HolderSeveralPods ||
			slices.ContainsFunc(h.nodes, inJournal) || slices.ContainsFunc(h.storedEndpoints(), inEndpoint) || h.isFromBefore(want.addr)
	})
}

// checkRestored fails if an interface does not get the free address that was requested for it.
func (h *sim) checkRestored(p *simPod, ifname string, got []netip.Addr) {
	h.forgetTakenRequests()
	at := simPlace{p.identity(), ifname, true}
	want, ok := h.requested[at]
	delete(h.requested, at)
	_, isStatic := h.wantedBy(p, ifname)
	isFromClaim := p.machine != nil && p.machine.claim != "" && slices.Contains(got, h.staticOf(p.machine)) // It may be deleted during the ADD.
	switch {
	case !ok || p.hostile() || p.restored || p.adopted || !p.v4 || isStatic || isFromClaim || p.networks[ifname] != want.network:
	case p.uses(want.addr):
		h.count("earlier address restored")
	case h.allows(leasesHeldDown, h.hasWaitedForYield(p, want.addr)):
	case p.namesSubnet && want.network == simApps():
		h.checkRestoredInSubnet(p, want.addr)
	case slices.Contains(h.addressesOf(strings.Split(want.network.pool4, ","), p.node), want.addr):
		h.failOrCount("%s of %s got %v, and its earlier address %s is free", ifname, p.name, got, want.addr)
	}
}

// hasRecoveredItsCopiedAddress reports whether a StatefulSet's pod from a backup has got an address without a pin, after
// a lost journal.
func (h *sim) hasRecoveredItsCopiedAddress(p *simPod) bool {
	return p.sticky() && h.fromBackup[p.uid] && h.touched.journals[p.node] && slices.ContainsFunc(p.node.disk.Entries(), func(e lessee.Entry) bool {
		return e.Owner.PodUID == p.uid && e.Adoptable() && slices.Contains(e.Sandboxes(), lessee.UnknownSandbox)
	})
}

// awaitsYield reports whether an address is pinned to a pod that waits for it, and leased to another node.
func (h *sim) awaitsYield(p *simPod, addr netip.Addr) bool {
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	lessee, leased := b.LesseeOf(addr)
	return isWaitedFor(addr, &b) && h.pinAt(addr).Identity.Pod == p.identity() && leased && lessee.UID != p.node.uid(h)
}

// hasWaitedForYield reports whether a pod has given another node's agent the time to yield an address.
func (h *sim) hasWaitedForYield(p *simPod, addr netip.Addr) bool {
	patience := map[bool]time.Duration{true: backups.MaxYieldWait, false: agent.StaticAddressWaitTimeout - agent.MaxAcquirePause}[p.sticky()]
	return h.awaitsYield(p, addr) && time.Since(p.bound) >= patience
}

// keepOut gives a node an address of a pool, or none, and lets its agent keep that address from pods.
func (h *sim) keepOut(n *simNode, addr netip.Addr) {
	n.address = addr
	h.alone(n, "own addresses", func(ctx context.Context, a *simAgent) error {
		own := map[netip.Addr]string{addr: "ens2"}
		delete(own, netip.Addr{})
		return a.Lessee.KeepOut(ctx, own)
	}, nil)
	h.drain()
}

// checkNodesAddress fails if a pod gets the address of a node.
func (h *sim) checkNodesAddress(p *simPod, addr netip.Addr) {
	if h.isOfANode(addr) {
		h.fail("%s got %s, which a node has", p.name, addr)
	}
}

func (h *sim) isOfANode(addr netip.Addr) bool {
	return slices.ContainsFunc(h.nodes, func(n *simNode) bool { return n.address == addr })
}

// isYieldAwaited reports whether a pod without a static address waits for another node to yield an address.
func (h *sim) isYieldAwaited() bool {
	return slices.ContainsFunc(h.waiting(), func(p *simPod) bool {
		return p.node != nil && len(p.static) == 0 && slices.ContainsFunc(h.storedBlocks(), func(b lease.Block) bool {
			return slices.ContainsFunc(b.Pins, func(pin lease.Pin) bool { return h.awaitsYield(p, pin.Addr) })
		})
	})
}
