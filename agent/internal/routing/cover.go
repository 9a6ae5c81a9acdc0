package routing

import (
	"math/bits"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// leaseRoute routes a prefix inside a block to the node of one lease.
type leaseRoute struct {
	prefix     netip.Prefix
	leaseIndex int
}

// hopSet is a bit set of possible next hops: bit n stands for the block's lease n, and bit noRoute for no
// route.
type hopSet uint32

const (
	// noRoute is the hop of addresses that must have no route. It cannot collide with the index of a lease,
	// because a block has at most 16 leases.
	noRoute = lease.Size
	// anyHop contains every hop. An unused address may be routed to any node, or not at all.
	anyHop hopSet = 1<<(noRoute+1) - 1
)

// hopTree is a binary tree over the address ranges of a block. For each range it holds the next hops that
// allow the fewest routes (Draves et al., "Constructing Optimal IP Routing Tables"). Range 1 is the whole
// block, and the halves of range r are 2r and 2r+1.
type hopTree [2 * lease.Size]hopSet

// newHopTree builds the tree of a block. Addresses outside of routed must not be covered by any route.
func newHopTree(routed lease.Set, leases []routedLease) *hopTree {
	t := new(hopTree)
	for o := range lease.Size {
		t[lease.Size+o] = 1 << noRoute
		if routed.Has(o) {
			t[lease.Size+o] = anyHop
		}
	}
	for i, s := range leases {
		for o := range (s.addrs & routed).Offsets() {
			t[lease.Size+o] = 1 << i
		}
	}
	for r := lease.Size - 1; r > 0; r-- {
		t[r] = mergeHops(t[2*r], t[2*r+1])
	}
	return t
}

// mergeHops returns the hops of a range from the hops of its halves. A route cannot be cancelled for a part
// of its prefix, so a range gets no route if any of its addresses must have none.
func mergeHops(x, y hopSet) hopSet {
	switch {
	case x == 1<<noRoute || y == 1<<noRoute:
		return 1 << noRoute
	case x&y != 0:
		return x & y
	}
	return x | y
}

// minimalRoutes returns the fewest routes that lead each leased address in routed to its lessee, the shorter
// prefixes first. The routes cover no address outside of routed.
func minimalRoutes(block netip.Prefix, routed lease.Set, leases []routedLease) []leaseRoute {
	t := newHopTree(routed, leases)
	// via[r] is the hop that range r inherits from the routes that enclose it.
	via := [2 * lease.Size]int{1: noRoute}
	var routes []leaseRoute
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
		via[r] = largestLease(t[r], leases, (1<<size-1)<<first&routed)
		routes = append(routes, leaseRoute{netip.PrefixFrom(addrAt(block, first), block.Bits()+depth), via[r]})
	}
	return routes
}

// largestLease returns the index of the lease among candidates that has the most addresses in within. The
// first lease wins a tie.
func largestLease(candidates hopSet, leases []routedLease, within lease.Set) (most int) {
	most = -1
	for i, s := range leases {
		if candidates&(1<<i) == 0 {
			continue
		}
		if most < 0 || (s.addrs&within).Len() > (leases[most].addrs&within).Len() {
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
