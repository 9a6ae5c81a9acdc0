package policytest

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestAgentReplacesThePinOfAnIPAMClaimOnlyInItsLease(t *testing.T) {
	policies := chart(t)
	ofClaim := lease.Holder{Kind: lease.HolderIPAMClaim, Namespace: "default", Name: "vm.lan"}.Identity()
	ofMachine := lease.Identity{Namespace: "default", Pod: "vm", Interface: "net1", Kind: lease.KindMachine}
	both(t, func(t *testing.T, prefix string) {
		replace := func(offset int, by lease.Identity) error {
			before := stored(t, prefix)
			ofPin(offset, func(p *lease.Pin) { p.Identity = ofClaim })(&before)
			w := state(ofPin(offset, func(p *lease.Pin) { p.Identity = by })).write(t, prefix)
			w.Old.(*v1alpha1.IPBlock).Spec = encode(&before).Spec
			return policies.Judge(t.Context(), w)
		}
		if err := replace(ownPinned, ofMachine); err != nil {
			t.Error(err)
		}
		const rule = "removes pins only of addresses"
		nameless := ofMachine
		nameless.Interface = ""
		refusedBy(t, "in another node's lease", replace(othersPinned, ofMachine), rule)
		refusedBy(t, "without lessee", replace(pinned, ofMachine), rule)
		refusedBy(t, "without an interface", replace(ownPinned, nameless), rule)
	})
}
