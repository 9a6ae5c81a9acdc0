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

// network identifies a pod network, as far as an ADD or a stored address reveals it. Either field may be
// empty.
type network struct {
	// name is the name of the CNI configuration. link is the node interface that the network uses, including
	// the VLAN.
	name, link string
}

func networkOf(q *cni.AddRequest) network { return network{q.Network, q.Link} }

// recordedNetwork returns the network and the pool that were stored with a pinned address.
func recordedNetwork(k lease.Kept) (n network, pool string) {
	d, _ := cluster.DecodeDetail(k.Detail) // Stored settings that cannot be decoded count as empty.
	return network{cmp.Or(d.Network, k.Network), d.Link}, d.Pool
}

func (n network) String() string {
	if n.link == "" {
		return n.name
	}
	return n.name + " on " + n.link
}

// knownAndDifferent reports whether x and y are both non-empty and not equal.
func knownAndDifferent(x, y string) bool { return x != "" && y != "" && x != y }

// matchIfUnchanged is the [lease.Request.Match] for a new sandbox of the same pod, before any pool is
// selected. An address matches unless it was stored with a different network.
func (n network) matchIfUnchanged(k lease.Kept) lease.Match {
	if was, _ := recordedNetwork(k); knownAndDifferent(was.name, n.name) || knownAndDifferent(was.link, n.link) {
		return lease.NoMatch
	}
	return lease.SamePlace
}

// addToDetail adds this network's name and link to the encoded settings (pool, gateway, routes) that are
// stored with an address.
func (n network) addToDetail(detail json.RawMessage) json.RawMessage {
	return cluster.InNetwork(detail, n.name, n.link)
}

// recordInRequest changes the request so that this network is stored with each address that the request gets.
func (n network) recordInRequest(r *lease.Request) {
	renew := r.Renew
	r.Renew = func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		if renew != nil {
			stored = renew(addr, stored)
		}
		return n.addToDetail(stored)
	}
	for _, family := range r.Families {
		for i, p := range family {
			family[i].Detail = func(addr netip.Addr) json.RawMessage { return n.addToDetail(p.Detail(addr)) }
		}
	}
}

// matcher decides which of a pod's pinned addresses goes to one interface of the pod.
type matcher struct {
	ifname  string
	network network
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
	// lostWithNetwork collects the addresses that the interface loses because its network has changed.
	lostWithNetwork lostAddresses
}

// newMatcher returns the [matcher] for an interface. selected is the zero value if no pool could be selected.
func (a *Agent) newMatcher(n network, in *selection.Input, selected *selection.Selection) *matcher {
	named, names := in.NamedPools()
	m := &matcher{
		ifname: in.Interface, network: n, networkByInterface: in.Networks(),
		pools: slices.Concat(selected.IPv4, selected.IPv6, named), isPoolRequested: names,
		isInOtherNodesPart: func(netip.Addr, string) bool { return false }, lostWithNetwork: lostAddresses{},
	}
	m.switchesPools = a.config.StatefulSetPoolChange == daemon.PoolChangeSwitch && !in.Decoded.IsMigrationTarget
	if !in.Decoded.Identity.IsMachine() { // A virtual machine keeps its address wherever it runs.
		m.switchesPools = m.switchesPools || slices.ContainsFunc(m.pools, isPerNode)
		m.isInOtherNodesPart = func(addr netip.Addr, name string) bool {
			pool, ok := a.pools.Get(name)
			return ok && in.OutOfPart(pool, addr) != ""
		}
	}
	return m
}

// match implements [lease.Request.Match]: it rates how well one of the pod's pinned addresses fits this
// interface.
func (m *matcher) match(k lease.Kept) lease.Match {
	was, pool := recordedNetwork(k)
	named := m.isInRequestedPool(k.Addr, pool)
	switch {
	case m.switchesPools && !named, m.isInOtherNodesPart(k.Addr, pool):
		return lease.NoMatch
	case k.Interface == m.ifname:
		return m.matchSameInterface(k.Addr, was, named)
	case dranet.IsNIC(k.Interface) || dranet.IsNIC(m.ifname):
		return lease.NoMatch // The annotations do not list the pod's other NICs.
	}
	present, exists := m.networkByInterface[k.Interface]
	changedNetwork := present != was.name && present != m.networkByInterface[m.ifname]
	vacated := !exists || changedNetwork // The interface that had the address no longer needs it.
	reachable := named || m.isSameLink(was)
	switch {
	case was.name == "" && named && !exists:
		return lease.SameNetwork
	case was.name != "" && m.isSameNetwork(k.Addr, was, named) && vacated:
		return lease.SameNetwork
	case was.name != "" && !exists && !m.isOnOtherInterface(was) && reachable:
		return lease.Usable
	}
	return lease.NoMatch
}

// matchSameInterface rates an address that this same interface had before. If no network was stored with the
// address, the interface keeps it: nothing shows that the network has changed.
func (m *matcher) matchSameInterface(addr netip.Addr, was network, inRequestedPool bool) lease.Match {
	switch {
	case was.name == "" && inRequestedPool, was.name == unnamedNetwork && m.networkByInterface[m.ifname] == "", was.name != "" && m.isSameNetwork(addr, was, inRequestedPool):
		return lease.SamePlace
	case was.name == "":
		return lease.SameInterface
	case m.isOnOtherInterface(was):
		return lease.NoMatch
	case inRequestedPool, m.isSameLink(was), !knownAndDifferent(was.link, m.network.link) && m.isInPoolSubnet(addr):
		return lease.SameInterface
	}
	m.lostWithNetwork[addr] = fmt.Sprintf("the interface was in network %s, and is in network %s now", was, m.network)
	return lease.NoMatch
}

// isSameNetwork reports whether the interface is still in the network that was stored with the address. A
// network whose link and subnet have both changed counts as a different network.
func (m *matcher) isSameNetwork(addr netip.Addr, was network, inRequestedPool bool) bool {
	if knownAndDifferent(was.name, m.network.name) {
		return false
	}
	return !knownAndDifferent(was.link, m.network.link) || inRequestedPool || m.isInPoolSubnet(addr)
}

func (m *matcher) isSameLink(was network) bool { return was.link != "" && was.link == m.network.link }

// isInRequestedPool reports whether an address belongs to a pool that is requested for the interface, even if
// that pool is unusable at the moment.
func (m *matcher) isInRequestedPool(addr netip.Addr, pool string) bool {
	return m.isPoolRequested(pool) || slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Name == pool || p.Spec.Has(addr) })
}

// isInPoolSubnet reports whether the subnet of one of the interface's pools contains the address.
func (m *matcher) isInPoolSubnet(addr netip.Addr) bool {
	return slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool {
		subnet, err := p.Spec.Prefix()
		return err == nil && subnet.Contains(addr)
	})
}

// isOnOtherInterface reports whether the pod is attached to the network n through some interface, but not
// through the interface that is being matched.
func (m *matcher) isOnOtherInterface(n network) bool {
	for _, name := range m.networkByInterface {
		if name == n.name && name != m.networkByInterface[m.ifname] {
			return true
		}
	}
	return false
}

// matchBeforeAdd is the [lease.Request.Match] that is used to prepare a pod's addresses before its CNI ADD.
// An interface's network is certain only at the ADD, so addresses that other interfaces had never match.
func (m *matcher) matchBeforeAdd(k lease.Kept) lease.Match {
	if k.Interface == m.ifname && m.match(k) != lease.NoMatch {
		return lease.SamePlace
	}
	return lease.NoMatch
}

// unnamedNetwork is a placeholder for a network's name. It is stored with an address that is assigned before
// the CNI ADD, if no annotation of the pod names the network.
const unnamedNetwork = "?"
