package routing

import (
	"net/netip"
	"testing"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// entry is the journal's record of an address of a pod on a network.
func entry(addr, network string) lessee.Entry {
	return lessee.Entry{Addr: netip.MustParseAddr(addr), State: lessee.Assigned, Network: network, Namespace: "default", Pod: "pod-of-" + network}
}

// useOf reads a journal in a cluster with a pool for each annotation: 10.6.1.0/24 is routed, 10.6.2.0/24 is
// not, and 10.6.3.0/24 does not say.
func useOf(t *testing.T, entries ...lessee.Entry) *routedAddressClassifier {
	t.Helper()
	var pools []*v2beta1.SpiderIPPool
	for subnet, annotations := range map[string]map[string]string{
		"10.6.1.0/24": {v1alpha1.RoutedAnnotation: "true"}, "10.6.2.0/24": {v1alpha1.RoutedAnnotation: "false"}, "10.6.3.0/24": nil,
	} {
		pools = append(pools, &v2beta1.SpiderIPPool{Name: subnet, Annotations: annotations})
	}
	u, err := newRoutedAddressClassifier(entries, "holdfast", pools, func(p *v2beta1.SpiderIPPool) (*netipx.IPSet, error) { return set(t, p.Name), nil })
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func TestFreeAddressesAreRoutedAsTheirPoolSays(t *testing.T) {
	u := useOf(t)
	for subnet, want := range map[string]lease.Set{"10.6.1.0/28": 0x1fff, "10.6.2.0/28": 0x1000, "10.6.3.0/28": 0x1003} {
		if got := u.routedAddresses(blockOf(t, subnet, 0xff, 0xf000), "a", 0x1003); got != want {
			t.Errorf("of %s, %s are routed, want %s: another node decides for its own", subnet, got, want)
		}
	}
}

func TestAddressOfAPodIsRoutedAsItsNetworkIs(t *testing.T) {
	for _, subnet := range []string{"10.6.1", "10.6.2", "10.6.3"} {
		u := useOf(t, entry(subnet+".1", "holdfast"), entry(subnet+".2", "lan"), entry(subnet+".3", ""))
		got := u.routedAddresses(blockOf(t, subnet+".0/28", all), "a", 0b1100)
		if !got.Has(1) || got.Has(2) {
			t.Errorf("of %s, %s are routed, want the address of the pod on the routed network, and not the other's", subnet, got)
		}
	}
}
