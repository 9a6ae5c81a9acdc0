package policytest

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ofPin returns a change of the pin at an offset.
func ofPin(offset int, change func(*lease.Pin)) func(*lease.Block) {
	return func(b *lease.Block) {
		for i := range b.Pins {
			if b.Pins[i].Addr == b.Addr(offset) {
				change(&b.Pins[i])
			}
		}
	}
}

func TestAgentChangesTheInterfaceOnlyOfAPinInItsLease(t *testing.T) {
	const rule = "removes pins only of addresses"
	policies := chart(t)
	move := func(p *lease.Pin) { p.Identity.Interface = "net1" }
	both(t, func(t *testing.T, prefix string) {
		for _, offset := range []int{ownPinned, ownMarked} {
			if err := policies.Judge(t.Context(), state(ofPin(offset, move)).write(t, prefix)); err != nil {
				t.Errorf("offset %d: %v", offset, err)
			}
		}
		for name, change := range map[string]func(*lease.Block){
			"in another node's lease": ofPin(othersPinned, move),
			"without lessee":          ofPin(pinned, move),
			"to no interface":         ofPin(ownPinned, func(p *lease.Pin) { p.Identity.Interface = "" }),
			"with its pod":            ofPin(ownPinned, func(p *lease.Pin) { move(p); p.Identity.Pod = "db-0" }),
			"with its namespace":      ofPin(ownPinned, func(p *lease.Pin) { move(p); p.Identity.Namespace = "other" }),
			"with its kind":           ofPin(ownPinned, func(p *lease.Pin) { move(p); p.Identity.Kind = "VirtualMachineInstance" }),
			"with a take-over": func(b *lease.Block) {
				_ = b.TakeOver(self(), b.Addr(othersPinned), web(othersPinned))
				ofPin(othersPinned, move)(b)
			},
		} {
			refusedBy(t, name, policies.Judge(t.Context(), state(change).write(t, prefix)), rule)
		}
		w := state(ofPin(ownPinned, func(p *lease.Pin) { move(p); p.Identity.Kind = lease.KindPod })).write(t, prefix)
		w.Old.(*v1alpha1.IPBlock).Spec.Pins[0].Kind = lease.KindPod
		refusedBy(t, "of a single pod", policies.Judge(t.Context(), w), rule)
	})
}
