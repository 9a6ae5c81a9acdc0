package sim

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// An identity's home is the address that it was answered with, for as long as it has to get that address again.

// simPlace is one IP version of one interface of an identity.
type simPlace struct {
	identity, ifname string
	is4              bool
}

// simHome is an address and the network that it was last answered in.
type simHome struct {
	addr    netip.Addr
	network simNetwork
	// unrecorded is the UID of the pod whose list of networks differs from that in the endpoint, empty for none.
	unrecorded string
}

// dropHomes drops the homes that match.
func (h *sim) dropHomes(match func(simPlace, simHome) bool) { maps.DeleteFunc(h.home, match) }

// waiveHomes drops the homes that match, although their identities are still wanted.
func (h *sim) waiveHomes(e simException, match func(simPlace, simHome) bool) {
	h.dropHomes(func(at simPlace, home simHome) bool { return h.allows(e, match(at, home)) })
}

func ofIdentity(identity string) func(simPlace, simHome) bool {
	return func(at simPlace, _ simHome) bool { return at.identity == identity }
}

func (h *sim) forgetHome(identity string) { h.dropHomes(ofIdentity(identity)) }

// countHomes returns how many homes an interface of a pod has.
func (h *sim) countHomes(p *simPod, ifname string) (n int) {
	for at := range h.home {
		if at.identity == p.identity() && at.ifname == ifname {
			n++
		}
	}
	return n
}

// forgetHomes drops the homes of identities that are neither wanted nor retained any more.
func (h *sim) forgetHomes() {
	h.dropHomes(func(at simPlace, home simHome) bool {
		if h.wanted(at.identity) {
			return false
		}
		if h.retained[at.identity] = h.retains(at.identity); !h.retained[at.identity] {
			h.noteFormer(at.identity, home.addr)
		}
		return !h.retained[at.identity]
	})
}

// checkHome fails unless an answer has the identity's home, and notes the address as its home.
func (h *sim) checkHome(p *simPod, ifname string, addr netip.Addr) {
	if !p.sticky() {
		return
	}
	at := simPlace{p.identity(), ifname, addr.Is4()}
	home, ok := h.home[at]
	h.noteRegained(p, addr, ok && home.addr == addr && h.orphaned[addr] == "")
	isOrphanAtHome := ok && p.orphan
	if isOrphanAtHome {
		h.count("orphan in a new sandbox")
	}
	kept := h.wanted(p.identity()) || isOrphanAtHome
	if !kept || p.machine != nil && p.machine.torn {
		return
	}
	if ok && home.addr != addr && !h.mayMove(p, home, addr) {
		h.failOrCount("%v was at home at %s and got %s", at, home.addr, addr)
	}
	if ok && home.addr != addr && h.isReplacedOnOtherInterface(p, ifname, addr) {
		h.failOrCount("%v got %s, which another interface has to give up", at, addr)
	}
	if home.addr == addr && h.retained[p.name] {
		h.count("retained address used again")
		delete(h.retained, p.name)
	}
	if ok && home.unrecorded != "" {
		h.count("address kept with other networks")
	}
	if !ok && p.rehomed {
		home.unrecorded = p.uid // the address may have been another interface's
	}
	if !p.adopted {
		h.home[at] = simHome{addr, p.networks[ifname], home.unrecorded}
	} else if home.addr != addr {
		delete(h.home, at) // The new address becomes the home when it is pinned.
	}
}

// mayMove reports whether a pod may get another address than its home.
func (h *sim) mayMove(p *simPod, home simHome, addr netip.Addr) bool {
	if h.allows(podRenumbered, h.mayLeaveHome(p, home.addr)) {
		delete(h.renumbered, home.addr)
		h.replaced[home.addr] = p.identity()
		return true
	}
	return h.allows(renumberingWithdrawn, h.mayReturnTo(p, addr)) ||
		h.allows(poolSwitched, h.switchesWithinSubnet(p, home)) ||
		h.allows(ownerDeleted, h.orphaned[addr] == p.identity() || h.orphaned[home.addr] == p.identity()) ||
		h.mayLose(p)
}

// switchesWithinSubnet reports whether a pod has to leave its home because it names the subnet, and the home is from
// the pool "written". A pod that was created without its StatefulSet names that pool.
func (h *sim) switchesWithinSubnet(p *simPod, home simHome) bool {
	return h.config.StatefulSetPoolChange == daemon.PoolChangeSwitchesAddress && p.namesSubnet && h.pool("written").Spec.Has(home.addr)
}

// noteRegained records that a pod has got an earlier address of its identity that the endpoint lacks. The collector may be
// about to remove the pin, and the agent pins the address again then.
func (h *sim) noteRegained(p *simPod, addr netip.Addr, isHome bool) {
	last := h.lastAnswers[addr]
	if last.pod == p {
		return
	}
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	regained := last.pod != nil && last.pod.endpoint() == p.endpoint() && !isHome && !e.Has(addr)
	h.lastAnswers[addr] = simAnswered{p, regained}
	if regained {
		h.count("given-up address regained")
		h.orphaned[addr] = p.identity()
	}
}

// simAnswered is the last pod that was answered with an address.
type simAnswered struct {
	pod      *simPod
	regained bool
}

// checkKept drops the homes that were regained and have lost their pin. It fails if another home has no pin while the
// identity's pod runs without the networks of its template.
func (h *sim) checkKept(blocks map[netip.Prefix]lease.Block) {
	h.dropHomes(func(at simPlace, home simHome) bool {
		b, last := blocks[lease.BlockOf(home.addr)], h.lastAnswers[home.addr]
		return last.regained && !isPinned(last.pod, home.addr, &b)
	})
	var lost []netip.Addr
	for at, home := range h.home {
		p, b := h.pods[at.identity], blocks[lease.BlockOf(home.addr)]
		if p != nil && p.stranded && h.lastAnswers[home.addr].pod != nil && !isPinned(p, home.addr, &b) && home.unrecorded == "" && h.orphaned[home.addr] == "" && !h.mayLeaveHome(p, home.addr) && !h.mayLose(p) && !h.isRecovering() {
			lost = append(lost, home.addr)
		}
	}
	if len(lost) > 0 {
		h.failOrCount("%s has lost its pin while a pod runs without the networks of its template", slices.MinFunc(lost, netip.Addr.Compare))
	}
}

// rehome moves the homes of an identity to the interfaces of its new pod. An address follows its network to any
// interface. It stays on its interface if the pod has lost the network, and has another one on the same link there.
func (h *sim) rehome(p *simPod) {
	before, known := h.lastNetworks[p.identity()]
	if p.stranded {
		h.waiveHomes(networkLeft, func(at simPlace, home simHome) bool {
			further := at.ifname != simFirst && !dra.IsInterface(at.ifname)
			return at.identity == p.identity() && (!further && p.networks[at.ifname] != home.network || further && h.takes(p, home))
		})
		h.rehomed[p.identity()] = h.rehomed[p.identity()] || !known || before[simFirst] != p.networks[simFirst]
		return
	}
	h.lastNetworks[p.identity()] = p.networks
	if h.rehomed[p.identity()] = h.rehomed[p.identity()] || known && !maps.Equal(before, p.networks); !h.rehomed[p.identity()] {
		return
	}
	p.rehomed = true
	was := maps.Clone(h.home)
	h.forgetHome(p.identity())
	for _, at := range slices.SortedFunc(maps.Keys(was), func(x, y simPlace) int { return cmp.Compare(x.ifname, y.ifname) }) {
		home := was[at]
		if at.identity != p.identity() || h.allows(networkLeft, home.unrecorded != "") {
			continue
		}
		if ifname, ok := h.successor(p, before, at.ifname, home); !h.allows(networkLeft, !ok) {
			if ifname != at.ifname || p.networks[ifname] != home.network {
				home.unrecorded = p.uid
			}
			h.home[simPlace{at.identity, ifname, at.is4}] = home
		}
	}
}

// takes reports whether an interface of a pod may get the address of a home: it is on the same link, and has none of its own.
func (h *sim) takes(p *simPod, home simHome) bool {
	return slices.ContainsFunc(p.interfaces, func(ifname string) bool {
		own, has := h.home[simPlace{p.identity(), ifname, home.addr.Is4()}]
		return p.networks[ifname].link == home.network.link && (!has || own.network != p.networks[ifname] || own.unrecorded != "")
	})
}

// successor returns the interface of a pod that has to get the home of an interface of the pod before.
func (h *sim) successor(p *simPod, before simTemplate, ifname string, home simHome) (string, bool) {
	if maps.Equal(before, p.networks) && p.networks[ifname] == home.network {
		return ifname, true
	}
	inNetwork := func(t simTemplate) []string {
		return slices.DeleteFunc(t.interfaces(), func(o string) bool { return t[o].name != home.network.name || t[o].link != home.network.link })
	}
	now := inNetwork(p.networks)
	hasName := len(now) > 0 || slices.ContainsFunc(p.interfaces, func(o string) bool { return o != ifname && p.networks[o].name == home.network.name })
	switch {
	case slices.Contains(now, ifname):
	case slices.Contains([]string{"", selection.UnnamedNetwork}, h.recordOf(p, home.addr).Network):
		return "", false // it is from another IPAM, or its endpoint was not written after the ADD
	case h.hasAnother(p, home):
		return "", false
	case len(now) == 1 && len(inNetwork(before)) == 1 && !dra.IsInterface(ifname) && !dra.IsInterface(now[0]):
		ifname = now[0]
	case hasName || p.networks[ifname].link != home.network.link || h.hasBeenIn(p, ifname):
		return "", false
	}
	switches := h.config.StatefulSetPoolChange == daemon.PoolChangeSwitchesAddress
	return ifname, !switches || p.networks[ifname].pool4 == poolsOf(home.addr)
}

// hasAnother reports whether a journal or the endpoint still has a second address of the identity in the network of a home.
// An address without a recorded network is in that of its interface.
func (h *sim) hasAnother(p *simPod, home simHome) bool {
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	isSecond := func(a lease.EndpointAddress) bool {
		network := cmp.Or(h.recordOf(p, a.Addr).Network, p.networks[a.Interface].name)
		return network == home.network.name && a.Addr != home.addr && a.Addr.Is4() == home.addr.Is4()
	}
	return slices.ContainsFunc(e.Addresses, isSecond) || slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
			return e.Sticky && e.Pod == p.identity() && e.Network == home.network.name && e.Addr != home.addr && e.Addr.Is4() == home.addr.Is4()
		})
	})
}

// recordOf returns the network that the endpoint of a pod's identity records with an address.
func (h *sim) recordOf(p *simPod, addr netip.Addr) (was cluster.AddressConfig) {
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	for _, a := range e.Addresses {
		if a.Addr == addr {
			was, _ = cluster.DecodeAddressConfig(a.Detail)
		}
	}
	return was
}

// hasBeenIn reports whether the identity may still have an address in the network of an interface.
func (h *sim) hasBeenIn(p *simPod, ifname string) bool {
	return h.visited[p.identity()+" "+p.networks[ifname].name]
}

// poolsOf returns the IPv4 pools of the network that has given an address out.
func poolsOf(addr netip.Addr) string {
	switch {
	case addr.Is6() || netip.MustParsePrefix(simNet().subnet).Contains(addr):
		return simNet().pool4
	case netip.MustParsePrefix("10.1.0.0/28").Contains(addr):
		return "storage"
	case netip.MustParsePrefix("10.1.0.16/28").Contains(addr):
		return "backup"
	}
	return ""
}

// settleHomes notes which homes an endpoint has by now.
func (h *sim) settleHomes() {
	maps.DeleteFunc(h.orphaned, func(addr netip.Addr, identity string) bool {
		e, _ := h.storedEndpoint(simNamespace, identity)
		return e.Has(addr)
	})
	for at, home := range h.home {
		if home.unrecorded == "" {
			continue
		}
		e, ok := h.storedEndpoint(simNamespace, at.identity)
		p := h.every[home.unrecorded]
		if ok && e.PodUID == home.unrecorded && p.sandbox.whole(p) && p.reported == p.sandbox && isExactly(&e, p) && !h.recordsFormerNetwork(p, at, home) {
			h.home[at] = simHome{addr: home.addr, network: home.network}
		}
	}
}

// recordsFormerNetwork reports whether the endpoint has a home in another network than it was last answered in. The ADD of
// one interface writes the endpoint without the changes of later ones.
func (h *sim) recordsFormerNetwork(p *simPod, at simPlace, home simHome) bool {
	was := h.recordOf(p, home.addr)
	if was.Network == selection.UnnamedNetwork || dra.IsInterface(at.ifname) {
		return false
	}
	return selection.KnownAndDifferent(was.Network, home.network.name) || selection.KnownAndDifferent(was.Link, home.network.link)
}

// isExactly reports whether an endpoint has the addresses of a pod's sandbox, and no others.
func isExactly(e *lease.Endpoint, p *simPod) bool {
	n := 0
	for _, addrs := range p.sandbox.addrs {
		n += len(addrs)
	}
	return n == len(e.Addresses) && !slices.ContainsFunc(e.Addresses, func(a lease.EndpointAddress) bool {
		return !slices.Contains(p.sandbox.addrs[a.Interface], a.Addr)
	})
}

// forgetFormerNetworks ends the allowances for an identity's changes of networks. Only the addresses of its pod are left.
func (h *sim) forgetFormerNetworks(p *simPod) {
	h.rehomed[p.identity()] = false
	maps.DeleteFunc(h.visited, func(key string, _ bool) bool { return strings.HasPrefix(key, p.identity()+" ") })
	for _, n := range p.networks {
		h.visited[p.identity()+" "+n.name] = true
	}
}
