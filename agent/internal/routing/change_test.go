package routing

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
)

// viaOf returns where packets to an address go: the longest destination wins.
func viaOf(routes []nodenet.Route, addr netip.Addr) (via nodenet.Route) {
	for _, r := range routes {
		if r.Destination.Contains(addr) && (!via.Destination.IsValid() || r.Destination.Bits() > via.Destination.Bits()) {
			via = r
		}
	}
	via.Destination = netip.Prefix{}
	return via
}

func routesOf(block netip.Prefix, r *rand.Rand) []nodenet.Route {
	var routes []nodenet.Route
	routed, leases := someBlock(r)
	for _, s := range minimalRoutes(block, routed, leases) {
		routes = append(routes, nodenet.Route{Destination: s.prefix, Via: netip.AddrFrom4([4]byte{172, 18, 0, byte(s.leaseIndex + 1)})})
	}
	return routes
}

func TestAddressGoesNoThirdWayWhileRoutesChange(t *testing.T) {
	block := netip.MustParsePrefix("10.6.168.96/28")
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 1))
		was, is := routesOf(block, r), routesOf(block, r)
		now := slices.Clone(was)
		check := func() {
			for o := range lease.Size {
				addr := addrAt(block, o)
				if via := viaOf(now, addr); via != viaOf(was, addr) && via != viaOf(is, addr) {
					t.Fatalf("seed %d: from %v to %v, %s goes via %s in between: %v", seed, was, is, addr, via.Via, now)
				}
			}
		}
		put, remove := diffRoutes(was, is)
		for _, route := range put {
			now = slices.DeleteFunc(now, func(other nodenet.Route) bool { return other.Destination == route.Destination })
			now = append(now, route)
			check()
		}
		for _, destination := range remove {
			now = slices.DeleteFunc(now, func(other nodenet.Route) bool { return other.Destination == destination })
			check()
		}
		if len(now) != len(is) || slices.ContainsFunc(is, func(r nodenet.Route) bool { return !slices.Contains(now, r) }) {
			t.Fatalf("seed %d: the routes are %v, want %v", seed, now, is)
		}
	}
}
