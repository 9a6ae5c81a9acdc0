package v2beta1

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strconv"

	"go4.org/netipx"
)

// LabelNodeNumber is a Node label whose value is a number, counted from 0. A pool with spec.perNode is
// divided into smaller subnets, and the number selects the node's subnet. The controller gives an unlabelled
// node the lowest unused number.
const LabelNodeNumber = "holdfast.dev/node-number"

// PerNode cuts a subnet into parts of one size.
type PerNode struct {
	// PrefixLength is the prefix length of each part, and of the pods' interfaces, such as 31.
	// +required
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=128
	PrefixLength int32 `json:"prefixLength"`
	// GatewayIndex says which address of a part is its gateway: 0 is the first
	// one. Without it, parts have no gateway.
	// +optional
	// +kubebuilder:validation:Minimum=0
	GatewayIndex *int32 `json:"gatewayIndex,omitempty"`
	// ExcludeIndexes are further addresses of each part that no pod gets.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:Minimum=0
	ExcludeIndexes []int32 `json:"excludeIndexes,omitempty"`
}

// NodeNumber returns the value of [LabelNodeNumber] in a Node's labels. ok is false if the label is missing
// or invalid.
func NodeNumber(labels map[string]string) (number int, ok bool) {
	n, err := strconv.ParseUint(labels[LabelNodeNumber], 10, 31)
	return int(n), err == nil
}

// Parts returns the number of per-node subnets into which spec.perNode divides the pool. It returns 0 if the
// pool has no spec.perNode or is invalid.
func (s *IPPoolSpec) Parts() int {
	subnet, err := s.Prefix()
	if err != nil || s.PerNode == nil || s.validatePerNode(subnet) != nil {
		return 0
	}
	return 1 << min(int(s.PerNode.PrefixLength)-subnet.Bits(), 30)
}

// OnNode returns the pool's spec as it applies on a node with these labels. If spec.perNode divides the pool,
// the result describes only the node's subnet ([IPPoolSpec.Part]). Otherwise the result is s itself.
func (s *IPPoolSpec) OnNode(labels map[string]string) (*IPPoolSpec, error) {
	if s.PerNode == nil {
		return s, nil
	}
	number, ok := NodeNumber(labels)
	if !ok {
		return nil, fmt.Errorf("the Node has no number in its label %s: the controller sets a missing one", LabelNodeNumber)
	}
	return s.Part(number)
}

// Part returns the spec of one of the per-node subnets into which spec.perNode divides the pool, with that
// subnet's addresses, gateway and routes. number counts from 0.
func (s *IPPoolSpec) Part(number int) (*IPPoolSpec, error) {
	all, err := s.listedAddresses()
	if err != nil {
		return nil, err
	}
	if number < 0 || number >= s.Parts() {
		return nil, fmt.Errorf("the node has number %d, and %s has %d parts: give it a lower one in its label %s", number, s.Subnet, s.Parts(), LabelNodeNumber)
	}
	subnet, _ := s.Prefix() // listedAddresses has validated the subnet.
	p, start := s.PerNode, subnet.Addr()
	prefix := netip.PrefixFrom(addOffset(start, new(big.Int).Mul(big.NewInt(int64(number)), p.addressesPerNode(start))), int(p.PrefixLength))
	var b netipx.IPSetBuilder
	b.AddPrefix(prefix)
	b.Intersect(all)
	for _, index := range p.excludedAddressIndexes(start) {
		b.Remove(addOffset(prefix.Addr(), index))
	}
	addrs, err := b.IPSet()
	part := &IPPoolSpec{Subnet: prefix.String(), IPs: FormatRanges(addrs)}
	if p.GatewayIndex != nil {
		part.Gateway = addOffset(prefix.Addr(), big.NewInt(int64(*p.GatewayIndex))).String()
	}
	for _, r := range s.Routes {
		part.Routes = append(part.Routes, Route{Dst: r.Dst, Gw: part.Gateway})
	}
	return part, err
}

func (s *IPPoolSpec) validatePerNode(subnet netip.Prefix) error {
	p, start := s.PerNode, subnet.Addr()
	if int(p.PrefixLength) < subnet.Bits() || int(p.PrefixLength) > start.BitLen() {
		return fmt.Errorf("spec.perNode.prefixLength is %d: want %d to %d for subnet %s", p.PrefixLength, subnet.Bits(), start.BitLen(), subnet)
	}
	out, size := p.excludedAddressIndexes(start), p.addressesPerNode(start)
	switch {
	case len(out) > 0 && out[len(out)-1].Cmp(size) >= 0:
		return fmt.Errorf("spec.perNode has index %s, and a part has %s addresses: count from 0", out[len(out)-1], size)
	case big.NewInt(int64(len(out))).Cmp(size) >= 0:
		return errors.New("spec.perNode leaves no address of a part to pods: lower prefixLength")
	case p.GatewayIndex != nil && start.Is4() && slices.ContainsFunc(p.networkAndBroadcastIndexes(start), func(end *big.Int) bool { return end.Int64() == int64(*p.GatewayIndex) }):
		return errors.New("spec.perNode.gatewayIndex is the network or broadcast address of a part: use another one, such as 1")
	}
	return nil
}

// Offers reports whether pods may get an address of the pool's subnet. In each per-node subnet, pods do not
// get the gateway, the network and broadcast addresses, or the excluded indexes. A nil PerNode offers every
// address.
func (p *PerNode) Offers(addr netip.Addr) bool {
	return p == nil || p.countAssignableAddresses(netipx.IPRangeFrom(addr, addr)).Sign() > 0
}

// Count returns how many addresses of the set pods may get ([PerNode.Offers]), at most MaxInt64. Its running
// time does not depend on the number of per-node subnets.
func (p *PerNode) Count(set *netipx.IPSet) int64 {
	if p == nil {
		return Count(set)
	}
	total := new(big.Int)
	for _, r := range set.Ranges() {
		total.Add(total, p.countAssignableAddresses(r))
	}
	if !total.IsInt64() {
		return math.MaxInt64
	}
	return total.Int64()
}

// countAssignableAddresses returns how many addresses of the range pods may get.
func (p *PerNode) countAssignableAddresses(r netipx.IPRange) *big.Int {
	out, size := p.excludedAddressIndexes(r.From()), p.addressesPerNode(r.From())
	offeredBelow := func(end *big.Int) *big.Int {
		parts, remainder := new(big.Int).DivMod(end, size, new(big.Int))
		excludedInRemainder, _ := slices.BinarySearchFunc(out, remainder, (*big.Int).Cmp)
		missing := parts.Mul(parts, big.NewInt(int64(len(out))))
		return end.Sub(end, missing.Add(missing, big.NewInt(int64(excludedInRemainder))))
	}
	last := addrToInt(r.To())
	return new(big.Int).Sub(offeredBelow(last.Add(last, big.NewInt(1))), offeredBelow(addrToInt(r.From())))
}

// addressesPerNode returns the number of addresses in one per-node subnet. The argument only selects the IP version.
func (p *PerNode) addressesPerNode(family netip.Addr) *big.Int {
	return new(big.Int).Lsh(big.NewInt(1), uint(max(family.BitLen()-int(p.PrefixLength), 0)))
}

// excludedAddressIndexes returns, in ascending order, the indexes of the addresses in a per-node subnet that no pod
// gets. The argument only selects the IP version.
func (p *PerNode) excludedAddressIndexes(family netip.Addr) []*big.Int {
	out := p.networkAndBroadcastIndexes(family)
	if p.GatewayIndex != nil {
		out = append(out, big.NewInt(int64(*p.GatewayIndex)))
	}
	for _, index := range p.ExcludeIndexes {
		out = append(out, big.NewInt(int64(index)))
	}
	slices.SortFunc(out, (*big.Int).Cmp)
	return slices.CompactFunc(out, func(x, y *big.Int) bool { return x.Cmp(y) == 0 })
}

// networkAndBroadcastIndexes returns the indexes of the network and broadcast addresses in a per-node subnet
// ([IPPoolSpec.Unusable]). The argument only selects the IP version.
func (p *PerNode) networkAndBroadcastIndexes(family netip.Addr) []*big.Int {
	switch {
	case int(p.PrefixLength) >= family.BitLen()-1:
		return nil
	case family.Is6():
		return []*big.Int{new(big.Int)}
	}
	return []*big.Int{new(big.Int), new(big.Int).Sub(p.addressesPerNode(family), big.NewInt(1))}
}

func addrToInt(addr netip.Addr) *big.Int { return new(big.Int).SetBytes(addr.AsSlice()) }

func addOffset(addr netip.Addr, n *big.Int) netip.Addr {
	sum, _ := netip.AddrFromSlice(new(big.Int).Add(addrToInt(addr), n).FillBytes(addr.AsSlice()))
	return sum
}
