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
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// network is a network as far as an ADD or a record tells. Either field may be empty.
type network struct {
	// name is that of its CNI configuration, and link the interface of the nodes, with the VLAN.
	name, link string
}

func networkOf(q *cni.AddRequest) network { return network{q.Network, q.Link} }

// recorded returns the network in which an identity had an address, and the pool of the address.
func recorded(k lease.Kept) (n network, pool string) {
	d, _ := cluster.DecodeDetail(k.Detail) // an invalid detail records nothing
	return network{cmp.Or(d.Network, k.Network), d.Link}, d.Pool
}

func (n network) String() string {
	if n.link == "" {
		return n.name
	}
	return n.name + " on " + n.link
}

// differs reports whether two names or two links are both known, and are not the same.
func differs(x, y string) bool { return x != "" && y != "" && x != y }

// unchanged is the [lease.Request.Match] for another sandbox of the same pod, before any pool is selected.
func (n network) unchanged(k lease.Kept) lease.Match {
	if was, _ := recorded(k); differs(was.name, n.name) || differs(was.link, n.link) {
		return lease.NoMatch
	}
	return lease.SamePlace
}

// stamp returns the detail of an address with the network.
func (n network) stamp(detail json.RawMessage) json.RawMessage {
	return cluster.InNetwork(detail, n.name, n.link)
}

// record has the network stored with each address that a request gets.
func (n network) record(r *lease.Request) {
	renew := r.Renew
	r.Renew = func(addr netip.Addr, stored json.RawMessage) json.RawMessage {
		if renew != nil {
			stored = renew(addr, stored)
		}
		return n.stamp(stored)
	}
	for _, family := range r.Families {
		for i, p := range family {
			family[i].Detail = func(addr netip.Addr) json.RawMessage { return n.stamp(p.Detail(addr)) }
		}
	}
}

// matcher decides which address of an identity an interface of its pod gets.
type matcher struct {
	ifname string
	in     network
	// networks has the names of the pod's networks by its annotations, for all its interfaces. They are those of the
	// CNI configurations, unless a user has written these with other names.
	networks map[string]string
	// pools are those that are selected or named for the interface, and names reports whether one of a name is named,
	// which may not exist.
	pools []*v2beta1.SpiderIPPool
	names func(pool string) bool
	// switches is set if the identity gives up an address whose pool is not named any more.
	switches bool
	// outOfPart reports whether an address is in the part of another node.
	outOfPart func(addr netip.Addr, pool string) bool
	// strayed has the addresses that the interface has lost with its network.
	strayed outOfPlace
}

// newMatcher returns the matcher of an interface. chosen is the zero value if no pool can be selected.
func (a *Agent) newMatcher(n network, in *selection.Input, chosen *selection.Selection) *matcher {
	named, names := in.NamedPools()
	m := &matcher{
		ifname: in.Interface, in: n, networks: in.Networks(), pools: slices.Concat(chosen.IPv4, chosen.IPv6, named), names: names,
		outOfPart: func(netip.Addr, string) bool { return false }, strayed: outOfPlace{},
	}
	m.switches = a.config.StatefulSetPoolChange == daemon.PoolChangeSwitch && !identity.IsMigrationTarget(in.Pod)
	if a.identityOf(in.Pod).Kind == "" { // a virtual machine keeps its address wherever it runs
		m.switches = m.switches || slices.ContainsFunc(m.pools, isCut)
		m.outOfPart = func(addr netip.Addr, name string) bool {
			pool, ok := a.pools.Get(name)
			return ok && in.OutOfPart(pool, addr) != ""
		}
	}
	return m
}

// match is [lease.Request.Match].
func (m *matcher) match(k lease.Kept) lease.Match {
	was, pool := recorded(k)
	named := m.isNamed(k.Addr, pool)
	switch {
	case m.switches && !named, m.outOfPart(k.Addr, pool):
		return lease.NoMatch
	case k.Interface == m.ifname:
		return m.matchOwn(k.Addr, was, named)
	case dranet.IsCard(k.Interface) || dranet.IsCard(m.ifname):
		return lease.NoMatch // the annotations do not tell which other cards the pod has
	}
	present, exists := m.networks[k.Interface]
	switch {
	case was.name == "" && named && !exists:
		return lease.SameNetwork
	case was.name != "" && m.isSame(k.Addr, was, named) && (!exists || present != was.name && present != m.networks[m.ifname]):
		return lease.SameNetwork
	case was.name != "" && !exists && !m.hasElsewhere(was) && (named || m.isSameLink(was)):
		return lease.Usable
	}
	return lease.NoMatch
}

// matchOwn is match for an address that the same interface had. A record without a network is too little to take an
// address away.
func (m *matcher) matchOwn(addr netip.Addr, was network, named bool) lease.Match {
	switch {
	case was.name == "" && named, was.name == unnamedNetwork && m.networks[m.ifname] == "", was.name != "" && m.isSame(addr, was, named):
		return lease.SamePlace
	case was.name == "":
		return lease.SameInterface
	case m.hasElsewhere(was):
		return lease.NoMatch
	case named || m.isSameLink(was) || !differs(was.link, m.in.link) && m.isInSubnet(addr):
		return lease.SameInterface
	}
	m.strayed[addr] = fmt.Sprintf("the interface was in network %s, and is in network %s now", was, m.in)
	return lease.NoMatch
}

// isSame reports whether the interface is in the network that an address was in. A network that has got another link
// and another subnet is another one.
func (m *matcher) isSame(addr netip.Addr, was network, named bool) bool {
	return !differs(was.name, m.in.name) && (!differs(was.link, m.in.link) || named || m.isInSubnet(addr))
}

func (m *matcher) isSameLink(was network) bool { return was.link != "" && was.link == m.in.link }

// isNamed reports whether the interface could get an address anew, if its pool were in order.
func (m *matcher) isNamed(addr netip.Addr, pool string) bool {
	return m.names(pool) || slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Name == pool || p.Spec.Has(addr) })
}

// isInSubnet reports whether a pool of the interface is in the subnet of an address.
func (m *matcher) isInSubnet(addr netip.Addr) bool {
	return slices.ContainsFunc(m.pools, func(p *v2beta1.SpiderIPPool) bool {
		subnet, err := p.Spec.Prefix()
		return err == nil && subnet.Contains(addr)
	})
}

// hasElsewhere reports whether the pod has a network on another interface, and not on this one.
func (m *matcher) hasElsewhere(n network) bool {
	for _, name := range m.networks {
		if name == n.name && name != m.networks[m.ifname] {
			return true
		}
	}
	return false
}

// ahead is [lease.Request.Match] before the ADD, which alone knows the network for certain. It leaves the addresses of
// other interfaces alone.
func (m *matcher) ahead(k lease.Kept) lease.Match {
	if k.Interface == m.ifname && m.match(k) != lease.NoMatch {
		return lease.SamePlace
	}
	return lease.NoMatch
}

// unnamedNetwork is recorded with an address that is placed ahead of an ADD in a network that no annotation names.
const unnamedNetwork = "?"
