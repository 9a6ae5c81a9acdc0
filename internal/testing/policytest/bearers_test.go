package policytest

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The collector trusts a list of bearers without a question mark, and releases the address when these pods have ended.
func TestAgentHidesNoBearerOfAnotherNodesPin(t *testing.T) {
	policies := chart(t)
	both(t, func(t *testing.T, prefix string) {
		for name, test := range map[string]struct {
			offset            int
			was, is           lease.Bearers
			takeOver, refused bool
		}{
			"replace its own":                       {offset: ownPinned, was: "a/1", is: "b/2"},
			"replace them with a take-over":         {offset: othersPinned, was: "a/1", is: "b/2", takeOver: true},
			"leave those of another node":           {offset: othersPinned, was: "a/1", is: "a/1"},
			"drop them, as earlier releases do":     {offset: othersPinned, was: "a/1"},
			"record the source of a migration":      {offset: othersPinned, is: "? a/1"},
			"add that source to a complete list":    {offset: othersPinned, was: "b/2", is: "b/2 a/1"},
			"replace those of another node":         {offset: othersPinned, was: "a/1", is: "b/2", refused: true},
			"remove one of them":                    {offset: othersPinned, was: "a/1 b/2", is: "a/1", refused: true},
			"change the UID of one":                 {offset: othersPinned, was: "a/1", is: "a/12", refused: true},
			"call them complete":                    {offset: othersPinned, was: "? a/1", is: "a/1", refused: true},
			"make up a complete list":               {offset: othersPinned, is: "b/2", refused: true},
			"make one up that begins with a space":  {offset: othersPinned, is: " b/2", refused: true},
			"replace those of a pin without lessee": {offset: pinned, was: "a/1", is: "b/2", refused: true},
		} {
			w := state(func(b *lease.Block) {
				b.Hold(b.Addr(free), web(free)) // the pins differ in each case
				b.SetBearers(b.Addr(test.offset), test.is)
				if test.takeOver {
					_ = b.TakeOver(self(), b.Addr(test.offset), web(test.offset))
				}
			}).write(t, prefix)
			before := stored(t, prefix)
			before.SetBearers(before.Addr(test.offset), test.was)
			w.Old = encode(&before)
			if err := policies.Judge(t.Context(), w); test.refused {
				refusedBy(t, name, err, "removes no bearer")
			} else if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestPoliciesAffordTheFullestBlockOfMachines(t *testing.T) {
	w := fullest(t)
	for _, b := range []*v1alpha1.IPBlock{w.Old.(*v1alpha1.IPBlock), w.New.(*v1alpha1.IPBlock)} {
		for i := range b.Spec.Pins {
			for b.Spec.Pins[i].Bearers = "a/1"; len(b.Spec.Pins[i].Bearers) < 2000; {
				b.Spec.Pins[i].Bearers += " virt-launcher-abcde/7d3f0c5e"
			}
		}
	}
	w.New.(*v1alpha1.IPBlock).Spec.Pins[3].Bearers = "b/2"
	if err := chart(t).Judge(t.Context(), w); err != nil {
		t.Error(err)
	}
}
