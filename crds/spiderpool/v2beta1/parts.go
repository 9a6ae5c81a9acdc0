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

// LabelNodeNumber of a Node says which part of each pool with spec.perNode is the node's, from 0. The
// controller gives a node without it the lowest number that no Node has.
const LabelNodeNumber = "holdfast.dev/node-number"

// PerNode cuts a subnet into parts of one size.
type PerNode struct {
	// PrefixLength is that of each part, and of the pods' interfaces, such as 31.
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

// NodeNumber returns the number in the labels of a Node, ok only if there is a valid one.
func NodeNumber(labels map[string]string) (number int, ok bool) {
	n, err := strconv.ParseUint(labels[LabelNodeNumber], 10, 31)
	return int(n), err == nil
}

// Parts returns the number of parts, 0 for a pool that is not cut or not valid.
func (s *IPPoolSpec) Parts() int {
	subnet, err := s.Prefix()
	if err != nil || s.PerNode == nil || s.validParts(subnet) != nil {
		return 0
	}
	return 1 << min(int(s.PerNode.PrefixLength)-subnet.Bits(), 30)
}

// OnNode returns the pool as it is on a node with these labels: itself, or the node's [IPPoolSpec.Part].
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

// Part returns one part of a pool with spec.perNode as a pool of its own: subnet, addresses, gateway and routes.
func (s *IPPoolSpec) Part(number int) (*IPPoolSpec, error) {
	all, err := s.listed()
	if err != nil {
		return nil, err
	}
	if number < 0 || number >= s.Parts() {
		return nil, fmt.Errorf("the node has number %d, and %s has %d parts: give it a lower one in its label %s", number, s.Subnet, s.Parts(), LabelNodeNumber)
	}
	subnet, _ := s.Prefix() // listed has checked it
	p, start := s.PerNode, subnet.Addr()
	prefix := netip.PrefixFrom(plus(start, new(big.Int).Mul(big.NewInt(int64(number)), p.size(start))), int(p.PrefixLength))
	var b netipx.IPSetBuilder
	b.AddPrefix(prefix)
	b.Intersect(all)
	for _, index := range p.leftOut(start) {
		b.Remove(plus(prefix.Addr(), index))
	}
	addrs, err := b.IPSet()
	part := &IPPoolSpec{Subnet: prefix.String(), IPs: FormatRanges(addrs)}
	if p.GatewayIndex != nil {
		part.Gateway = plus(prefix.Addr(), big.NewInt(int64(*p.GatewayIndex))).String()
	}
	for _, r := range s.Routes {
		part.Routes = append(part.Routes, Route{Dst: r.Dst, Gw: part.Gateway})
	}
	return part, err
}

func (s *IPPoolSpec) validParts(subnet netip.Prefix) error {
	p, start := s.PerNode, subnet.Addr()
	if int(p.PrefixLength) < subnet.Bits() || int(p.PrefixLength) > start.BitLen() {
		return fmt.Errorf("spec.perNode.prefixLength is %d: want %d to %d for subnet %s", p.PrefixLength, subnet.Bits(), start.BitLen(), subnet)
	}
	out, size := p.leftOut(start), p.size(start)
	switch {
	case len(out) > 0 && out[len(out)-1].Cmp(size) >= 0:
		return fmt.Errorf("spec.perNode has index %s, and a part has %s addresses: count from 0", out[len(out)-1], size)
	case big.NewInt(int64(len(out))).Cmp(size) >= 0:
		return errors.New("spec.perNode leaves no address of a part to pods: lower prefixLength")
	case p.GatewayIndex != nil && start.Is4() && slices.ContainsFunc(p.ends(start), func(end *big.Int) bool { return end.Int64() == int64(*p.GatewayIndex) }):
		return errors.New("spec.perNode.gatewayIndex is the network or broadcast address of a part: use another one, such as 1")
	}
	return nil
}

// Offers reports whether pods may get an address of the pool's subnet by its place in its part. A nil
// PerNode offers all.
func (p *PerNode) Offers(addr netip.Addr) bool {
	return p == nil || p.offered(netipx.IPRangeFrom(addr, addr)).Sign() > 0
}

// Count is [Count] for the addresses that p offers. Its time does not depend on the number of parts.
func (p *PerNode) Count(set *netipx.IPSet) int64 {
	if p == nil {
		return Count(set)
	}
	total := new(big.Int)
	for _, r := range set.Ranges() {
		total.Add(total, p.offered(r))
	}
	if !total.IsInt64() {
		return math.MaxInt64
	}
	return total.Int64()
}

func (p *PerNode) offered(r netipx.IPRange) *big.Int {
	out, size := p.leftOut(r.From()), p.size(r.From())
	below := func(end *big.Int) *big.Int {
		parts, rest := new(big.Int).DivMod(end, size, new(big.Int))
		inRest, _ := slices.BinarySearchFunc(out, rest, (*big.Int).Cmp)
		missing := parts.Mul(parts, big.NewInt(int64(len(out))))
		return end.Sub(end, missing.Add(missing, big.NewInt(int64(inRest))))
	}
	last := integer(r.To())
	return new(big.Int).Sub(below(last.Add(last, big.NewInt(1))), below(integer(r.From())))
}

// size returns the number of addresses in a part. The argument, here and below, is any address of the pool.
func (p *PerNode) size(of netip.Addr) *big.Int {
	return new(big.Int).Lsh(big.NewInt(1), uint(max(of.BitLen()-int(p.PrefixLength), 0)))
}

// leftOut returns the indexes that no pod gets, in order.
func (p *PerNode) leftOut(of netip.Addr) []*big.Int {
	out := p.ends(of)
	if p.GatewayIndex != nil {
		out = append(out, big.NewInt(int64(*p.GatewayIndex)))
	}
	for _, index := range p.ExcludeIndexes {
		out = append(out, big.NewInt(int64(index)))
	}
	slices.SortFunc(out, (*big.Int).Cmp)
	return slices.CompactFunc(out, func(x, y *big.Int) bool { return x.Cmp(y) == 0 })
}

// ends returns the indexes of the addresses that are [IPPoolSpec.Unusable] in a part.
func (p *PerNode) ends(of netip.Addr) []*big.Int {
	switch {
	case int(p.PrefixLength) >= of.BitLen()-1:
		return nil
	case of.Is6():
		return []*big.Int{new(big.Int)}
	}
	return []*big.Int{new(big.Int), new(big.Int).Sub(p.size(of), big.NewInt(1))}
}

func integer(addr netip.Addr) *big.Int { return new(big.Int).SetBytes(addr.AsSlice()) }

func plus(addr netip.Addr, n *big.Int) netip.Addr {
	sum, _ := netip.AddrFromSlice(new(big.Int).Add(integer(addr), n).FillBytes(addr.AsSlice()))
	return sum
}
