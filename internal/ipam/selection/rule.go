package selection

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/containernetworking/cni/pkg/types"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
)

// Standing says on which grounds a pod would have an address. It decides which rules apply in [MayHave].
type Standing uint8

const (
	// New is for an address that the pod gets from a pool now, also a static or restored one.
	New Standing = 1 << iota
	// Kept is for an address that the previous pod of the identity had on this node.
	Kept
	// Moved is for an address that the previous pod of the identity had on another node.
	Moved
	// Requested is for an address that an export or a backup names, and that no pod has had in this cluster.
	Requested
	// Reported is for an address that only a tenant's object shows to be in use.
	Reported
)

// MayHave decides whether an interface may have an address of a pool. It returns the reason why not, as a phrase
// that follows the pool's name, or an empty string. With the zero Addr, it asks about any address of the pool.
// Standings can be combined. Whether the address is free, or in the pool's spec.ips, is another question.
//
// The rules about nodes do not apply if in.Node is nil.
func MayHave(in *Input, s Standing, pool *v2beta1.SpiderIPPool, addr netip.Addr) (refusal string) {
	moved, anyKept := Moved, Kept|Moved
	if in.Decoded != nil && in.Decoded.Identity.Traits().KeepsAddressesAnywhere {
		moved, anyKept = 0, 0
	}
	for _, rule := range []struct {
		appliesTo Standing
		refusal   func() string
	}{
		{New, func() string { return unavailableReason(pool) }},
		{New | Kept | Moved, func() string { return in.linkMismatchReason(pool) }},
		{New | Requested, func() string { return in.applicationMismatchReason(pool) }},
		{New | moved, func() string { return cmp.Or(in.nodeMismatchReason(pool), in.missingNodeSubnetReason(pool)) }},
		{New | Requested | Reported, func() string { return in.namespaceMismatchReason(pool) }},
		{New, func() string { return in.podMismatchReason(pool) }},
		{New | moved, func() string { return in.networkMismatchReason(pool) }},
		{New, func() string { return in.parentInterfaceMismatchReason(pool) }},
		{New | anyKept, func() string { return in.partMismatchReason(pool, addr) }},
		{New | Requested, func() string { return in.reservationReason(addr) }},
		{New | Requested, func() string { return in.routerReason(addr) }},
		{New | Kept | Moved, func() string { return in.rangeMismatchReason(s, pool, addr) }},
		{New | Kept | Moved, func() string { return in.replacementReason(addr) }},
	} {
		if refusal == "" && rule.appliesTo&s != 0 {
			refusal = rule.refusal()
		}
	}
	return refusal
}

// Narrow returns those of a pool's addresses that [MayHave] allows as new ones. The pool is selected for the
// interface, and assignable has its addresses for the node, without reserved ones and those of [Routers]. The
// result also lacks [SelectedPools.OfInstances].
func Narrow(in *Input, pool *v2beta1.SpiderIPPool, assignable *netipx.IPSet) *netipx.IPSet {
	assignable = without(assignable, in.addressesOfInstances())
	subnet, gateway, hasRanges := in.subnetToCompare(pool)
	if !hasRanges && len(in.Renumbering.Refused) == 0 {
		return assignable
	}
	var b netipx.IPSetBuilder
	b.AddSet(assignable)
	if hasRanges {
		b.Intersect(in.Config.Ranges.Allowed(subnet, gateway))
	}
	for _, addr := range in.Renumbering.Refused {
		b.Remove(addr)
	}
	left, _ := b.IPSet() // Valid addresses cause no error.
	return left
}

// NetworkConfig holds what a network's CNI configuration says about addresses, apart from its pools. An empty field
// is unknown.
type NetworkConfig struct {
	// Name is the name of the configuration. Link is the node's interface that it uses, including the VLAN.
	Name, Link string
	// Plugin is the type of its main plugin.
	Plugin string
	Ranges ipamkeys.Ranges
}

func (n NetworkConfig) String() string {
	if n.Link == "" {
		return n.Name
	}
	return n.Name + " on " + n.Link
}

func unavailableReason(pool *v2beta1.SpiderIPPool) string {
	switch {
	case pool.DeletionTimestamp != nil:
		return "is being deleted"
	case pool.Spec.Disable:
		return "is disabled (spec.disable)"
	}
	return ""
}

func (in *Input) reservationReason(addr netip.Addr) string {
	if in.Reservation == nil || !addr.IsValid() {
		return ""
	}
	if name, ok := in.Reservation(addr); ok {
		return fmt.Sprintf("does not assign %s, which SpiderReservedIP %s reserves", addr, name)
	}
	return ""
}

// rangeMismatchReason refuses what the plugin would reject because of the keys of a former IPAM. It gives no advice
// about a kept address, which is replaced as the keys ask.
func (in *Input) rangeMismatchReason(s Standing, pool *v2beta1.SpiderIPPool, addr netip.Addr) string {
	subnet, gateway, hasRanges := in.subnetToCompare(pool)
	if !hasRanges {
		return ""
	}
	if !addr.IsValid() {
		all, err := in.specOnNode(pool).Addresses()
		if err != nil || len(all.Ranges()) == 0 || all.Overlaps(in.Config.Ranges.Allowed(subnet, gateway)) {
			return ""
		}
		addr = all.Ranges()[0].From()
	}
	_, err := in.Config.Ranges.Check(netip.PrefixFrom(addr, subnet.Bits()), gateway, pool.Name)
	if err == nil {
		return ""
	}
	reason := err.Error()
	if mismatch, ok := errors.AsType[*types.Error](err); ok && s&New == 0 {
		reason = mismatch.Msg
	}
	return "does not suit the network: " + reason
}

// subnetToCompare returns the subnet and the gateway that the pool gives to pods of the node. ok is false if they
// are unknown, or if the network has no ranges to compare them with.
func (in *Input) subnetToCompare(pool *v2beta1.SpiderIPPool) (subnet netip.Prefix, gateway netip.Addr, ok bool) {
	if size := in.Config.Ranges.Size(); size == 0 || size > bounded.Ranges {
		return subnet, gateway, false
	}
	spec := in.specOnNode(pool)
	subnet, err := spec.Prefix()
	gateway, _ = netip.ParseAddr(spec.Gateway) // A pool may have no gateway.
	return subnet, gateway, err == nil
}

// specOnNode returns the pool's spec for the node. It is empty if the node's part of the pool is unknown.
func (in *Input) specOnNode(pool *v2beta1.SpiderIPPool) *v2beta1.IPPoolSpec {
	if pool.Spec.PerNode == nil {
		return &pool.Spec
	}
	if in.Node != nil {
		if part, err := pool.Spec.OnNode(in.Node.Labels); err == nil {
			return part
		}
	}
	return &v2beta1.IPPoolSpec{}
}
