package lease

import (
	"net/netip"
	"strings"
	"testing"
)

func TestNamedAddressIsGrantedOnlyToWhatMayBelongToItsWorkload(t *testing.T) {
	holder := func(kind HolderKind, name string) Holder {
		return Holder{Kind: kind, Namespace: "shop", Name: name, Interface: "eth0"}
	}
	long := strings.Repeat("a", 46)
	for _, test := range []struct {
		kind, name string
		holder     Holder
		want       bool
	}{
		{"StatefulSet", "db", holder(HolderPodName, "db-12"), true},
		{"StatefulSet", "db", holder(HolderPod, "db-0"), true},
		{"StatefulSet", "db2", holder(HolderPodName, "db2-0"), true},
		{"StatefulSet", "db", holder(HolderPodName, "web-0"), false},
		{"StatefulSet", "db", holder(HolderPodName, "db-replica-0"), false},
		{"StatefulSet", "db", holder(HolderMachine, "db-0"), false},
		{"StatefulSet", "db", holder(HolderIPAMClaim, "vm.lan"), false},
		{"StatefulSet", "db", Holder{Kind: HolderPodName, Namespace: "other", Name: "db-0", Interface: "eth0"}, false},
		{"VirtualMachine", "vm", holder(HolderMachine, "vm"), true},
		{"VirtualMachine", "vm", holder(HolderIPAMClaim, "vm.lan"), true},
		{"VirtualMachine", "vm", holder(HolderMachine, "other"), false},
		{"VirtualMachine", "vm", holder(HolderPodName, "db-0"), false},
		{"Deployment", "web", holder(HolderPod, "web-6d4b75cb6d-x2x9k"), true},
		{"Deployment", long + "-0123456789abcdef", holder(HolderPod, long+"aaaaaaaaaaaax2x9k"), true},
		{"Deployment", "web", holder(HolderPod, "webshop-6d4b75cb6d-x2x9k"), false},
		{"Deployment", "web", holder(HolderPodName, "web-0"), false},
		{"CronJob", "backup", holder(HolderPod, "by-hand-x2x9k"), true},
		{"CronJob", "backup", holder(HolderPodName, "db-0"), false},
		{"Cluster", "postgres", holder(HolderPodName, "any"), true},
	} {
		addr := netip.MustParseAddr("10.6.0.1")
		for rank, want := range map[Rank]bool{RankWanted: test.want, RankUsed: true} {
			b, _ := NewBlock(BlockOf(addr)) // Its prefix is that of a block.
			b.Namings = []Naming{{Addr: addr, Workload: Workload{Kind: test.kind, Namespace: "shop", Name: test.name}}}
			if got := b.Grant(PinRequest{Addr: addr, Holder: test.holder, Rank: rank}); got != want {
				t.Errorf("%s %s names the address, and the request of %s with rank %d is granted: %t", test.kind, test.name, test.holder, rank, got)
			}
		}
	}
}
