package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// podNetwork identifies a pod network, as far as an ADD or a stored address reveals it. Either field may be
// empty.
type podNetwork struct {
	// name is the name of the CNI configuration. link is the node interface that the network uses, including
	// the VLAN.
	name, link string
}

func networkOf(q *cni.AddRequest) podNetwork { return podNetwork{q.Network, q.Link} }

// networkStoredWithAddress returns the network and the pool that were stored with a pinned address.
func networkStoredWithAddress(k lease.Kept) (n podNetwork, pool string) {
	d, _ := cluster.DecodeAddressConfig(k.Detail) // Stored settings that cannot be decoded count as empty.
	return podNetwork{cmp.Or(d.Network, k.Network), d.Link}, d.Pool
}

func (n podNetwork) String() string {
	if n.link == "" {
		return n.name
	}
	return n.name + " on " + n.link
}

// knownAndDifferent reports whether x and y are both non-empty and not equal.
func knownAndDifferent(x, y string) bool { return x != "" && y != "" && x != y }

// matchAddressIfNetworkUnchanged is the [lease.Request.Match] for a new sandbox of the same pod, before any
// pool is selected. An address matches unless it was stored with a different network.
func (n podNetwork) matchAddressIfNetworkUnchanged(k lease.Kept) lease.Match {
	if was, _ := networkStoredWithAddress(k); knownAndDifferent(was.name, n.name) || knownAndDifferent(was.link, n.link) {
		return lease.NoMatch
	}
	return lease.SamePlace
}

// addToStoredAddressSettings adds this network's name and link to the encoded settings (pool, gateway,
// routes) that are stored with an address.
func (n podNetwork) addToStoredAddressSettings(detail json.RawMessage) json.RawMessage {
	return cluster.WithNetworkAndLink(detail, n.name, n.link)
}

// storeWithRequestedAddresses changes the request so that this network is stored with each address that the
// request gets.
func (n podNetwork) storeWithRequestedAddresses(r *lease.Request) {
	renew := r.Renew
	r.Renew = func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		if renew != nil {
			stored = renew(addr, stored)
		}
		return n.addToStoredAddressSettings(stored)
	}
	for _, family := range r.Families {
		for i, p := range family {
			family[i].Detail = func(addr netip.Addr) json.RawMessage { return n.addToStoredAddressSettings(p.Detail(addr)) }
		}
	}
}

// keptAddressMatcher decides which of a pod's pinned addresses goes to one interface of the pod.
type keptAddressMatcher struct {
	ifname  string
	network podNetwork
	// networkByInterface maps each interface of the pod to the name of its network in the pod's annotations.
	// These names equal the names of the CNI configurations, unless a user has named the configurations
	// differently.
	networkByInterface map[string]string
	// pools are the pools that were selected or requested for the interface. isPoolRequested reports whether
	// a pool name was requested, even if no such pool exists.
	pools           []*v2beta1.SpiderIPPool
	isPoolRequested func(pool string) bool
	// switchesPools is set if the pod loses a pinned address when it no longer requests that address's pool.
	switchesPools bool
	// isInOtherNodesPart reports whether an address is in another node's subnet of a pool with spec.perNode.
	isInOtherNodesPart func(addr netip.Addr, pool string) bool
	// lostWithNetwork collects the addresses that the interface loses because its network or its node's subnet
	// has changed.
	lostWithNetwork lossReasonByAddress
}

// newKeptAddressMatcher returns the [keptAddressMatcher] for an interface. selected is the zero value if no
// pool could be selected.
func (a *Agent) newKeptAddressMatcher(n podNetwork, in *selection.Input, selected *selection.SelectedPools) *keptAddressMatcher {
	named, names := in.NamedPools()
	m := &keptAddressMatcher{
		ifname: in.Interface, network: n, networkByInterface: in.Networks(),
		pools: slices.Concat(selected.IPv4, selected.IPv6, named), isPoolRequested: names,
		isInOtherNodesPart: func(netip.Addr, string) bool { return false }, lostWithNetwork: lossReasonByAddress{},
	}
	m.switchesPools = a.config.StatefulSetPoolChange == daemon.PoolChangeSwitchesAddress && !in.Decoded.IsMigrationTarget
	if !in.Decoded.Identity.IsVirtualMachine() { // A virtual machine keeps its address wherever it runs.
		m.switchesPools = m.switchesPools || slices.ContainsFunc(m.pools, isPoolSplitPerNode)
		m.isInOtherNodesPart = func(addr netip.Addr, name string) bool {
			pool, ok := a.pools.Get(name)
			return ok && in.OutOfPart(pool, addr) != ""
		}
	}
	return m
}

// rateAddressForInterface implements [lease.Request.Match]: it rates how well one of the pod's pinned
// addresses fits this interface.
func (m *keptAddressMatcher) rateAddressForInterface(k lease.Kept) lease.Match {
	was, pool := networkStoredWithAddress(k)
	named := m.isInRequestedPool(k.Addr, pool)
	if m.isInOtherNodesPart(k.Addr, pool) {
		if k.Interface == m.ifname {
			m.lostWithNetwork[k.Addr] = "that address is not in this node's part of pool " + pool + " (spec.perNode)"
		}
		return lease.NoMatch
	}
	switch {
	case m.switchesPools && !named:
		return lease.NoMatch
	case k.Interface == m.ifname:
		return m.rateAddressOfSameInterface(k.Addr, was, named)
	case dranet.IsDRAInterfaceName(k.Interface) || dranet.IsDRAInterfaceName(m.ifname):
		return lease.NoMatch // The annotations do not list the pod's other NICs.
	}
	present, exists := m.networkByInterface[k.Interface]
	changedNetwork := present != was.name && present != m.networkByInterface[m.ifname]
	vacated := !exists || changedNetwork // The interface that had the address no longer needs it.
	reachable := named || m.usesSameHostLink(was)
	switch {
	case was.name == "" && named && !exists:
		return lease.SameNetwork
	case was.name != "" && m.isSameNetwork(k.Addr, was, named) && vacated:
		return lease.SameNetwork
	case was.name != "" && !exists && !m.podUsesNetworkOnOtherInterface(was) && reachable:
		return lease.Usable
	}
	return lease.NoMatch
}

// rateAddressOfSameInterface rates an address that this same interface had before. If no network was stored
// with the address, the interface keeps it: nothing shows that the network has changed.
func (m *keptAddressMatcher) rateAddressOfSameInterface(addr netip.Addr, was podNetwork, inRequestedPool bool) lease.Match {
	switch {
	case was.name == "" && inRequestedPool, was.name == placeholderNetworkName && m.networkByInterface[m.ifname] == "", was.name != "" && m.isSameNetwork(addr, was, inRequestedPool):
		return lease.SamePlace
	case was.name == "":
		return lease.SameInterface
	case m.podUsesNetworkOnOtherInterface(was):
		return lease.NoMatch
	case inRequestedPool, m.usesSameHostLink(was), !knownAndDifferent(was.link, m.network.link) && m.isInPoolSubnet(addr):
		return lease.SameInterface
	}
	m.lostWithNetwork[addr] = fmt.Sprintf("the interface was in network %s, and is in network %s now", was, m.network)
	return lease.NoMatch
}

// isSameNetwork reports whether the interface is still in the network that was stored with the address. A
// network whose link and subnet have both changed counts as a different network.
func (m *keptAddressMatcher) isSameNetwork(addr netip.Addr, was podNetwork, inRequestedPool bool) bool {
	if knownAndDifferent(was.name, m.network.name) {
		return false
	}
	return !knownAndDifferent(was.link, m.network.link) || inRequestedPool || m.isInPoolSubnet(addr)
}

func (m *keptAddressMatcher) usesSameHostLink(was podNetwork) bool {
	return was.link != "" && was.link == m.network.link
}

// isInRequestedPool reports whether an address belongs to a pool that is requested for the interface, even if
// that pool is unusable at the moment.
func (m *keptAddressMatcher) isInRequestedPool(addr netip.Addr, pool string) bool {
	return m.isPoolRequested(pool) || slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Name == pool || p.Spec.Has(addr) })
}

// isInPoolSubnet reports whether the subnet of one of the interface's pools contains the address.
func (m *keptAddressMatcher) isInPoolSubnet(addr netip.Addr) bool {
	return slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool {
		subnet, err := p.Spec.Prefix()
		return err == nil && subnet.Contains(addr)
	})
}

// podUsesNetworkOnOtherInterface reports whether the pod is attached to the network n through some interface,
// but not through the interface that is being matched.
func (m *keptAddressMatcher) podUsesNetworkOnOtherInterface(n podNetwork) bool {
	for _, name := range m.networkByInterface {
		if name == n.name && name != m.networkByInterface[m.ifname] {
			return true
		}
	}
	return false
}

// rateAddressBeforeCNIAdd is the [lease.Request.Match] that is used to prepare a pod's addresses before its
// CNI ADD. An interface's network is certain only at the ADD, so addresses that other interfaces had never
// match.
func (m *keptAddressMatcher) rateAddressBeforeCNIAdd(k lease.Kept) lease.Match {
	if k.Interface == m.ifname && m.rateAddressForInterface(k) != lease.NoMatch {
		return lease.SamePlace
	}
	return lease.NoMatch
}

// placeholderNetworkName is a placeholder for a network's name. It is stored with an address that is assigned
// before the CNI ADD, if no annotation of the pod names the network.
const placeholderNetworkName = "?"
