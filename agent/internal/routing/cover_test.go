package routing

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"unique"

	"github.com/holdfast-ipam/holdfast/lease"
)

// someBlock returns a block that several nodes share, with the addresses that are routed.
func someBlock(r *rand.Rand) (routed lease.Set, leases []routedLease) {
	nodes := 1 + r.IntN(4)
	leases = make([]routedLease, nodes)
	for i := range leases {
		leases[i].lessee = unique.Make(NodeWithNextHop{UID: fmt.Sprint("node-", i)})
	}
	run, owner := 0, 0
	for o := range lease.Size {
		if run == 0 {
			run, owner = 1+r.IntN(8), r.IntN(nodes+2)
		}
		run--
		if owner < nodes {
			leases[owner].addrs |= 1 << o
		}
		if owner != nodes+1 && r.IntN(12) > 0 {
			routed |= 1 << o
		}
	}
	return routed, leases
}

// longest returns the lease to which the longest prefix with the address leads, -1 for none.
func longest(spans []routeToLessee, addr netip.Addr) int {
	found, bits := -1, -1
	for _, s := range spans {
		if s.prefix.Contains(addr) && s.prefix.Bits() > bits {
			found, bits = s.leaseIndex, s.prefix.Bits()
		}
	}
	return found
}

// fewest returns the smallest number of prefixes for a range of a block whose addresses go to the
// lease via so far, -1 for none. It tries everything.
func fewest(routed lease.Set, leases []routedLease, first, size, via int) int {
	const never = 1 << 20
	below := func(via int) int {
		if size > 1 {
			return fewest(routed, leases, first, size/2, via) + fewest(routed, leases, first+size/2, size/2, via)
		}
		if !routed.Has(first) {
			if via >= 0 {
				return never
			}
			return 0
		}
		for i, s := range leases {
			if s.addrs.Has(first) && i != via {
				return never
			}
		}
		return 0
	}
	best := below(via)
	for i := range leases {
		if i != via {
			best = min(best, 1+below(i))
		}
	}
	return best
}

func TestEachAddressLeadsToItsLesseeByTheFewestPrefixes(t *testing.T) {
	for _, block := range []netip.Prefix{netip.MustParsePrefix("10.6.168.96/28"), netip.MustParsePrefix("fd00::60/124")} {
		for seed := range uint64(300) {
			routed, leases := someBlock(rand.New(rand.NewPCG(seed, 0)))
			spans := minimalRoutes(block, routed, leases)
			for o := range lease.Size {
				to := longest(spans, addrAt(block, o))
				if !routed.Has(o) && to >= 0 {
					t.Fatalf("seed %d: %s has a route and is not routed: %v", seed, addrAt(block, o), spans)
				}
				for i, s := range leases {
					if routed.Has(o) && s.addrs.Has(o) && to != i {
						t.Fatalf("seed %d: %s leads to share %d, not %d: %v", seed, addrAt(block, o), to, i, spans)
					}
				}
			}
			if want := fewest(routed, leases, 0, lease.Size, -1); len(spans) != want {
				t.Fatalf("seed %d: %d prefixes, and %d are enough: %v", seed, len(spans), want, spans)
			}
		}
	}
}

func TestBlockLeadsToTheNodeThatLeasesMostOfIt(t *testing.T) {
	block := netip.MustParsePrefix("10.6.168.96/28")
	leases := []routedLease{{addrs: 1 << 5}, {addrs: all &^ (1<<5 | 1<<9)}, {addrs: 1 << 9}}
	if spans := minimalRoutes(block, all, leases); len(spans) != 3 || spans[0] != (routeToLessee{block, 1}) {
		t.Errorf("prefixes %v, want the first to be the whole block, and one for each other address", spans)
	}
}

func BenchmarkCover(b *testing.B) {
	routed, leases := someBlock(rand.New(rand.NewPCG(1, 0)))
	block := netip.MustParsePrefix("10.6.168.96/28")
	b.ReportAllocs()
	for b.Loop() {
		minimalRoutes(block, routed, leases)
	}
}
