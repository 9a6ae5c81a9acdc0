package selection

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// NodeAffinityAnnotation is the pod annotation that ties a pod to the nodes where its kept addresses work. With
	// the value AffinityRequired, the pod does not start on any other node.
	NodeAffinityAnnotation = "holdfast.dev/node-affinity"
	AffinityRequired       = "required"

	// UnnamedNetwork is stored with an address that is assigned before the CNI ADD, if no annotation of the pod
	// names the network.
	UnnamedNetwork = "?"
)

// KeptAddress is an address that is pinned to a pod's identity, with what was stored about its last use.
type KeptAddress struct {
	Addr            netip.Addr
	Standing        Standing
	Interface, Pool string
	Network         NetworkConfig
	// Subnet and Gateway count only if the pool is gone.
	Subnet  netip.Prefix
	Gateway netip.Addr
}

// Verdict says whether an interface gets a kept address.
type Verdict struct {
	// Match is [lease.NoMatch] if it does not. Of several addresses, it gets the one that matches best.
	Match lease.Match
	// Loss tells the user why the interface loses the address. It is empty if the address belongs to another
	// interface, or if the user has asked for the change.
	Loss string
	// Blocks is set if the pod must rather not start than lose the address.
	Blocks error
}

// Heir is an interface of a pod, as a candidate for the addresses that are kept for the pod's identity.
type Heir struct {
	in       *Input
	selected *SelectedPools
	// networkByInterface has the names in the pod's annotations. They equal the names of the CNI configurations,
	// unless a user has named those differently.
	networkByInterface map[string]string
	// pools are the pools that are selected or named for the interface. isNamed also knows names without a pool.
	pools   []*v2beta1.SpiderIPPool
	isNamed func(pool string) bool
	// switchesPools is set if the interface keeps only addresses of these pools.
	switchesPools bool
}

// NewHeir returns the Heir for an interface. selected is the zero value if the selection has failed.
func NewHeir(in *Input, selected *SelectedPools) *Heir {
	in = in.withDecodedPod()
	named, isNamed := in.NamedPools()
	h := &Heir{in: in, selected: selected, networkByInterface: in.Networks(), pools: slices.Concat(selected.IPv4, selected.IPv6, named), isNamed: isNamed}
	bySetting := in.SwitchesPools && !in.Decoded.IsMigrationTarget
	followsParts := !in.Decoded.Identity.Traits().KeepsAddressesAnywhere && slices.ContainsFunc(h.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.PerNode != nil })
	h.switchesPools = bySetting || followsParts
	return h
}

// Judge decides whether the interface gets a kept address: the address has to be of its network, and [MayHave] has
// to allow it.
func (h *Heir) Judge(k KeptAddress) Verdict {
	in := h.in
	if in.replacementReason(k.Addr) != "" || h.needsOtherVersion(k.Addr) {
		return Verdict{}
	}
	k.Interface = in.Decoded.InterfaceNameAfterMigration(k.Interface)
	v := h.matchNetwork(k)
	if v.Match == lease.NoMatch {
		return v
	}
	pool := h.PoolOf(k)
	if refusal := MayHave(in, k.Standing, pool, k.Addr); refusal != "" {
		loss := "pool " + pool.Name + " " + refusal
		if refusal == in.partMismatchReason(pool, k.Addr) {
			loss = "that address is not in this node's part of pool " + pool.Name + " (spec.perNode)"
		}
		if h.staysInRoutedNetwork(k) && in.lacksMark(pool) {
			return Verdict{Loss: loss, Blocks: fmt.Errorf("the pod keeps %s, and %s", k.Addr, loss)} // The mark may have been forgotten.
		}
		return Verdict{Loss: loss, Blocks: CheckLoss(in, k.Standing, pool, k.Addr)}
	}
	if slices.Contains(in.Renumbering.LastResort, k.Addr) {
		v.Match = min(v.Match, lease.SameInterface)
	}
	return v
}

// CheckLoss returns an error if [MayHave] refuses an address that the pod must not lose in this way: the pod requires
// it and could have it on another node, or a migrating guest uses it.
func CheckLoss(in *Input, s Standing, pool *v2beta1.SpiderIPPool, addr netip.Addr) error {
	refusal, anywhere := MayHave(in, s, pool, addr), *in
	anywhere.Node = nil
	switch {
	case refusal == "":
	case in.Decoded.isMigratingGuest():
		return fmt.Errorf("the migrating guest has %s, and pool %s %s. To give it another address, restart the virtual machine", addr, pool.Name, refusal)
	case in.Pod.Annotations[NodeAffinityAnnotation] == AffinityRequired && MayHave(&anywhere, s, pool, addr) == "":
		return fmt.Errorf("the pod requires its address %s (annotation %s), and pool %s %s: delete the pod, so that the next one goes to another node. "+
			"To give the address up instead, run: %s", addr, NodeAffinityAnnotation, pool.Name, refusal, RenumberCommand(in.Pod.Namespace, addr))
	}
	return nil
}

// isMigratingGuest reports whether the pod's guest runs already, and so cannot change its addresses. A receiver is
// the exception, because any address that its own virtual machine has is not the guest's.
func (p *Pod) isMigratingGuest() bool { return p.IsMigrationTarget && !p.IsMigrationReceiver }

// PoolOf returns the pool of a kept address ([PoolNow]). For an address that
// is in no pool any more, the result is a pool without rules, which is marked as routed if the address was in that network.
func (h *Heir) PoolOf(k KeptAddress) *v2beta1.SpiderIPPool {
	recorded, _ := h.in.Pools.Get(k.Pool)
	if pool := PoolNow(k.Addr, recorded, h.in.Pools.List); pool != nil {
		return pool
	}
	gone := &v2beta1.SpiderIPPool{Name: k.Pool, Spec: v2beta1.IPPoolSpec{Subnet: k.Subnet.String(), Gateway: k.Gateway.String()}}
	if h.staysInRoutedNetwork(k) {
		gone.Annotations = map[string]string{v1alpha1.RoutedAnnotation: "true"}
	}
	return gone
}

// staysInRoutedNetwork reports whether an address was in the routed network, and the interface is in it too.
func (h *Heir) staysInRoutedNetwork(k KeptAddress) bool {
	return h.in.isInRoutedNetwork() && (k.Network.Name == h.in.RoutedNetwork || k.Network.Name == UnnamedNetwork)
}

// needsOtherVersion reports whether the interface has to get a new address of its only IP version. Otherwise it
// would be content with a kept address of the other version.
func (h *Heir) needsOtherVersion(addr netip.Addr) bool {
	if !h.selected.AsksOnlyForOtherVersion(addr) {
		return false
	}
	return h.in.Renumbering.Replacing || h.in.Config.Ranges.CheckVersions(addr.Is4(), addr.Is6()) != nil
}

// matchNetwork rates how well a kept address fits the interface by its network alone.
func (h *Heir) matchNetwork(k KeptAddress) Verdict {
	ifname, was, named := h.in.Interface, k.Network, h.NamesPoolOf(k)
	switch {
	case h.switchesPools && !named && !h.namesOnlyMissingPools(k.Addr):
		return Verdict{}
	case k.Interface == ifname:
		return h.matchOwnAddress(k, named)
	case dra.IsInterface(k.Interface) || dra.IsInterface(ifname):
		return Verdict{} // The annotations do not list the pod's other NICs.
	}
	present, exists := h.networkByInterface[k.Interface]
	changedNetwork := present != was.Name && present != h.networkByInterface[ifname]
	vacated := !exists || changedNetwork // The interface that had the address no longer needs it.
	reachable := named || h.hasLinkOf(was)
	switch {
	case was.Name == "" && named && !exists, was.Name != "" && h.isSameNetwork(k, named) && vacated:
		return Verdict{Match: lease.SameNetwork}
	case was.Name != "" && !exists && !h.isOnOtherInterface(was) && reachable:
		return Verdict{Match: lease.Usable}
	}
	return Verdict{}
}

// matchOwnAddress rates an address that this same interface had before. If no network was stored with the address,
// as with one from another IPAM, only the subnets of the interface's pools show whether it works here.
func (h *Heir) matchOwnAddress(k KeptAddress, named bool) Verdict {
	was, is := k.Network, h.in.Config
	switch {
	case was.Name == "" && named, was.Name == UnnamedNetwork && h.networkByInterface[h.in.Interface] == "", was.Name != "" && h.isSameNetwork(k, named):
		return Verdict{Match: lease.SamePlace}
	case was.Name == "" && len(h.pools) > 0 && !h.hasSubnetOf(k.Addr):
		return Verdict{Loss: "its network was not recorded, and no pool of the interface has its subnet"}
	case was.Name == "":
		return Verdict{Match: lease.SameInterface}
	case h.isOnOtherInterface(was):
		return Verdict{}
	case named, h.hasLinkOf(was), !KnownAndDifferent(was.Link, is.Link) && h.hasSubnetOf(k.Addr):
		return Verdict{Match: lease.SameInterface}
	}
	return Verdict{Loss: fmt.Sprintf("the interface was in network %s, and is in network %s now", was, is)}
}

// isSameNetwork reports whether the interface is still in the network that was stored with the address. A
// network whose link and subnet have both changed counts as a different network.
func (h *Heir) isSameNetwork(k KeptAddress, named bool) bool {
	if KnownAndDifferent(k.Network.Name, h.in.Config.Name) {
		return false
	}
	return !KnownAndDifferent(k.Network.Link, h.in.Config.Link) || named || h.hasSubnetOf(k.Addr)
}

func (h *Heir) hasLinkOf(was NetworkConfig) bool {
	return was.Link != "" && was.Link == h.in.Config.Link
}

// NamesPoolOf reports whether an address belongs to a pool that is named for the interface, even if that pool is
// unusable at the moment.
func (h *Heir) NamesPoolOf(k KeptAddress) bool {
	return h.isNamed(k.Pool) || slices.ContainsFunc(h.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Name == k.Pool || p.Spec.Has(k.Addr) })
}

// namesOnlyMissingPools reports whether no pool exists to which the interface could switch in an address's IP version,
// although it names some. The address's pool may have had such a name before.
func (h *Heir) namesOnlyMissingPools(addr netip.Addr) bool {
	named, _ := h.in.findPoolNames() // An invalid annotation names no pool.
	names := named.ipv4
	if addr.Is6() {
		names = named.ipv6
	}
	return len(names) > 0 && !slices.ContainsFunc(h.pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Family() == IPVersionOf(addr) })
}

func (h *Heir) hasSubnetOf(addr netip.Addr) bool {
	return anySubnetOverlaps(h.pools, netip.PrefixFrom(addr, addr.BitLen()))
}

// isOnOtherInterface reports whether the pod has a network on some interface, but not on this one. An ADD knows
// the networks of other interfaces only by name, so that holds even if the network has moved to another link.
func (h *Heir) isOnOtherInterface(n NetworkConfig) bool {
	for _, name := range h.networkByInterface {
		if name == n.Name && name != h.networkByInterface[h.in.Interface] {
			return true
		}
	}
	return false
}

// KnownAndDifferent reports whether x and y are both non-empty and not equal.
func KnownAndDifferent(x, y string) bool { return x != "" && y != "" && x != y }

// DecodeKept decodes what a journal or an endpoint stores with an address of a pod's identity.
func DecodeKept(k lease.Kept, s Standing) KeptAddress {
	d, _ := cluster.DecodeAddressConfig(k.Detail) // Stored settings that cannot be decoded count as empty.
	return KeptAddress{
		Addr: k.Addr, Standing: s, Interface: k.Interface, Pool: d.Pool, Subnet: d.Prefix.Masked(), Gateway: d.Gateway,
		Network: NetworkConfig{Name: cmp.Or(d.Network, k.Network), Link: d.Link},
	}
}

// KeptInEndpoint decodes an address of an endpoint, for a pod whose node is not known.
func KeptInEndpoint(e *lease.Endpoint, a lease.EndpointAddress) KeptAddress {
	s := Kept
	if cluster.AwaitsFirstPod(e) {
		s = Moved | Requested
	}
	return DecodeKept(lease.Kept{Addr: a.Addr, Interface: a.Interface, Detail: a.Detail}, s)
}
