package holder

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

var contested = netip.MustParseAddr("10.6.0.1")

func tableOf(all ...Evidence) *EvidenceByAddress {
	var t EvidenceByAddress
	for _, e := range all {
		t.add(e)
	}
	return &t
}

// evidenceOf returns evidence for a pod.
func evidenceOf(pod string, with Evidence) Evidence {
	with.Addr, with.PodUID = contested, "uid-"+pod
	with.Holder = lease.Holder{Kind: lease.HolderPod, Namespace: "shop", Name: pod}
	return with
}

func TestHolderOfAnAddressIsTheOneWithTheBestEvidence(t *testing.T) {
	for name, test := range map[string]struct{ holder, other Evidence }{
		"a pin before a running pod":                {Evidence{Pinned: true, PodEnded: true}, Evidence{InStatus: true, Version: "9"}},
		"a running pod before one that has ended":   {Evidence{Version: "1"}, Evidence{PodEnded: true, InStatus: true, Version: "9"}},
		"a status before a newer endpoint":          {Evidence{InStatus: true}, Evidence{Version: "9"}},
		"the newer one of two endpoints":            {Evidence{Version: "10"}, Evidence{Version: "9"}},
		"an endpoint before a status without a pod": {Evidence{Version: "1"}, Evidence{}},
	} {
		for _, order := range [][2]string{{"a", "b"}, {"b", "a"}} {
			first, other := evidenceOf(order[0], test.holder), evidenceOf(order[1], test.other)
			for _, added := range [][]Evidence{{first, other}, {other, first}} {
				table := tableOf(added...)
				if got, ok := table.Holder(contested); !ok || got.HolderName() != first.HolderName() {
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
		var all []Evidence
		for range 1 + random.IntN(8) {
			c := Evidence{Pinned: random.IntN(4) == 0, PodEnded: yes(), InStatus: yes()}
			c.Version = []string{"", "7", "8", "19"}[random.IntN(4)]
			all = append(all, evidenceOf([]string{"a", "b", "c"}[random.IntN(3)], c))
		}
		one := tableOf(all...)
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		other := tableOf(all...)
		x, _ := one.Holder(contested)
		y, _ := other.Holder(contested)
		if x.HolderName() != y.HolderName() {
			t.Fatalf("%+v: the holder is %s or %s", all, &x, &y)
		}
	}
}

func TestPodOfAnotherNameThanItsIdentityCountsOnce(t *testing.T) {
	pod := evidenceOf("virt-launcher-vm-x7", Evidence{InStatus: true})
	machine := Evidence{Addr: contested, PodUID: pod.PodUID, Holder: lease.Holder{Kind: lease.HolderMachine, Namespace: "shop", Name: "vm"}, Version: "3"}
	table := tableOf(pod, machine)
	if got, _ := table.Holder(contested); got.Holder != machine.Holder || !got.InStatus || got.Version != "3" {
		t.Errorf("the address has the evidence %+v, want the evidence of both under the identity", got)
	}
}

func TestFewNamesAreShownAndTheOthersCounted(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for shown, want := range map[int]string{2: "a, b and 2 more", 4: "a, b, c, d", 9: "a, b, c, d"} {
		if got := JoinFirstNames(names, shown); got != want {
			t.Errorf("%d shown: %q, want %q", shown, got, want)
		}
	}
}

func TestHearsayGoesLastUnlessARecordConfirmsIt(t *testing.T) {
	table := tableOf(evidenceOf("a", Evidence{Unverified: true, InStatus: true}), evidenceOf("b", Evidence{PodEnded: true, Version: "9"}))
	if got, _ := table.Holder(contested); got.Holder.Name != "b" {
		t.Errorf("%s has the address by its annotation", &got)
	}
	table.add(evidenceOf("a", Evidence{Version: "1"}))
	if got, _ := table.Holder(contested); got.Holder.Name != "a" || got.Unverified {
		t.Errorf("with an endpoint of a, the holder is %+v", got)
	}
}
