package holder

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestBlockConfirmsOnlyAnAddressThatThePodStillHas(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.1")
	of := func(kind lease.HolderKind, namespace string) lease.Holder {
		return lease.Holder{Kind: kind, Namespace: namespace, Name: "x-0", Interface: "net1"}.Identity().Holder()
	}
	pod, name, machine := of(lease.HolderPod, "a"), of(lease.HolderPodName, "a"), of(lease.HolderMachine, "a")
	for claim, c := range map[string]struct {
		recorded, pinned lease.Holder
		lessee           string
		want             bool
	}{
		"its node leases it":            {recorded: pod, lessee: "one", want: true},
		"another pod waits for it":      {pod, of(lease.HolderPod, "b"), "one", true},
		"it is from another IPAM":       {pod, pod, "", true},
		"its pod was just adopted":      {pod, name, "one", true},
		"its machine migrates":          {machine, machine, "two", true},
		"it is free":                    {recorded: pod},
		"another node leases it":        {recorded: pod, lessee: "two"},
		"its pod waits for it":          {pod, pod, "two", false},
		"its pin is gone":               {recorded: name, lessee: "one"},
		"a machine of its name has it":  {name, machine, "one", false},
		"another namespace has it":      {pod, of(lease.HolderPodName, "b"), "one", false},
		"a node's own interface has it": {pod, of(lease.HolderNode, ""), "one", false},
	} {
		b, err := lease.NewBlock(lease.BlockOf(addr))
		if err != nil {
			t.Fatal(err)
		}
		if c.lessee != "" {
			b.Claim(lease.Node{Name: c.lessee, UID: c.lessee}, 1<<lease.Offset(addr))
		}
		if c.pinned.Kind != lease.HolderNone {
			b.Hold(addr, c.pinned.Identity())
		}
		if e := (Evidence{Addr: addr, Holder: c.recorded, Node: "one"}); e.IsConfirmedBy(&b) != c.want {
			t.Errorf("%s: want %t", claim, c.want)
		}
	}
}
