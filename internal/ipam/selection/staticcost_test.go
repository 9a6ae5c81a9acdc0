package selection_test

import (
	"fmt"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// withStaticAddress is a pod that names no pool, and asks for an address that one of so many pools has.
func withStaticAddress(pools int) selection.Input {
	in := input(pools, "")
	in.Pools.(many)["pool-0"].Spec = v2beta1.IPPoolSpec{Subnet: "10.7.0.0/16", IPs: v2beta1.Ranges{"10.7.0.1-10.7.0.100"}}
	in.Pod.Annotations = map[string]string{selection.AddressesAnnotation: fmt.Sprintf(`{%q:["10.7.0.11"]}`, in.Interface)}
	return in
}

// Allocations stand for the work: the list of the pools takes a few, and each reason against a pool at least one.
func TestStaticAddressJudgesOnlyThePoolsThatHaveIt(t *testing.T) {
	allocations := func(pools int) float64 {
		in := withStaticAddress(pools)
		for name, pool := range in.Pools.(many) {
			if name != "pool-0" {
				pool.Spec.NamespaceName = []string{"other"}
			}
		}
		return testing.AllocsPerRun(5, func() {
			if s, err := selection.Select(in); err != nil || len(s.IPv4) != 1 {
				t.Fatalf("chosen are %v: %v", s.IPv4, err)
			}
		})
	}
	if few, more := allocations(64), allocations(2560); more > few+20 {
		t.Errorf("%.0f allocations among 64 pools, and %.0f among 2560", few, more)
	}
}

func BenchmarkSelectStaticAddress(b *testing.B) {
	for _, pools := range []int{64, 2560} {
		b.Run(fmt.Sprintf("pools=%d", pools), func(b *testing.B) {
			in := withStaticAddress(pools)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := selection.Select(in); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
