package lessee_test

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestIdentityThatNoBlockCanStoreCostsNoAddress(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		r := w.member("web-0", a).request("sandbox", pool("p", 0, "10.0.0.1-10.0.0.1"))
		r.Owner.Interface, r.PlaceAhead = "sixteen-letters!", true
		w.costs(func() {
			w.wantErr(a.Prepare(w.Context(), r), lease.ErrInvalid)
			_, err := a.Acquire(w.Context(), r)
			w.wantErr(err, lease.ErrInvalid)
		})
		if entries := a.Entries(); len(entries) > 0 {
			t.Errorf("the journal has %v", entries)
		}
	})
}

func TestUpdateThatIsRefusedAsInvalidIsNotRepeated(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 4, "10.0.0.1-10.0.0.9")
		a.add(w.pod("first", a), p)
		w.fault = always("PutBlock", leasetest.Invalid)
		w.costs(func() {
			_, err := a.tryAdd(w.Context(), w.member("web-0", a), p)
			w.wantErr(err, lease.ErrInvalid)
		}, "Endpoint", "Remembering", "PutBlock")

		w.fault = once("PutBlock", 1, leasetest.Refused) // as by overload
		a.add(w.member("web-1", a), p)
	})
}

// The pod has lost the owner that made it a virtual machine's.
func TestAddressOfAMachineAnswersNoRequestOfItsPodUnderAnotherName(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		p := pool("p", 0, "10.0.0.0-10.0.0.15")
		launcher := w.member("launcher", a)
		launcher.machine = "vm"
		kept := a.add(launcher, p)
		a.del(kept)
		launcher.machine, launcher.sticky = "", false
		if got := a.add(launcher, p); got.addrs[0] == kept.addrs[0] {
			w.Errorf("the pod got the machine's address %v", got.addrs)
		}
		a.wantState(kept.addrs[0], lessee.Retained)
	})
}
