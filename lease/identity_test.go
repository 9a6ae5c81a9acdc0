package lease_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

func TestIdentityIsValidIfABlockCanStoreIt(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	for name, test := range map[string]struct {
		change func(*lease.Identity)
		valid  bool
	}{
		"the longest of all": {func(i *lease.Identity) {
			*i = lease.Identity{Namespace: long(63), Pod: long(253), Interface: long(15), Kind: long(63)}
		}, true},
		"an interface with a colon":       {func(i *lease.Identity) { i.Interface = "pods:several" }, true},
		"no interface":                    {func(i *lease.Identity) { i.Interface = "" }, false},
		"an interface of 16 bytes":        {func(i *lease.Identity) { i.Interface = long(16) }, false},
		"an interface of 8 wide letters":  {func(i *lease.Identity) { i.Interface = strings.Repeat("ä", 8) }, false},
		"an interface that is not UTF-8":  {func(i *lease.Identity) { i.Interface = "net\xff" }, false},
		"no namespace":                    {func(i *lease.Identity) { i.Namespace = "" }, false},
		"no name":                         {func(i *lease.Identity) { i.Pod = "" }, false},
		"a name with a slash":             {func(i *lease.Identity) { i.Pod = "a/b" }, false},
		"a name that is not UTF-8":        {func(i *lease.Identity) { i.Pod = "web\xff" }, false},
		"namespace and name are too long": {func(i *lease.Identity) { i.Namespace, i.Pod = long(63), long(254) }, false},
		"a kind of 64 bytes":              {func(i *lease.Identity) { i.Kind = long(64) }, false},
	} {
		id := lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}
		test.change(&id)
		if err := id.Validate(); (err == nil) != test.valid || errors.Is(err, lease.ErrInvalid) == test.valid {
			t.Errorf("%s: %v, want valid: %t", name, err, test.valid)
		}
		b, err := lease.NewBlock(lease.BlockOf(addr("10.0.0.1")))
		if err != nil {
			t.Fatal(err)
		}
		b.Claim(lease.Node{Name: "a", UID: "a"}, 1)
		if err, held := b.Pin("a", b.Addr(0), id), b.Hold(b.Addr(1), id); (err == nil) != test.valid || held != test.valid {
			t.Errorf("%s: Pin returns %v and Hold %t", name, err, held)
		}
	}
}

func TestOnlyAnIdentityThatLastsOwnsTheAddressesOfAllItsInterfaces(t *testing.T) {
	for kind, want := range map[string]bool{"": true, "Machine": true, lease.KindPod: false, lease.KindNode: false, lease.KindForeign: false} {
		id := lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0", Kind: kind}
		moved, renamed, elsewhere, ofKind := id, id, id, id
		moved.Interface, renamed.Pod, elsewhere.Namespace, ofKind.Kind = "net1", "web-1", "other", "Other"
		if !id.Same(id) || id.Same(moved) != want || id.Same(renamed) || id.Same(elsewhere) || id.Same(ofKind) {
			t.Errorf("%s is the same as another identity, or not as itself on another interface (want %t)", id, want)
		}
	}
}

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
		}, "Endpoint", "PutBlock")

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
		a.wantState(kept.addrs[0], lease.Retained)
	})
}
