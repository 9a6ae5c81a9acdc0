package selection_test

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The identity has 10.1.0.1 of the pool "old", and net1 of its next pod asks.
func TestAddressMatchesByItsNetwork(t *testing.T) {
	type network = selection.NetworkConfig
	addr := netip.MustParseAddr("10.1.0.1")
	poolOf := func(name, subnet, ips string) *v2beta1.SpiderIPPool {
		return &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{ips}}}
	}
	old, renamedPool := poolOf("old", "10.1.0.0/24", "10.1.0.1"), poolOf("new", "10.1.0.0/24", "10.1.0.1")
	near, far := poolOf("near", "10.1.0.0/24", "10.1.0.2"), poolOf("far", "10.2.0.0/24", "10.2.0.1")
	lan, wan, renamed, relinked, unknown := network{Name: "lan", Link: "eth1.1"}, network{Name: "wan", Link: "eth1.2"}, network{Name: "renamed", Link: "eth1.1"}, network{Name: "lan", Link: "eth1.2"}, network{}
	for _, test := range []struct {
		claim string
		// on and was are the interface and the network that had the address.
		on  string
		was network
		// in and pool are net1's current network and pool, and net2 is the network of that interface, if the pod has it.
		in   network
		pool *v2beta1.SpiderIPPool
		net2 string
		// named is set if the pod also names the pool "old", which may not exist.
		switches, named bool
		want            lease.Match
		strays          bool
	}{
		{claim: "nothing has changed", on: "net1", was: lan, in: lan, pool: old, want: lease.SamePlace},
		{claim: "another pool changes nothing in one network", on: "net1", was: lan, in: lan, pool: far, want: lease.SamePlace},
		{claim: "another network", on: "net1", was: lan, in: wan, pool: far, strays: true},
		{claim: "another network with the same subnet on another link", on: "net1", was: lan, in: wan, pool: near, strays: true},
		{claim: "another network with the same pool", on: "net1", was: lan, in: wan, pool: old, want: lease.SameInterface},
		{claim: "another network on the same link", on: "net1", was: lan, in: renamed, pool: far, want: lease.SameInterface},
		{claim: "another network with the same subnet and no link", on: "net1", was: network{Name: "lan"}, in: network{Name: "wan"}, pool: near, want: lease.SameInterface},
		{claim: "another network with another subnet and no link", on: "net1", was: network{Name: "lan"}, in: network{Name: "wan"}, pool: far, strays: true},
		{claim: "the network has another link", on: "net1", was: lan, in: relinked, pool: near, want: lease.SamePlace},
		{claim: "the network has another link and another subnet", on: "net1", was: lan, in: relinked, pool: far, strays: true},
		{claim: "the network has gone to another interface", on: "net1", was: lan, in: wan, pool: old, net2: "lan"},
		{claim: "the pod has the network twice", on: "net1", was: lan, in: lan, pool: old, net2: "lan", want: lease.SamePlace},

		{claim: "the network comes from an interface that is gone", on: "net2", was: lan, in: lan, pool: old, want: lease.SameNetwork},
		{claim: "two networks swap", on: "net2", was: lan, in: lan, pool: old, net2: "wan", want: lease.SameNetwork},
		{claim: "the other interface is still in the network", on: "net2", was: lan, in: lan, pool: old, net2: "lan"},
		{claim: "network and interface are renamed", on: "net2", was: lan, in: renamed, pool: far, want: lease.Usable},
		{claim: "network and interface are gone", on: "net2", was: lan, in: wan, pool: far},
		{claim: "a card's address stays with the card", on: "dra:cards/0", was: lan, in: lan, pool: old},

		{claim: "no record, and the same pool", on: "net1", was: unknown, in: lan, pool: old, want: lease.SamePlace},
		{claim: "no record, and another pool of its subnet", on: "net1", was: unknown, in: wan, pool: near, want: lease.SameInterface},
		{claim: "no record, and another subnet", on: "net1", was: unknown, in: wan, pool: far, strays: true},
		{claim: "no record, and the pool of an interface that is gone", on: "net2", was: unknown, in: lan, pool: old, want: lease.SameNetwork},
		{claim: "no record, and the pool of an interface that stays", on: "net2", was: unknown, in: lan, pool: old, net2: "wan"},

		{claim: "switch leaves a pool that is not named", on: "net1", was: lan, in: lan, pool: near, switches: true},
		{claim: "switch stays in a named pool that is gone", on: "net1", was: lan, in: lan, pool: near, switches: true, named: true, want: lease.SamePlace},
		{claim: "switch stays in a renamed pool", on: "net1", was: lan, in: lan, pool: renamedPool, switches: true, want: lease.SamePlace},
	} {
		networks := test.in.Name
		if test.net2 != "" {
			networks += "," + test.net2
		}
		in := inputOnRack(map[string]string{"k8s.v1.cni.cncf.io/networks": networks}, test.pool)
		if in.Config, in.SwitchesPools = test.in, test.switches; test.named {
			in.DefaultIPv4 = append(in.DefaultIPv4, "old")
		}
		got := selection.NewHeir(in, &selection.SelectedPools{}).Judge(selection.KeptAddress{Addr: addr, Standing: selection.Kept, Interface: test.on, Pool: "old", Network: test.was})
		if got.Match != test.want || (got.Loss != "") != test.strays {
			t.Errorf("%s: %+v, want match %d, with an event: %t", test.claim, got, test.want, test.strays)
		}
	}
}

func TestOnlyTheNodeMakesARequiredAddressBlockItsPod(t *testing.T) {
	for name, c := range map[string]struct {
		mode   string
		spec   v2beta1.IPPoolSpec
		blocks bool
	}{
		"required, on another node":    {"required", v2beta1.IPPoolSpec{NodeName: []string{"far"}}, true},
		"preferred, on another node":   {"preferred", v2beta1.IPPoolSpec{NodeName: []string{"far"}}, false},
		"required, in another network": {"required", v2beta1.IPPoolSpec{NodeName: []string{"far"}, MultusName: []string{"wan"}}, false},
	} {
		in := inputOnRack(map[string]string{selection.NodeAffinityAnnotation: c.mode}, &v2beta1.SpiderIPPool{Name: "old", Spec: c.spec})
		v := selection.NewHeir(in, &selection.SelectedPools{}).Judge(selection.KeptAddress{Addr: netip.MustParseAddr("10.1.0.1"), Standing: selection.Moved, Interface: "net1", Pool: "old"})
		if v.Match != lease.NoMatch || (v.Blocks != nil) != c.blocks {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
