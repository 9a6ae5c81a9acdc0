package routing

import (
	"math/bits"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// span is a prefix inside a block that leads to the node of a share.
type span struct {
	prefix netip.Prefix
	share  int
}

// hops is a set of shares, bit n for share n, and of nowhere.
type hops uint32

const (
	// nowhere is the hop of addresses without a route. It is no share: a block has at most 16.
	nowhere = lease.Size
	// anywhere are the hops of an address that is not in use: each is right.
	anywhere hops = 1<<(nowhere+1) - 1
)

// tree has the hops of each range of addresses in a block to which the range's shortest prefix
// may lead if the number of routes is to be smallest (Draves et al., "Constructing Optimal IP
// Routing Tables"). Range 1 is the whole block, and the halves of range r are 2r and 2r+1.
type tree [2 * lease.Size]hops

// newTree returns the tree of a block. No prefix may cover an address outside of routed.
func newTree(routed lease.Set, shares []share) *tree {
	t := new(tree)
	for o := range lease.Size {
		t[lease.Size+o] = 1 << nowhere
		if routed.Has(o) {
			t[lease.Size+o] = anywhere
		}
	}
	for i, s := range shares {
		for o := range (s.addrs & routed).Offsets() {
			t[lease.Size+o] = 1 << i
		}
	}
	for r := lease.Size - 1; r > 0; r-- {
		t[r] = join(t[2*r], t[2*r+1])
	}
	return t
}

// join returns the hops of a range from the hops of its halves. A route cannot be undone for a
// part of its prefix, so a range has none if an address in it must not have one.
func join(x, y hops) hops {
	switch {
	case x == 1<<nowhere || y == 1<<nowhere:
		return 1 << nowhere
	case x&y != 0:
		return x & y
	}
	return x | y
}

// cover returns the smallest number of prefixes by which each address of a share that is in routed
// leads to its node, the shorter ones first. They cover no address outside of routed.
func cover(block netip.Prefix, routed lease.Set, shares []share) []span {
	t := newTree(routed, shares)
	// via is the hop that a range inherits from the prefixes around it.
	via := [2 * lease.Size]int{1: nowhere}
	var spans []span
	for r := 1; r < len(t); r++ {
		if r > 1 {
			via[r] = via[r/2]
		}
		if t[r]&(1<<via[r]) != 0 {
			continue
		}
		depth := bits.Len(uint(r)) - 1
		size := lease.Size >> depth
		first := r<<(bits.Len(lease.Size)-1-depth) - lease.Size
		via[r] = largest(t[r], shares, (1<<size-1)<<first&routed)
		spans = append(spans, span{netip.PrefixFrom(addrAt(block, first), block.Bits()+depth), via[r]})
	}
	return spans
}

// largest returns the hop that has most of the addresses, the first of several.
func largest(of hops, shares []share, within lease.Set) (most int) {
	most = -1
	for i, s := range shares {
		if of&(1<<i) != 0 && (most < 0 || (s.addrs&within).Len() > (shares[most].addrs&within).Len()) {
			most = i
		}
	}
	return most
}

// addrAt returns the address at an offset of a block.
func addrAt(block netip.Prefix, offset int) netip.Addr {
	b := block.Addr().AsSlice()
	b[len(b)-1] |= byte(offset)
	addr, _ := netip.AddrFromSlice(b)
	return addr
}
