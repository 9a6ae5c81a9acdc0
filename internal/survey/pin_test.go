package survey

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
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
		if got := new(usedAddressPinner).shouldReplacePin(&holder.Evidence{Holder: c.by.Holder(), PodEnded: true}, ipamclaim.PinHolder("shop", "vm.lan")); got != c.want {
			t.Errorf("%s outranks the claim: %t, want %t", c.by, got, c.want)
		}
	}
}
