package sim

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// Administrators drain and remove nodes, roll changes out, edit pools, restore backups and upgrade. None of that is a fault, and
// neither is a power cut. Each action only begins here, and the steps that follow carry it out.

func (h *sim) everydayActions() []simAction {
	all := []simAction{
		{name: "drain", weight: 2, do: h.drainNode},
		{name: "rollout", weight: 2, do: func() { h.rollOut(oneOf(h, h.sets...)) }},
		{name: "rename network", weight: 2, do: h.renameNetwork, prepare: h.runDualStackPod},
		{name: "misspell pools", weight: 2, do: h.misspellPools, prepare: h.runDualStackPod},
		{name: "edit IPv6 pool", weight: 3, do: h.editPoolOfDualStackPod, prepare: h.runDualStackPod},
		{name: "restore backup", weight: 3, do: h.restoreBackup},
		{name: "take a range over", weight: 1, do: h.takeRangeOver},
		{name: "upgrade", weight: 1, do: h.upgrade},
		{name: "remove node", weight: 1, do: func() { h.replace(h.node()) }},
		{name: "power cut", weight: 1, do: h.cutPower},
	}
	if h.plays.racks {
		all = append(all, simAction{name: "move to another rack", weight: 10, featured: true, do: h.moveToAnotherRack, prepare: func() {
			h.runSet(h.sets[1], simTemplate{"net1": simRacks()})
		}})
	}
	return all
}

// runSet rolls a template out, so that a StatefulSet has two pods with it. The second asks for both IP versions.
func (h *sim) runSet(s *simSet, t simTemplate) {
	if !h.hasOwnTemplate(s) {
		return
	}
	if h.plays.group && len(t.further()) == 0 {
		t = simTemplate{"net1": t[simFirst]}
	}
	h.logf("StatefulSet %s has the networks %s", s.name, t)
	s.template = t
	h.scale(s, 0, 2)
	h.evictAll(func(p *simPod) bool {
		return p.set == s && !maps.Equal(p.networks, t) || len(p.static) > 0 && !p.sticky()
	})
	h.replacePods()
	h.round()
}

// someSet returns a StatefulSet, if possible one whose networks may be changed.
func (h *sim) someSet() *simSet {
	if s := oneOf(h, h.sets...); h.hasOwnTemplate(s) {
		return s
	}
	return h.sets[max(0, slices.IndexFunc(h.sets, h.hasOwnTemplate))]
}

func (h *sim) runDualStackPod() {
	if h.dualStackPod() == nil {
		h.runSet(h.someSet(), inNet(false))
	}
}

// evictAll lets the pods leave that match.
func (h *sim) evictAll(match func(*simPod) bool) {
	for _, name := range h.names() {
		if p := h.pods[name]; !p.leaving && match(p) {
			h.leave(p)
		}
	}
}

func (h *sim) drainNode() {
	n := h.node()
	h.logf("node %s is drained", n.name)
	h.count("node drained")
	h.evictAll(func(p *simPod) bool { return p.node == n })
}

func (h *sim) rollOut(s *simSet) {
	h.logf("StatefulSet %s is rolled out", s.name)
	h.count("rollout")
	h.evictAll(func(p *simPod) bool { return p.set == s })
}

// hasOwnTemplate reports whether the networks of a StatefulSet may be changed freely.
func (h *sim) hasOwnTemplate(s *simSet) bool { return h.choices(s) == nil && !s.namesSubnet }

// renameNetwork gives [simNet] another name in the template of a running pod, or its usual one again.
func (h *sim) renameNetwork() {
	p := h.some(func(p *simPod) bool {
		return p.set != nil && h.hasOwnTemplate(p.set) && !p.stranded && p.sandbox.whole(p)
	})
	if p == nil {
		return
	}
	next := maps.Clone(p.networks)
	for _, ifname := range p.interfaces {
		if other, ok := (map[simNetwork]simNetwork{simNet(): simRenamed(), simRenamed(): simNet()})[next[ifname]]; ok {
			h.count("network renamed")
			next[ifname], p.set.template = other, next
			h.logf("StatefulSet %s has the networks %s", p.set.name, next)
			h.rollOut(p.set)
			return
		}
	}
}

// dualStackPod returns a StatefulSet's pod that runs with both IP versions on all its interfaces, or nil.
func (h *sim) dualStackPod() *simPod {
	return h.some(func(p *simPod) bool {
		return p.set != nil && !p.leaving && p.sandbox.whole(p) && len(p.interfaces) > 0 && len(p.addresses()) == 2*len(p.interfaces)
	})
}

// editPoolOfDualStackPod edits the IPv6 pool, and restarts a pod that has an address of it.
func (h *sim) editPoolOfDualStackPod() {
	h.editIPv6Pool()
	if p := h.dualStackPod(); p != nil {
		h.leave(p)
	}
}

// misspellPools restarts a pod with an invalid annotation. It still has to get its kept addresses.
func (h *sim) misspellPools() {
	if p := h.dualStackPod(); p != nil && h.hasOwnTemplate(p.set) {
		h.misspelt = p.name
		h.leave(p)
	}
}

func (h *sim) misspell(p *simPod, pod *corev1.Pod) {
	if h.misspelt != p.name {
		return
	}
	if h.misspelt = ""; p.set != nil && !p.stranded && maps.Equal(p.networks, h.lastNetworks[p.name]) {
		h.count("pools misspelt")
		delete(pod.Annotations, selection.PoolListAnnotation)
		p.misspelt, p.named, pod.Annotations[selection.PoolAnnotation] = true, false, "{"
	}
}

// correctAnnotations replaces the pods with an invalid annotation.
func (h *sim) correctAnnotations() { h.evictAll(func(p *simPod) bool { return p.misspelt }) }

// restoreBackup restores the endpoint of a pod that a StatefulSet does not want yet, with an address that is free,
// and scales the StatefulSet up. If it cannot grow, it shrinks for the next time.
func (h *sim) restoreBackup() {
	s := oneOf(h, h.sets...)
	if s.replicas == simReplicas {
		h.scale(s, s.start, 1)
		return
	}
	p := h.member(s, s.start+s.replicas)
	i := slices.IndexFunc(p.interfaces, func(ifname string) bool {
		return slices.Contains([]simNetwork{simNet(), simStorage()}, p.networks[ifname])
	})
	if i < 0 || s.operator {
		return
	}
	n := p.networks[p.interfaces[i]]
	for range 4 {
		if addr := h.addressIn(n); !h.isLeased(addr) && h.pinAt(addr).Addr != addr {
			h.export(simNamespace, p.name, "StatefulSet", p.interfaces[i], n, addr)
			break
		}
	}
	h.scale(s, s.start, s.replicas+1)
}

// newTinyNetwork creates a pool of one address, and returns its network.
func (h *sim) newTinyNetwork(addr netip.Addr) simNetwork {
	name := fmt.Sprint("tiny-", h.created)
	n := simNetwork{name, "ens0", netip.PrefixFrom(addr, 24).Masked().String(), name, ""}
	h.putPool(name, n.subnet, addr.String())
	return n
}

// unusedAddress returns an address in a subnet that no pool has had.
func (h *sim) unusedAddress() netip.Addr {
	h.created++
	return netip.AddrFrom4([4]byte{10, byte(100 + h.created/256), byte(h.created), 1})
}

// bindNewPod creates a stateless pod in a network, on a node.
func (h *sim) bindNewPod(network simNetwork, n *simNode) *simPod {
	h.created++
	p := h.createPod(simNamespace, fmt.Sprint("one-", h.created), simTemplate{simFirst: network})
	h.bind(p, n)
	return p
}

// takeRangeOver creates a pool with the address of another IPAM's pod. At once, a pod asks for an address of that pool.
func (h *sim) takeRangeOver() {
	n := h.node()
	if len(h.strangers) > 0 || !h.isAtWork(n) || n.cut() || h.away.Load() || h.isRecovering() {
		return
	}
	h.count("range taken over")
	addr := h.unusedAddress()
	h.addStranger("victim", addr, false)
	p := h.bindNewPod(h.newTinyNetwork(addr), n)
	for _, w := range n.agent.watchers {
		w.hear(h.api, math.MaxInt)
	}
	h.lookAfter(p)
}

// upgrade replaces a controller, and the agents one after the other.
func (h *sim) upgrade() {
	h.count("upgrade")
	h.stopController(h.someController())
	h.upgrades = slices.Clone(h.nodes)
}

// upgradeNextAgent ends an old agent when it is idle, and all others run.
func (h *sim) upgradeNextAgent() {
	if len(h.upgrades) == 0 || !h.areAllAtWork() {
		return
	}
	if n := h.upgrades[0]; !slices.ContainsFunc(h.ops, func(op *simOp) bool { return op.process == n.agent.process }) {
		h.upgrades = h.upgrades[1:]
		h.crash(n)
		h.boot(n)
	}
}

// cutPower switches all machines off, and with them the controllers.
func (h *sim) cutPower() {
	if h.isRecovering() {
		return
	}
	h.count("power cut")
	for _, n := range h.nodes {
		h.powerOff(n)
	}
	for _, c := range h.controllers {
		h.crashController(c)
	}
}

func (h *sim) runsInRack(p *simPod) bool {
	return p.set != nil && !p.leaving && p.sandbox.whole(p) && rackOfPod(p) != ""
}

// rackOfPod returns the rack in which a pod has an address, or nothing.
func rackOfPod(p *simPod) string {
	if i := slices.IndexFunc(p.addresses(), func(addr netip.Addr) bool { return rackOf(addr) != "" }); i >= 0 {
		return rackOf(p.addresses()[i])
	}
	return ""
}

// moveToAnotherRack evicts a pod from a rack that has no room for the next one. If no pod is in a rack, a StatefulSet
// moves into that network.
func (h *sim) moveToAnotherRack() {
	s := h.sets[1] // The pods of the first one require their addresses.
	if p := h.some(func(p *simPod) bool { return (p.set == s || !h.hasOwnTemplate(s)) && h.runsInRack(p) }); p != nil {
		h.moveOutOfRack(p)
	} else if h.hasOwnTemplate(s) && !slices.Contains(slices.Collect(maps.Values(s.template)), simRacks()) {
		s.template = simTemplate{"net1": simRacks()}
		h.scale(s, s.start, max(s.replicas, 1))
		h.rollOut(s)
	}
}

func (h *sim) moveOutOfRack(p *simPod) {
	h.moving[p.name] = rackOfPod(p)
	h.leave(p)
}

// nodeFor returns the node that the scheduler tries for a pod, which may be nil.
func (h *sim) nodeFor(p *simPod) *simNode {
	if p != nil && h.moving[p.name] != "" {
		defer delete(h.moving, p.name)
		for _, n := range h.nodes {
			if !h.isOpenToNode(h.moving[p.name], n) && n.fit(h) && h.suits(n, p) {
				return n
			}
		}
	}
	return h.node()
}
