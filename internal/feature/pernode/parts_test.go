package pernode

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func divide(t *testing.T, subnet string, length int32, excluded ...string) Pool {
	t.Helper()
	pool, ok := Parse(&v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: subnet, PerNode: &v2beta1.PerNode{PrefixLength: length}, ExcludeIPs: excluded}})
	if !ok {
		t.Fatalf("%s has no parts of length %d", subnet, length)
	}
	return pool
}

func TestAddressHasTheNumberOfItsPart(t *testing.T) {
	for _, pool := range []Pool{divide(t, "10.128.0.0/15", 31), divide(t, "10.6.0.0/16", 16), divide(t, "fd00::/16", 120)} {
		for _, want := range []int{0, pool.Count / 3, pool.Count - 1} {
			part, err := pool.Spec.Part(want)
			if err != nil {
				t.Fatal(err)
			}
			if got, ok := pool.NumberOf(netip.MustParsePrefix(part.Subnet).Addr().Next()); !ok || got != want {
				t.Errorf("%s has number %d (%v), want %d", part.Subnet, got, ok, want)
			}
		}
		for _, outside := range []string{"192.168.0.1", "fd00:ffff::1"} { // The second one is beyond the highest number.
			if got, ok := pool.NumberOf(netip.MustParseAddr(outside)); ok {
				t.Errorf("%s is in part %d of %s", outside, got, pool.Subnet)
			}
		}
	}
}

func TestNodeWithoutAUsablePartHasAReason(t *testing.T) {
	pool := divide(t, "10.6.0.0/23", 24, "10.6.1.0-10.6.1.255")
	for label, want := range map[string]string{"0": "", "1": "leaves no address of 10.6.1.0/24", "2": "has number 1", "-1": "no number", "": "no number"} {
		node := &corev1.Node{Labels: map[string]string{v2beta1.LabelNodeNumber: label}}
		if got := pool.WhyMissing(node); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("number %q: %q, want %q", label, got, want)
		}
	}
}
