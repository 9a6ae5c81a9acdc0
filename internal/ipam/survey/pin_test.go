package survey

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestEndpointWithoutAPodOutranksAnIPAMClaimUnlessItIsOfAMachineBesideIt(t *testing.T) {
	for _, c := range []struct {
		by   lease.Identity
		want bool
	}{
		{lease.Identity{Namespace: "shop", Pod: "db-0"}, true},
		{lease.Identity{Namespace: "shop", Pod: "vm", Kind: identity.KindMachine}, false},
		{lease.Identity{Namespace: "other", Pod: "vm", Kind: identity.KindMachine}, true},
	} {
		addr := netip.MustParseAddr("10.6.0.1")
		b, _ := lease.NewBlock(lease.BlockOf(addr))
		b.Grant(lease.PinRequest{Addr: addr, Holder: ipamclaim.PinHolder("shop", "vm.lan")})
		c.by.Interface = "eth0"
		pinner := usedAddressPinner{holders: map[netip.Addr]holder.Evidence{addr: {Addr: addr, Holder: c.by.Holder(), Node: "a", PodEnded: true}}}
		if got, _ := pinner.pinInBlock(&b, []netip.Addr{addr}); got != c.want {
			t.Errorf("%s outranks the claim: %t, want %t", c.by, got, c.want)
		}
	}
}

func TestAnnotationOutranksAnIPAMClaimOnlyIfItsPodRuns(t *testing.T) {
	for _, runs := range []bool{true, false} {
		addr := netip.MustParseAddr("10.6.0.1")
		b, _ := lease.NewBlock(lease.BlockOf(addr))
		b.Grant(lease.PinRequest{Addr: addr, Holder: ipamclaim.PinHolder("shop", "vm.lan")})
		stored := withNetworks(running("web"), "lan", "net1="+addr.String())
		if !runs {
			stored.Status = corev1.PodStatus{}
		}
		pod, _ := holder.PodOf(stored)
		if got := b.Grant(RequestOfEvidence(&holder.EvidenceFromPod(&pod)[0])); got != runs {
			t.Errorf("the pod runs: %t, and outranks the claim: %t", runs, got)
		}
	}
}
