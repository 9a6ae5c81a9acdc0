package sim

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// A name that returns within an hour has to get a former address, if that has been free ever since its release.

// simFormer is the home of an identity that is no longer wanted.
type simFormer struct {
	identity string
	// until is an hour after the identity was last wanted. isFree is set once the address has neither pin nor lease.
	until  time.Time
	isFree bool
}

func (n *simNode) hasJournaled(addr netip.Addr) bool {
	return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr })
}

// noteFormer notes a home that is dropped because its identity is not wanted.
func (h *sim) noteFormer(identity string, addr netip.Addr) {
	if pin := h.pinAt(addr); pin.Holder().OutlivesPod() && pin.Identity.Pod == identity && h.renumbered[addr] == "" {
		h.formers[addr] = simFormer{identity: identity, until: time.Now().Add(time.Hour)}
	}
}

// followFormers drops the former addresses that another has had, and those that are wanted again before their release.
func (h *sim) followFormers(blocks map[netip.Prefix]lease.Block) {
	for addr, f := range h.formers {
		b, exists := blocks[lease.BlockOf(addr)]
		pin, isPinned := b.PinAt(addr)
		isVacant := b.Claimable().Has(lease.Offset(addr))
		_, isNamed := b.NamedBy(addr)
		isOwn := func(name string) bool { return name == f.identity || name == "" }
		isOfOther := slices.ContainsFunc(h.nodes, func(n *simNode) bool {
			return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Addr == addr && !isOwn(e.Pod) })
		})
		switch {
		case h.isRecovering(), isNamed, isOfOther, !isOwn(pin.Identity.Pod), f.isFree && !isVacant, isPinned && h.wanted(f.identity), !exists && h.plays.deletions:
			delete(h.formers, addr)
		case isVacant:
			f.isFree = true
			h.formers[addr] = f
		}
	}
}

// formersOf returns the free former addresses of a new pod's identity, unless that has another claim to an address.
func (h *sim) formersOf(p *simPod) (free []netip.Addr) {
	h.followFormers(h.blocksByPrefix())
	_, hasEndpoint := h.storedEndpoint(p.namespace, p.identity())
	isJournaled := slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Pod == p.identity() })
	})
	if !p.sticky() || hasEndpoint || isJournaled || len(h.pinsOf(p.namespace, p.identity())) > 0 {
		return nil
	}
	for _, addr := range slices.SortedFunc(maps.Keys(h.formers), netip.Addr.Compare) {
		if f := h.formers[addr]; f.identity == p.identity() && f.isFree {
			free = append(free, addr)
		}
	}
	return free
}

// checkFormer fails if an interface gets a new address, although one that its identity had is still free in its pools.
func (h *sim) checkFormer(p *simPod, ifname string, addr netip.Addr) {
	if slices.Contains(p.formers, addr) {
		h.count("former address given again")
		return
	}
	_, isStatic := h.wantedBy(p, ifname)
	b := h.blocksByPrefix()[lease.BlockOf(addr)]
	isOtherFormer := slices.ContainsFunc(b.Formers, func(f lease.Former) bool { return f.Addr == addr && f.Identity.Pod == p.identity() })
	if isStatic || isOtherFormer || h.fromBackup[p.uid] || h.plays.exports || p.namesSubnet || slices.Contains(p.answeredWith, addr) {
		return
	}
	v4, v6 := p.pools(ifname)
	offered := h.addressesOf(slices.Concat(v4, v6), p.node)
	for _, was := range p.formers {
		f := h.formers[was]
		if f.identity == p.identity() && f.isFree && time.Now().Before(f.until) && was.Is4() == addr.Is4() && slices.Contains(offered, was) && !h.touched.addrs[was] {
			h.failOrCount("%s of %s got %s, and its former address %s is free", ifname, p.name, addr, was)
		}
	}
}

func TestScenarioOfFormerAddresses(t *testing.T) {
	created := func(h *sim, name string) *simPod {
		for h.pods[name] == nil {
			h.control()
		}
		return h.pods[name]
	}
	// run starts three replicas, and returns their addresses.
	run := func(h *sim, nodes ...string) (addrs []netip.Addr) {
		for i, node := range nodes {
			h.scale(h.sets[0], 0, int32(i+1))
			p := created(h, fmt.Sprintf("web-%d", i))
			h.runOn(node, p)
			addrs = append(addrs, p.addresses()...)
		}
		return addrs
	}
	remove := func(h *sim) {
		h.deleteSet(h.sets[0])
		h.scalePods(h.sets[0])
	}
	stranger := func(h *sim, name, node string) netip.Addr {
		p := h.createPod(simShop, name, inNet(false))
		h.runOnIfPossible(node, p)
		h.expect(p.sandbox.whole(p), "%s starts at its first ADD", name)
		return append(p.addresses(), netip.Addr{})[0]
	}
	playScenarios(t, map[string]simScenario{
		"NamesGetTheirAddressesBackOnOtherNodes": {before: withoutOverlappingPool, script: func(h *sim) {
			before := run(h, "a", "b", "c")
			remove(h)
			for i, name := range []string{"s1", "s2", "s3", "s4"} {
				h.expect(!slices.Contains(before, stranger(h, name, h.nodes[i%3].name)), "%s gets another address", name)
			}
			h.pause(50 * time.Minute)
			after := run(h, "c", "a", "b")
			h.expect(slices.Equal(before, after), "the pods have %v again, and not %v", before, after)
		}},
		"OtherPodsTakeThemLastAndDoNotWait": {before: withoutOverlappingPool, script: func(h *sim) {
			before := run(h, "a", "b", "c")
			remove(h)
			for i, name := range []string{"s1", "s2", "s3", "s4", "s5", "s6", "s7"} {
				h.expect(slices.Contains(before, stranger(h, name, h.nodes[i%3].name)) == (i >= 4), "%s gets a former address only if no other is left", name)
			}
			remembersIPv4 := func(b lease.Block) bool { return len(b.Formers) > 0 && b.Addr(0).Is4() }
			h.expect(!slices.ContainsFunc(h.storedBlocks(), remembersIPv4), "an address that another pod has is not remembered")
		}},
		"NameThatReturnsDuringTheCoolDownWaitsForIt": {before: withRightClocks, script: func(h *sim) {
			p := h.createWeb(inNet(false))
			h.runOn("a", p)
			was := p.addresses()[0]
			h.scale(h.sets[0], 0, 0)
			h.removePod(p)
			for h.pinAt(was).Addr.IsValid() && !h.failed {
				h.pause(time.Second)
			}
			h.scale(h.sets[0], 0, 1)
			p = created(h, "web-0")
			h.expect(h.isLeased(was), "the last node still leases the address")
			h.runOnIfPossible("b", p)
			h.expect(p.uses(was), "the pod has its former address")
		}},
		"BlocksForgetAfterAnHour": {script: func(h *sim) {
			run(h, "a", "b", "c")
			remove(h)
			h.pause(55 * time.Minute)
			h.expect(len(h.storedBlocks()) > 0, "the blocks still remember")
			h.pause(10 * time.Minute)
			h.expect(len(h.storedBlocks()) == 0, "the blocks are gone")
		}},
	})
}

// withRightClocks lets the nodes tell how long ago the controller has released an address.
func withRightClocks(h *sim) {
	for _, n := range h.nodes {
		n.rate, n.offset = 1, 0
	}
}
