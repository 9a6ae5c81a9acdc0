package holder_test

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

var addr = netip.MustParseAddr("10.6.0.1")

// claimOf returns a claim of a pod.
func claimOf(pod string, with holder.Evidence) holder.Evidence {
	with.Addr, with.PodUID = addr, "uid-"+pod
	with.Holder = lease.Identity{Namespace: "shop", Pod: pod, Kind: lease.KindPod}
	return with
}

func TestHolderOfAnAddressIsTheOneWithTheBestEvidence(t *testing.T) {
	for name, test := range map[string]struct{ holder, other holder.Evidence }{
		"a pin before a running pod":                {holder.Evidence{Pinned: true, PodEnded: true}, holder.Evidence{InStatus: true, Version: "9"}},
		"a running pod before one that has ended":   {holder.Evidence{Version: "1"}, holder.Evidence{PodEnded: true, InStatus: true, Version: "9"}},
		"a status before a newer endpoint":          {holder.Evidence{InStatus: true}, holder.Evidence{Version: "9"}},
		"the newer one of two endpoints":            {holder.Evidence{Version: "10"}, holder.Evidence{Version: "9"}},
		"an endpoint before a status without a pod": {holder.Evidence{Version: "1"}, holder.Evidence{}},
	} {
		for _, order := range [][2]string{{"a", "b"}, {"b", "a"}} {
			first, other := claimOf(order[0], test.holder), claimOf(order[1], test.other)
			for _, added := range [][]holder.Evidence{{first, other}, {other, first}} {
				var table holder.Table
				table.Add(added...)
				if got, ok := table.Holder(addr); !ok || got.Name() != first.Name() {
					t.Errorf("%s: %s has the address, want %s", name, &got, &first)
				}
			}
		}
	}
}

// TestHolderDoesNotDependOnTheOrderOfRecords adds random evidence of a few pods in two orders.
func TestHolderDoesNotDependOnTheOrderOfRecords(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	yes := func() bool { return random.IntN(2) == 0 }
	for range 2000 {
		var all []holder.Evidence
		for range 1 + random.IntN(8) {
			c := holder.Evidence{Pinned: random.IntN(4) == 0, PodEnded: yes(), InStatus: yes()}
			c.Version = []string{"", "7", "8", "19"}[random.IntN(4)]
			all = append(all, claimOf([]string{"a", "b", "c"}[random.IntN(3)], c))
		}
		var one, other holder.Table
		one.Add(all...)
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		other.Add(all...)
		x, _ := one.Holder(addr)
		y, _ := other.Holder(addr)
		if x.Name() != y.Name() {
			t.Fatalf("%+v: the holder is %s or %s", all, &x, &y)
		}
	}
}

func TestPodOfAnotherNameThanItsIdentityHasOneClaim(t *testing.T) {
	pod := claimOf("virt-launcher-vm-x7", holder.Evidence{InStatus: true})
	machine := holder.Evidence{Addr: addr, PodUID: pod.PodUID, Holder: lease.Identity{Namespace: "shop", Pod: "vm", Kind: "VirtualMachineInstance"}, Version: "3"}
	var table holder.Table
	table.Add(pod, machine)
	if got, _ := table.Holder(addr); got.Holder != machine.Holder || !got.InStatus || got.Version != "3" {
		t.Errorf("the address has the claim %+v, want the evidence of both under the identity", got)
	}
}

func TestFewNamesAreShownAndTheOthersCounted(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for shown, want := range map[int]string{2: "a, b and 2 more", 4: "a, b, c, d", 9: "a, b, c, d"} {
		if got := holder.Abbreviate(names, shown); got != want {
			t.Errorf("%d shown: %q, want %q", shown, got, want)
		}
	}
}
