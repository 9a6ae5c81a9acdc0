package policytest

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

func TestAgentReplacesNoAddressOfAnIPAMClaim(t *testing.T) {
	policies := chart(t)
	write := func(ips ...string) error {
		return policies.Judge(t.Context(), Write{
			Account: Namespace + ":holdfast", Node: self().Name, UID: self().UID, Resource: ipamclaim.GroupVersion().WithResource("ipamclaims"), Subresource: "status",
			Old: &ipamclaim.IPAMClaim{Status: ipamclaim.Status{IPs: []string{"10.6.0.5/24"}}}, New: &ipamclaim.IPAMClaim{Status: ipamclaim.Status{IPs: ips}},
		})
	}
	if err := write("10.6.0.5/24", "fd06::5/64"); err != nil {
		t.Error(err)
	}
	refusedBy(t, "replace", write("10.6.0.6/24"), "replaces no address")
	refusedBy(t, "put another one first", write("10.6.0.6/24", "10.6.0.5/24"), "replaces no address")
}
