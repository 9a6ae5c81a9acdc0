package affinity

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature"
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
	if in.Endpoint == nil || !pod.Inherits(in.Keeping) {
		return nil
	}
	e, err := cluster.FromSpiderEndpoint(in.Endpoint)
	if err != nil || !e.Sticky || identity.OfEndpoint(&e, "").Kind != pod.Identity.Kind {
		return nil
	}
	for _, a := range e.Addresses {
		if !dra.IsInterface(a.Interface) {
			kept = append(kept, keptAddress{selection.KeptInEndpoint(&e, a), e.Node})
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

// DecodePod decodes a pod as its agent will. A restored pod counts as adopted by its StatefulSet.
func DecodePod(pod *corev1.Pod, rules identity.AddressKeepingRules) *selection.Pod {
	adopted := *pod
	identity.AnticipateAdoption(&adopted)
	return selection.DecodePod(&adopted, rules)
}

// keepAddressesBeforeBackup counts the addresses in a restored pod's network status as kept, because Velero creates
// the pod before its endpoint. A tenant can write that annotation, so only the interface's own pools count.
func (i *podInterface) keepAddressesBeforeBackup() {
	if !identity.IsRestored(i.input.Pod) {
		return
	}
	pools := slices.Concat(i.selected.IPv4, i.selected.IPv6)
	for _, was := range cluster.ReportedAddresses(i.input.Pod) {
		if was.Interface != i.input.Interface || i.hasExpired() {
			continue
		}
		found := slices.IndexFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(was.Addr) })
		if found >= 0 && !i.keepsAddressOfVersion(was.Addr.Is6()) {
			i.kept = append(i.kept, keptAddress{Addr: was.Addr, Interface: was.Interface, Pool: pools[found].Name})
		}
	}
}

// dropReplacedAddresses drops the kept addresses that are to be replaced, and selects the pools of their replacements.
// The pod then goes where its new address works.
func (i *podInterface) dropReplacedAddresses() {
	if len(i.kept) == 0 {
		return
	}
	var kept []netip.Addr
	for _, k := range i.kept {
		kept = append(kept, k.Addr)
	}
	input := i.input
	for _, replace := range feature.Replacers() {
		input.Renumbering = input.Renumbering.And(replace(&i.input, kept))
	}
	replaced := input.Renumbering.Refused
	if len(replaced) == 0 {
		return
	}
	// If no pool can replace the address, the agent falls back to it.
	selected, err := selection.SelectByVersion(input)
	if err == nil && !slices.ContainsFunc(replaced, func(addr netip.Addr) bool { return selected.IsUnserved(selection.IPVersionOf(addr)) }) {
		i.selected = selected
		i.kept = slices.DeleteFunc(slices.Clone(i.kept), func(k keptAddress) bool { return slices.Contains(replaced, k.Addr) })
	}
}
