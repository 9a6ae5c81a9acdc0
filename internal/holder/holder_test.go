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
func claimOf(pod string, with holder.Claim) holder.Claim {
	with.Addr, with.PodUID = addr, "uid-"+pod
	with.By = lease.Identity{Namespace: "shop", Pod: pod, Kind: lease.KindPod}
	return with
}

func TestHolderOfAnAddressIsTheOneWithTheBestEvidence(t *testing.T) {
	for name, test := range map[string]struct{ holder, other holder.Claim }{
		"a pin before a running pod":                {holder.Claim{Pinned: true, Over: true}, holder.Claim{Told: true, Version: "9"}},
		"a running pod before one that has ended":   {holder.Claim{Version: "1"}, holder.Claim{Over: true, Told: true, Version: "9"}},
		"a status before a newer endpoint":          {holder.Claim{Told: true}, holder.Claim{Version: "9"}},
		"the newer one of two endpoints":            {holder.Claim{Version: "10"}, holder.Claim{Version: "9"}},
		"an endpoint before a status without a pod": {holder.Claim{Version: "1"}, holder.Claim{}},
	} {
		for _, order := range [][2]string{{"a", "b"}, {"b", "a"}} {
			first, other := claimOf(order[0], test.holder), claimOf(order[1], test.other)
			for _, added := range [][]holder.Claim{{first, other}, {other, first}} {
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
		var all []holder.Claim
		for range 1 + random.IntN(8) {
			c := holder.Claim{Pinned: random.IntN(4) == 0, Over: yes(), Told: yes()}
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
	pod := claimOf("virt-launcher-vm-x7", holder.Claim{Told: true})
	machine := holder.Claim{Addr: addr, PodUID: pod.PodUID, By: lease.Identity{Namespace: "shop", Pod: "vm", Kind: "VirtualMachineInstance"}, Version: "3"}
	var table holder.Table
	table.Add(pod, machine)
	if got, _ := table.Holder(addr); got.By != machine.By || !got.Told || got.Version != "3" {
		t.Errorf("the address has the claim %+v, want the evidence of both under the identity", got)
	}
}

func TestFewNamesAreShownAndTheOthersCounted(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for shown, want := range map[int]string{2: "a, b and 2 more", 4: "a, b, c, d", 9: "a, b, c, d"} {
		if got := holder.Few(names, shown); got != want {
			t.Errorf("%d shown: %q, want %q", shown, got, want)
		}
	}
}
