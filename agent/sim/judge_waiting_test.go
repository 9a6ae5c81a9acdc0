package sim

import (
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// hungry fails unless an interface of a pod that waits cannot have an address. The interfaces of a pod may need
// addresses of the same pools.
func (h *sim) hungry(p *simPod) {
	if p.target && len(h.livePods(p.machine)) == 1 {
		return // The pod looks like the receiver of another machine's guest, and KubeVirt would delete it.
	}
	if p.machine != nil && p.machine.moved && h.claim(p.machine) == nil {
		return // The pod names a claim that the ipam-extensions do not create again.
	}
	used := h.used(p)
	for _, ifname := range p.interfaces {
		if p.namesSubnet && p.networks[ifname] == simApps() {
			if h.mayWaitForSubnet(p) {
				return
			}
			continue
		}
		v4, v6 := p.pools(ifname)
		if want, ok := h.wantedBy(p, ifname); ok {
			if used[want] || !slices.Contains(h.addressesOf([]string{"four", "overlapping"}, p.node), want) {
				return
			}
			used[want], v4 = true, nil
		}
		for _, pools := range [][]string{v4, v6} {
			free := slices.DeleteFunc(h.addressesOf(pools, p.node), func(addr netip.Addr) bool { return used[addr] })
			if len(pools) > 0 && len(free) == 0 {
				return
			}
			if len(free) > 0 {
				used[free[0]] = true
			}
		}
	}
	h.fail("pod %s on %s got no address although its pools have room: it has %s", p.name, p.nodeName(), p.networks)
}

// wantedBy returns the IPv4 address that an interface has to get.
func (h *sim) wantedBy(p *simPod, ifname string) (netip.Addr, bool) {
	if p.machine != nil && ifname == "net1" {
		if claim := h.claim(p.machine); claim != nil && len(claim.Status.IPs) > 0 && claim.Spec.Network == p.networks[ifname].name {
			return claim.Status.Addresses()[0], true
		}
	}
	want, ok := p.choice()
	return want, ok && ifname == simFirst
}

// addressesOf returns the addresses that pools have for a node.
func (h *sim) addressesOf(pools []string, n *simNode) (all []netip.Addr) {
	for _, name := range pools {
		if !isUsable(h.pool(name)) || !h.isOpenToNode(name, n) {
			continue
		}
		spec, err := h.pool(name).Spec.OnNode(n.labels())
		if err != nil {
			h.t.Fatal(err)
		}
		set, err := spec.Addresses()
		if err != nil {
			h.t.Fatal(err)
		}
		all = append(all, addressesOfSet(set.Ranges())...)
	}
	return slices.DeleteFunc(slices.DeleteFunc(all, h.isRouter), h.isExcluded)
}

// used returns the addresses that a pod cannot get: pods have them, or they are kept for others. The addresses of a pod that
// waits for more are kept for it. In a part, no address is kept for a pod that is away.
func (h *sim) used(p *simPod) map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	keeps := func(addr netip.Addr, id lease.Identity) bool {
		if o := h.pods[id.Pod]; onRail(addr) && id.Kind == "" {
			return o != nil && o != p && o.node != nil && o.node.number == p.node.number || h.isShared(p.node)
		}
		own := id.Pod == p.identity() || p.machine != nil && id.Pod == p.machine.claim
		return !own || !h.isStaticAddressOf(p, addr) || h.allows(addressContested, id.Holder().Kind == lease.HolderSeveralPods)
	}
	for _, b := range h.storedBlocks() {
		for _, pin := range b.Pins {
			used[pin.Addr] = keeps(pin.Addr, pin.Identity)
		}
		for _, n := range b.Namings {
			if _, isPinned := b.PinAt(n.Addr); !isPinned {
				used[n.Addr] = h.isNamedByOther(p, n)
			}
		}
		for _, l := range b.Leases {
			for offset := range l.Addrs.Offsets() {
				used[b.Addr(offset)] = used[b.Addr(offset)] || h.mayStayLeased(l.Node, b.Addr(offset))
			}
		}
	}
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			if e.Sticky && e.State == lessee.Retained {
				used[e.Addr] = used[e.Addr] || keeps(e.Addr, e.Identity())
			} else {
				used[e.Addr] = used[e.Addr] || e.Pod != p.identity() || !h.isStaticAddressOf(p, e.Addr)
			}
		}
	}
	for _, o := range h.running() { // also with addresses from the agent of a Node before this one
		for _, addrs := range o.sandbox.addrs {
			for _, addr := range addrs {
				used[addr] = used[addr] || o.identity() != p.identity() || !h.isStaticAddressOf(p, addr)
			}
		}
	}
	return used
}

func (h *sim) isStaticAddressOf(p *simPod, addr netip.Addr) bool {
	return slices.ContainsFunc(p.interfaces, func(ifname string) bool { want, ok := h.wantedBy(p, ifname); return ok && want == addr })
}

// isShared reports whether another node has the same number. It may retain the address of their part.
func (h *sim) isShared(n *simNode) bool {
	return slices.ContainsFunc(h.nodes, func(o *simNode) bool { return o != n && o.number == n.number })
}

// mayStayLeased reports whether an address may still be leased to a Node that is no more. After the hold-down, that
// takes a pod on its successor which has or keeps the address, or of which nothing tells all that it has. A pod of the tenant
// can name any address that is open to it, and a pod from a backup names its earlier one until Multus replaces that.
func (h *sim) mayStayLeased(lessee lease.Node, addr netip.Addr) bool {
	n := h.nodeNamed(lessee.Name)
	if n.uid(h) == lessee.UID {
		return false
	}
	isTenantThere := !isClosed(addr) && slices.ContainsFunc(h.tenantPods(), func(pod *corev1.Pod) bool {
		return pod.Spec.NodeName == n.name && pod.DeletionGracePeriodSeconds == nil && (pod.Status.PodIP != "" || !isDecoy(pod.Name))
	})
	mayHaveIt := func(name string) bool {
		p := h.pods[name]
		isFromThen := p.sandbox != nil && p.sandbox.nodeUID == lessee.UID
		isUnknown := !p.sandbox.whole(p) || p.withoutMultus // No object has the addresses of its networks.
		keepsIt := h.mayLackNetworks(p) && h.pinAt(addr).Holder().Key() == p.namespace+"/"+p.identity()
		return p.node == n && !p.hostile() && (isFromThen || p.ranWith[addr] || keepsIt || h.namesCopy(p, addr) || isUnknown || h.mayLose(p))
	}
	return h.allows(leasesHeldDown, time.Since(n.registered) < h.config.HoldDown.Duration+time.Minute) ||
		h.allows(podKeepsLostNodesLeases, isTenantThere || slices.ContainsFunc(h.names(), mayHaveIt))
}
