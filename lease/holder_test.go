package lease_test

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The identities are the stored forms that the releases write and read.
func TestEveryKindOfHolderKeepsItsStoredForm(t *testing.T) {
	until := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	stored := func(namespace, pod, ifname, kind string) lease.Identity {
		return lease.Identity{Namespace: namespace, Pod: pod, Interface: ifname, Kind: kind}
	}
	for id, want := range map[lease.Identity]lease.Holder{
		{}:                                 {},
		stored("shop", "db-0", "eth0", ""): {Kind: lease.HolderPodName, Namespace: "shop", Name: "db-0", Interface: "eth0"},
		stored("shop", "vm", "net1", "VirtualMachineInstance"): {
			Kind: lease.HolderMachine, Namespace: "shop", Name: "vm", Interface: "net1", ObjectKind: "VirtualMachineInstance",
		},
		stored("shop", "x", "eth0", "Later"):              {Kind: lease.HolderOtherObject, Namespace: "shop", Name: "x", Interface: "eth0", ObjectKind: "Later"},
		stored("shop", "web", "eth0", "Pod"):              {Kind: lease.HolderPod, Namespace: "shop", Name: "web", Interface: "eth0"},
		stored("shop", "web", "pods:several", "Pod"):      {Kind: lease.HolderSeveralPods, Namespace: "shop", Name: "web"},
		stored("shop", "vm.lan", "kind:IPAMClaim", "Pod"): {Kind: lease.HolderIPAMClaim, Namespace: "shop", Name: "vm.lan"},
		stored("node", "worker", "ens192", "Node"):        {Kind: lease.HolderNode, Name: "worker", Interface: "ens192"},
		stored("2026-01-02T03:04:05Z", "02:00:00:00:00:01", "eth0", "ForeignMachine"): {
			Kind: lease.HolderExternalHost, MAC: "02:00:00:00:00:01", Until: until, Interface: "eth0",
		},
	} {
		got := id.Holder()
		if got != want || want.Identity() != id {
			t.Errorf("%s is decoded as %#v, and %#v is stored as %s", id, got, want, want.Identity())
		}
		lifetimes := 0
		for _, applies := range []bool{got.OutlivesPod(), got.EndsWithPod(), got.EndsWithLease(), got.Kind == lease.HolderIPAMClaim, got.Kind == lease.HolderNone} {
			if applies {
				lifetimes++
			}
		}
		if lifetimes != 1 {
			t.Errorf("the pin of %s has %d lifetimes, want one", id, lifetimes)
		}
	}
}
