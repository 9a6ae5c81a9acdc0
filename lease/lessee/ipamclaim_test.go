package lessee_test

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// claimed pins an address to an IPAMClaim, and returns a pod of a machine with its request for that address.
func (w *world) claimed(n *node, static string) (pod, leasetest.Ask) {
	launcher := w.launch("vm", "launcher-1", n)
	r := launcher.choosing("c1", pool("p", 0, "10.0.0.1-10.0.0.9"), static)
	r.HeldFor = lease.Holder{Kind: lease.HolderIPAMClaim, Namespace: r.Namespace, Name: "vm.lan"}.Identity()
	w.change(addr(static), func(b *lease.Block) error { b.Hold(addr(static), r.HeldFor); return nil })
	return launcher, r
}

// The first write takes the lease, and the second one replaces the pin.
func TestAddressOfAnIPAMClaimIsPinnedAllTheWayToItsMachine(t *testing.T) {
	for _, kind := range []leasetest.Kind{leasetest.None, leasetest.Conflict, leasetest.Lost, leasetest.AnswerLost, leasetest.Late} {
		history(t, func(w *world) {
			a, static := w.node("a"), addr("10.0.0.7")
			launcher, r := w.claimed(a, static.String())
			fault := once("PutBlock", 2, kind)
			w.fault = func(c leasetest.Call) leasetest.Fault {
				b := w.block(static)
				if _, pinned := b.PinAt(static); !pinned {
					t.Errorf("fault %v: the address has no pin before call %d", kind, c.N)
				}
				return fault(c)
			}
			if _, err := a.Acquire(w.Context(), r); err != nil {
				if _, err := a.Acquire(w.Context(), r); err != nil {
					t.Fatalf("fault %v: %v\n%s", kind, err, w)
				}
			}
			b := w.block(static)
			if pin, _ := b.PinAt(static); pin.Identity != launcher.identity() || !pin.Bearers.Complete() {
				t.Errorf("fault %v: the pin is %+v", kind, pin)
			}
		})
	}
}

func TestMachineGetsTheAddressOfItsIPAMClaimUnderThePolicyOfAnEarlierRelease(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		_, r := w.claimed(a, "10.0.0.7")
		w.fault = once("PutBlock", 2, leasetest.Refused)
		if got, err := a.Acquire(w.Context(), r); err != nil || got[0].Addr != addr("10.0.0.7") {
			t.Errorf("got %v, %v\n%s", got, err, w)
		}
	})
}

// The collector removes a pin if the endpoint lacks its address for a moment, and the IPAMClaim then gets the address back.
func TestRunningMachineGetsItsPinBackFromItsIPAMClaim(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.launch("vm", "launcher-1", a), pool("p", 0, "10.0.0.1-10.0.0.9"))
		w.unpin(s)
		w.hold(s.addrs[0].String(), lease.Holder{Kind: lease.HolderIPAMClaim, Namespace: namespace, Name: "vm.lan"}.Identity())
		a.restart()
		a.wantReaffirm(true)
		w.wantPinnedTo(s.addrs[0], s.identity())
		w.wantBearers(s.addrs[0], false, s)
		a.wantReaffirm(false)
	})
}

// The controller creates a deleted block again for the IPAMClaim, before the agent has noticed the deletion.
func TestRunningMachineGetsLeaseAndPinBackInOneRepair(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.launch("vm", "launcher-1", a), pool("p", 0, "10.0.0.1-10.0.0.9"))
		a.loseBlock(s.addrs[0], func(b *lease.Block) {
			b.Hold(s.addrs[0], lease.Holder{Kind: lease.HolderIPAMClaim, Namespace: namespace, Name: "vm.lan"}.Identity())
		})
		a.wantReaffirm(true)
		w.wantLeasedTo(s.addrs[0], "a")
		w.wantPinnedTo(s.addrs[0], s.identity())
		w.wantBearers(s.addrs[0], false, s)
		w.costs(func() { a.wantReaffirm(false) })
	})
}
