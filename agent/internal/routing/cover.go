package routing

import (
	"math/bits"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// routeToLessee is a route from a prefix inside an IPBlock to the node that has the block's lease with the index
// leaseIndex.
type routeToLessee struct {
	prefix     netip.Prefix
	leaseIndex int
}

// nextHopSet is a bit set of the possible next hops for addresses of an IPBlock. Bit n stands for the node that
// has the block's lease n. Bit noRouteHopIndex stands for having no route.
type nextHopSet uint32

const (
	// noRouteHopIndex is the bit index that stands for "no route" in a nextHopSet. The lower bits stand for
	// an IPBlock's leases, of which there are at most 16.
	noRouteHopIndex = lease.Size
	// allNextHops is the set of all next hops. It applies to an address that no node leases, which may be routed
	// to any node or not at all.
	allNextHops nextHopSet = 1<<(noRouteHopIndex+1) - 1
)

// nextHopTree is a binary tree over the address ranges of a block. For each range it holds the next hops that
// allow the fewest routes (Draves et al., "Constructing Optimal IP Routing Tables"). Range 1 is the whole
// block, and the halves of range r are 2r and 2r+1.
type nextHopTree [2 * lease.Size]nextHopSet

// newNextHopTree computes the best next hops for every address range of an IPBlock. The set routed holds the
// addresses that a route may cover.
func newNextHopTree(routed lease.Set, leases []routedLease) *nextHopTree {
	t := new(nextHopTree)
	for o := range lease.Size {
		t[lease.Size+o] = 1 << noRouteHopIndex
		if routed.Has(o) {
			t[lease.Size+o] = allNextHops
		}
	}
	for i, s := range leases {
		for o := range (s.addrs & routed).Offsets() {
			t[lease.Size+o] = 1 << i
		}
	}
	for r := lease.Size - 1; r > 0; r-- {
		t[r] = mergeNextHopsOfHalves(t[2*r], t[2*r+1])
	}
	return t
}

// mergeNextHopsOfHalves returns the best next hops of an address range, given the next hops x and y of its
// two halves. A route cannot be cancelled for a part of its prefix, so a range gets no route if any of its
// addresses must have none.
func mergeNextHopsOfHalves(x, y nextHopSet) nextHopSet {
	switch {
	case x == 1<<noRouteHopIndex || y == 1<<noRouteHopIndex:
		return 1 << noRouteHopIndex
	case x&y != 0:
		return x & y
	}
	return x | y
}

// minimalRoutes returns the fewest routes that lead each leased address of the set routed to the node that
// leases it. Shorter prefixes come first. The routes cover no address outside of that set.
func minimalRoutes(block netip.Prefix, routed lease.Set, leases []routedLease) []routeToLessee {
	t := newNextHopTree(routed, leases)
	// via[r] is the next hop that address range r inherits from the routes that enclose it.
	via := [2 * lease.Size]int{1: noRouteHopIndex}
	var routes []routeToLessee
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
		via[r] = indexOfLargestLease(t[r], leases, (1<<size-1)<<first&routed)
		routes = append(routes, routeToLessee{netip.PrefixFrom(addrAt(block, first), block.Bits()+depth), via[r]})
	}
	return routes
}

// indexOfLargestLease returns the index of the lease that contains the most addresses of the set within. Only
// leases whose bit is set in candidates are considered. The first lease wins a tie.
func indexOfLargestLease(candidates nextHopSet, leases []routedLease, within lease.Set) (index int) {
	index = -1
	for i, s := range leases {
		if candidates&(1<<i) == 0 {
			continue
		}
		if index < 0 || (s.addrs&within).Len() > (leases[index].addrs&within).Len() {
			index = i
		}
	}
	return index
}

// addrAt returns the address at an offset of a block.
func addrAt(block netip.Prefix, offset int) netip.Addr {
	b := block.Addr().AsSlice()
	b[len(b)-1] |= byte(offset)
	addr, _ := netip.AddrFromSlice(b)
	return addr
}
