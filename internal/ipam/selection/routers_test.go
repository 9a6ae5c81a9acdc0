package selection

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestRouterOfAnyPoolGoesOnlyToAPodThatNamesOrKeepsIt(t *testing.T) {
	var pools []*v2beta1.SpiderIPPool
	for name, spec := range map[string]v2beta1.IPPoolSpec{
		"own":    {Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1-10.6.0.9"}, Routes: []v2beta1.Route{{Dst: "10.7.0.0/16", Gw: "10.6.0.2"}, {Dst: "10.8.0.0/16"}}},
		"own6":   {Subnet: "fd00:6::/64", IPs: v2beta1.Ranges{"fd00:6::1-fd00:6::9"}, Gateway: "fe80::1"},
		"narrow": {Subnet: "10.6.0.0/24", Gateway: "10.6.0.1", Disable: true},
		"wide":   {Subnet: "10.0.0.0/8", Gateway: "10.6.0.1", Routes: []v2beta1.Route{{Dst: "172.16.0.0/16", Gw: "10.6.0.9"}}},
		"six":    {Subnet: "fd00:6::/64", Gateway: "FD00:6:0::1"},
		"broken": {Subnet: "lan", Gateway: "10.6.0.5"},
	} {
		pool := pool4(name)
		pool.Spec = spec
		pools = append(pools, pool)
	}
	in, routers := newInput(t, pools...), FindRouters(pools)
	for _, c := range []struct{ pool, addr, router, left string }{
		{"own", "10.6.0.1", "the gateway of pool narrow", "[10.6.0.3-10.6.0.8]"},
		{"own", "10.6.0.2", "the router in a route of pool own", "[10.6.0.3-10.6.0.8]"},
		{"own", "10.6.0.9", "the router in a route of pool wide", "[10.6.0.3-10.6.0.8]"},
		{"own6", "fd00:6::1", "the gateway of pool six", "[fd00:6::2-fd00:6::9]"},
	} {
		pool, _ := in.Pools.Get(c.pool)
		listed, _ := pool.Spec.Addresses()
		addr := netip.MustParseAddr(c.addr)
		if left := fmt.Sprint(routers.LeaveOut(listed).Ranges()); left != c.left || routers.Describe(addr) != c.router {
			t.Errorf("%s is %q, and pool %s has %s left", addr, routers.Describe(addr), c.pool, left)
		}
		delete(in.Pod.Annotations, AddressesAnnotation)
		for standing, isRefused := range map[Standing]bool{New: true, Moved | Requested: true, Kept: false, Moved: false} {
			if refusal := MayHave(&in, standing, pool, addr); (refusal != "") != isRefused {
				t.Errorf("%s with the standing %d has the refusal %q", addr, standing, refusal)
			}
		}
		in.Pod.Annotations[AddressesAnnotation], in.Pod.Annotations[PoolAnnotation] = c.addr, `{"ipv4": ["own"], "ipv6": ["own6"]}`
		if s, err := Select(in); err != nil || len(s.Chosen) != 1 || s.Chosen[0].Addr != addr {
			t.Errorf("a pod that names %s gets %v, %v", addr, s.Chosen, err)
		}
	}
}
