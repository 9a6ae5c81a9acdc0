package policytest

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

func nameFor(b *lease.Block, offset int, workload string) {
	b.Namings = append(b.Namings, lease.Naming{Addr: b.Addr(offset), Workload: lease.Workload{Kind: "Deployment", Namespace: "default", Name: workload}})
}

func remember(b *lease.Block, offset int) {
	b.Remember(lease.Pin{Addr: b.Addr(offset), Identity: web(offset)}, time.Unix(1800000000, 0))
}

func TestAgentLeavesNamedAndFormerAddressesToTheController(t *testing.T) {
	const named, remembered, other = 11, 12, 13
	const ofNamed, ofFormer = "only the controller keeps an address", "adds no former holder"
	policies := chart(t)
	both(t, func(t *testing.T, prefix string) {
		for name, test := range map[string]struct {
			change func(*lease.Block)
			rule   string
		}{
			"lease another address":           {change: func(b *lease.Block) { b.Claim(self(), 1<<free) }},
			"lease a remembered address":      {change: func(b *lease.Block) { b.ClaimRemembered(self(), 1<<remembered, 1) }},
			"name an address":                 {func(b *lease.Block) { nameFor(b, other, "web") }, ofNamed},
			"name it for another workload":    {func(b *lease.Block) { b.Namings[0].Workload.Name = "other" }, ofNamed},
			"end a naming":                    {func(b *lease.Block) { b.Namings = nil }, ofNamed},
			"make a former holder up":         {func(b *lease.Block) { remember(b, other) }, ofFormer},
			"forget one of an unleased place": {func(b *lease.Block) { b.Formers = nil }, ofFormer},
		} {
			b := stored(t, prefix)
			nameFor(&b, named, "web")
			remember(&b, remembered)
			w := state(nil).write(t, prefix)
			w.Old = encode(&b)
			test.change(&b)
			w.New = encode(&b)
			if err := policies.Judge(t.Context(), w); test.rule != "" {
				refusedBy(t, name, err, test.rule)
			} else if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestPoliciesAffordABlockThatNamesAndRemembersAll(t *testing.T) {
	b, w := stored(t, "fd00::/124"), state(nil).write(t, "fd00::/124")
	b.Leases, b.Pins = nil, nil
	for offset := range lease.Size {
		remember(&b, offset)
		if offset > 0 {
			nameFor(&b, offset, "web")
		}
	}
	w.Old = encode(&b)
	if b.ClaimRemembered(self(), 1, 1) == 0 {
		t.Fatal("the address is not leased")
	}
	w.New = encode(&b)
	if err := chart(t).Judge(t.Context(), w); err != nil {
		t.Error(err)
	}
}
