package ipblock

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A pin without bearers is stored as earlier releases store it.
func TestBearersAreStoredAsTheyAre(t *testing.T) {
	for _, bearers := range []lease.Bearers{"", "launcher-1/uid-1", "? launcher-2/uid-2 launcher-1/uid-1"} {
		b, err := lease.NewBlock(netip.MustParsePrefix("10.6.0.16/28"))
		if err != nil {
			t.Fatal(err)
		}
		b.Hold(b.Addr(1), lease.Identity{Namespace: "ns", Pod: "vm", Interface: "eth0", Kind: "VirtualMachineInstance"})
		b.SetBearers(b.Addr(1), bearers)
		text, err := json.Marshal(Encode(&b))
		if err != nil || strings.Contains(string(text), `"bearers"`) != (bearers != "") {
			t.Errorf("%q is stored as %s, %v", bearers, text, err)
		}
		var stored v1alpha1.IPBlock
		stored.Name = b.Name()
		if err := json.Unmarshal(text, &stored.Spec); err != nil {
			t.Fatal(err)
		}
		if got, err := Decode(&stored); err != nil || len(got.Pins) != 1 || got.Pins[0].Bearers != bearers {
			t.Errorf("%q is read as %+v, %v", bearers, got.Pins, err)
		}
	}
}
