package node

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The identity has 10.1.0.1 of the pool "old", and net1 of its next pod asks.
func TestAddressMatchesByItsNetwork(t *testing.T) {
	addr := netip.MustParseAddr("10.1.0.1")
	poolOf := func(name, subnet, ips string) *v2beta1.SpiderIPPool {
		return &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v2beta1.IPPoolSpec{Subnet: subnet, IPs: v2beta1.Ranges{ips}}}
	}
	old, renamedPool := poolOf("old", "10.1.0.0/24", "10.1.0.1"), poolOf("new", "10.1.0.0/24", "10.1.0.1")
	near, far := poolOf("near", "10.1.0.0/24", "10.1.0.2"), poolOf("far", "10.2.0.0/24", "10.2.0.1")
	lan, wan, renamed, relinked, unknown := podNetwork{"lan", "eth1.1"}, podNetwork{"wan", "eth1.2"}, podNetwork{"renamed", "eth1.1"}, podNetwork{"lan", "eth1.2"}, podNetwork{}
	for _, test := range []struct {
		claim string
		// on and was are the interface and the network that had the address.
		on  string
		was podNetwork
		// in and pool are net1's current network and pool, and net2 is the network of that interface, if the pod has it.
		in   podNetwork
		pool *v2beta1.SpiderIPPool
		net2 string
		// switches, outOfPart and named configure the matcher. named is for a pool that does not exist.
		switches, outOfPart, named bool
		want                       lease.Match
		strays                     bool
	}{
		{claim: "nothing has changed", on: "net1", was: lan, in: lan, pool: old, want: lease.SamePlace},
		{claim: "another pool changes nothing in one network", on: "net1", was: lan, in: lan, pool: far, want: lease.SamePlace},
		{claim: "another network", on: "net1", was: lan, in: wan, pool: far, strays: true},
		{claim: "another network with the same subnet on another link", on: "net1", was: lan, in: wan, pool: near, strays: true},
		{claim: "another network with the same pool", on: "net1", was: lan, in: wan, pool: old, want: lease.SameInterface},
		{claim: "another network on the same link", on: "net1", was: lan, in: renamed, pool: far, want: lease.SameInterface},
		{claim: "another network with the same subnet and no link", on: "net1", was: podNetwork{name: "lan"}, in: podNetwork{name: "wan"}, pool: near, want: lease.SameInterface},
		{claim: "another network with another subnet and no link", on: "net1", was: podNetwork{name: "lan"}, in: podNetwork{name: "wan"}, pool: far, strays: true},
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
		{claim: "no record, and another pool", on: "net1", was: unknown, in: wan, pool: far, want: lease.SameInterface},
		{claim: "no record, and the pool of an interface that is gone", on: "net2", was: unknown, in: lan, pool: old, want: lease.SameNetwork},
		{claim: "no record, and the pool of an interface that stays", on: "net2", was: unknown, in: lan, pool: old, net2: "wan"},

		{claim: "switch leaves a pool that is not named", on: "net1", was: lan, in: lan, pool: near, switches: true},
		{claim: "switch stays in a named pool that is gone", on: "net1", was: lan, in: lan, pool: near, switches: true, named: true, want: lease.SamePlace},
		{claim: "switch stays in a renamed pool", on: "net1", was: lan, in: lan, pool: renamedPool, switches: true, want: lease.SamePlace},
		{claim: "the part of another node", on: "net1", was: lan, in: lan, pool: old, outOfPart: true, strays: true},
	} {
		detail, err := cluster.AddressConfig{Pool: "old", Prefix: netip.PrefixFrom(addr, 24), Network: test.was.name, Link: test.was.link}.Encode()
		if err != nil {
			t.Fatal(err)
		}
		m := &keptAddressMatcher{
			ifname: "net1", network: test.in, networkByInterface: map[string]string{"eth0": "", "net1": test.in.name}, pools: []*v2beta1.SpiderIPPool{test.pool},
			isPoolRequested: func(string) bool { return test.named }, switchesPools: test.switches,
			isInOtherNodesPart: func(netip.Addr, string) bool { return test.outOfPart }, lostWithNetwork: lossReasonByAddress{},
		}
		if test.net2 != "" {
			m.networkByInterface["net2"] = test.net2
		}
		got := m.rateAddressForInterface(lease.Kept{Addr: addr, Interface: test.on, Detail: detail})
		if _, strays := m.lostWithNetwork[addr]; got != test.want || strays != test.strays {
			t.Errorf("%s: match %d, with an event: %t, want %d and %t", test.claim, got, strays, test.want, test.strays)
		}
	}
}
