package affinity

import (
	"cmp"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// keptAddress is an address that the previous pod of the same name or virtual machine had.
type keptAddress struct {
	selection.KeptAddress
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
		if !dra.IsInterface(a.Interface) {
			kept = append(kept, keptAddress{selection.KeptInEndpoint(&e, a, ""), e.Node})
		}
	}
	return kept
}

// distributeKeptAddresses gives each kept address to the interface that the agent is going to give it to, the
// best matches first. An address that fits no interface is going to be released.
func distributeKeptAddresses(kept []keptAddress, interfaces []*podInterface) {
	for level := lease.SamePlace; level > lease.NoMatch; level-- {
		kept = slices.DeleteFunc(kept, func(k keptAddress) bool {
			for _, i := range interfaces {
				if !i.hasExpired() && !i.keepsAddressOfVersion(k.Addr.Is6()) && i.rateKeptAddress(k) == level {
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
		i.dropReplacedAddresses()
	}
}

func (i *podInterface) keepsAddressOfVersion(is6 bool) bool {
	return slices.ContainsFunc(i.kept, func(k keptAddress) bool { return k.Addr.Is6() == is6 })
}

// asHeir returns the interface as the agent will judge it, but for any node.
func (i *podInterface) asHeir() *selection.Heir {
	if i.heir == nil {
		i.input.Config.Name = cmp.Or(i.input.Config.Name, i.input.Networks()[i.input.Interface])
		i.heir = selection.NewHeir(&i.input, &i.selected)
	}
	return i.heir
}

// rateKeptAddress says how well a kept address fits the interface.
func (i *podInterface) rateKeptAddress(k keptAddress) lease.Match {
	if i.network.HasOtherIPAM() {
		return lease.NoMatch
	}
	match := i.asHeir().Judge(k.KeptAddress).Match
	if i.input.Config.Name != "" || k.Network.Name == "" {
		return match
	}
	// The interface is in the nodes' default network, which may have another IPAM.
	isMeantForPools := i.isAnnotated || i.asHeir().NamesPoolOf(k.KeptAddress)
	if k.Interface != i.input.Interface || !isMeantForPools {
		return lease.NoMatch
	}
	return min(match, lease.SameInterface)
}

// replacesKeptAddresses reports whether the interface asks for a static address that overrides its kept
// addresses. A migrating guest cannot change its address.
func (i *podInterface) replacesKeptAddresses() bool {
	static, _ := i.input.Choices() // The agent ignores an invalid annotation here too.
	return selection.OverrideKeptAddresses(i.input.Decoded, static) && slices.ContainsFunc(static, func(s selection.StaticAddress) bool {
		return s.Binding && !slices.ContainsFunc(i.kept, func(k keptAddress) bool { return k.Addr == s.Addr })
	})
}

// nodesOfKeptAddress returns the nodes on which the interface can use a kept address, and the name of the
// address's pool. An address that is in no pool any more is kept on every node.
func (i *podInterface) nodesOfKeptAddress(k keptAddress) (nodes nodeSet, poolName string) {
	pool := i.asHeir().PoolOf(k.KeptAddress)
	if selection.MayHave(&i.input, selection.Moved, pool, k.Addr) != "" {
		return nil, pool.Name // The pool is for another network.
	}
	return nodesOfPool(pool, k.Addr), pool.Name
}
