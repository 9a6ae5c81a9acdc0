package lease_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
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
		b, err := lease.NewBlock(lease.BlockOf(netip.MustParseAddr("10.0.0.1")))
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
