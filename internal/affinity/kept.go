package affinity

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

// keptAddress is an address that the previous pod of the same name or virtual machine had.
type keptAddress struct {
	addr   netip.Addr
	ifname string
	// stored holds the pool, the network and the link that the previous pod had the address from.
	stored cluster.AddressConfig
	// previousNode is the name of the node that the previous pod ran on. It is empty after an export or a backup.
	previousNode string
}

// keptAddresses returns the addresses that the pod inherits from its SpiderEndpoint.
func (in *Inputs) keptAddresses(pod *selection.Pod) (kept []keptAddress) {
	if in.Endpoint == nil || !pod.Identity.Sticky {
		return nil
	}
	e, err := cluster.FromSpiderEndpoint(in.Endpoint)
	if err != nil || !e.Sticky || identity.IsMachineEndpoint(&e) != pod.Identity.IsVirtualMachine() {
		return nil
	}
	for _, a := range e.Addresses {
		if stored, err := cluster.DecodeAddressConfig(a.Detail); err == nil && !dranet.IsDRAInterfaceName(a.Interface) {
			kept = append(kept, keptAddress{addr: a.Addr, ifname: pod.InterfaceNameAfterMigration(a.Interface), stored: stored, previousNode: e.Node})
		}
	}
	return kept
}

// match says how well a kept address fits an interface. A higher value is a better fit.
type match int

const (
	noMatch match = iota
	matchInOtherNetworkOnOtherInterface
	matchInOtherNetwork
	matchOnOtherInterface
	matchInPlace
)

// distributeKeptAddresses gives each kept address to the interface that the agent is going to give it to, the
// best matches first. An address that fits no interface is going to be released.
func distributeKeptAddresses(kept []keptAddress, interfaces []*podInterface) {
	for level := matchInPlace; level > noMatch; level-- {
		kept = slices.DeleteFunc(kept, func(k keptAddress) bool {
			stays := slices.ContainsFunc(interfaces, func(i *podInterface) bool { return i.input.Interface == k.ifname })
			for _, i := range interfaces {
				if !i.hasExpired() && !i.keepsAddressOfVersion(k.addr.Is6()) && i.rateKeptAddress(k, stays) == level {
					i.kept = append(i.kept, k)
					return true
				}
			}
			return false
		})
	}
	for _, i := range interfaces {
		if i.hasExpired() {
			return
		}
		i.keepAddressesBeforeBackup()
		if i.replacesKeptAddresses() {
			i.kept = nil
		}
		i.applyRenumberRequests()
	}
}

func (i *podInterface) keepsAddressOfVersion(is6 bool) bool {
	return slices.ContainsFunc(i.kept, func(k keptAddress) bool { return k.addr.Is6() == is6 })
}

// rateKeptAddress predicts the verdict of the agent's keptAddressMatcher (agent/node/match.go). interfaceStays is
// set if the pod still has an interface with the name that had the address.
func (i *podInterface) rateKeptAddress(k keptAddress, interfaceStays bool) match {
	named, isNamed := i.input.NamedPools()
	pools := slices.Concat(i.selected.IPv4, i.selected.IPv6, named)
	inRequestedPool := isNamed(k.stored.Pool) || slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(k.addr) })
	inSubnet := slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool {
		subnet, err := p.Spec.Prefix()
		return err == nil && subnet.Contains(k.addr)
	})
	hasPoolWithParts := slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.PerNode != nil })
	followsParts := hasPoolWithParts && !i.input.Decoded.Identity.IsVirtualMachine()
	keepsOnlyRequestedPools := i.switchesPools || followsParts
	if keepsOnlyRequestedPools && !inRequestedPool {
		return noMatch
	}
	network := cmp.Or(i.network.ConfigName, i.input.Networks()[i.input.Interface])
	linkStays := !knownAndDifferent(k.stored.Link, i.network.Link)
	isReachable := inRequestedPool || isSameKnownValue(k.stored.Link, i.network.Link)
	segmentStays := linkStays || inRequestedPool || inSubnet
	networkStays := segmentStays && !knownAndDifferent(k.stored.Network, network)
	subnetStays := linkStays && inSubnet
	switch sameInterface := k.ifname == i.input.Interface; {
	case i.network.usesOtherIPAM():
		return noMatch
	case network == "" && k.stored.Network != "": // The nodes' default network may have another IPAM.
		isMeantForPools := inRequestedPool || namesPools(i.input.Pod)
		if sameInterface && isMeantForPools {
			return matchInOtherNetwork
		}
	case sameInterface && networkStays:
		return matchInPlace
	case segmentStays && isSameKnownValue(k.stored.Network, network):
		return matchOnOtherInterface
	case sameInterface && isReachable, sameInterface && subnetStays:
		return matchInOtherNetwork
	case !interfaceStays && isReachable:
		return matchInOtherNetworkOnOtherInterface
	}
	return noMatch
}

func knownAndDifferent(x, y string) bool { return x != "" && y != "" && x != y }

func isSameKnownValue(x, y string) bool { return x != "" && x == y }

// replacesKeptAddresses reports whether the interface asks for a static address that overrides its kept
// addresses. A migrating guest cannot change its address.
func (i *podInterface) replacesKeptAddresses() bool {
	if pod := i.input.Decoded; pod.IsMigrationTarget && !pod.IsMigrationReceiver {
		return false
	}
	static, _ := i.input.Choices() // The agent ignores an invalid annotation here too.
	return slices.ContainsFunc(static, func(s selection.StaticAddress) bool {
		return s.Binding && !slices.ContainsFunc(i.kept, func(k keptAddress) bool { return k.addr == s.Addr })
	})
}

// nodesOfKeptAddress returns the nodes on which the interface can use a kept address, and the name of the
// address's pool. An address that is in no pool any more is kept on every node.
func (i *podInterface) nodesOfKeptAddress(k keptAddress) (nodes nodeSet, poolName string) {
	pool, ok := i.input.Pools.Get(k.stored.Pool)
	if !ok { // The pool may have been recreated under another name.
		pools := i.input.Pools.List()
		found := slices.IndexFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(k.addr) })
		if found < 0 {
			return allNodes(), ""
		}
		pool = pools[found]
	}
	if i.input.OutOfPlace(pool) != "" && !i.input.Decoded.Identity.IsVirtualMachine() {
		return nil, pool.Name // The pool is for another network.
	}
	return nodesOfPool(pool, k.addr), pool.Name
}
