package endpoints

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// hadBy returns an address of the nth pod of a name. The pod is unknown for 0.
func hadBy(n int, ifname, network, addr string) lease.EndpointAddress {
	use := cluster.AddressUse{Network: network}
	if n > 0 {
		use.PodOrder = cluster.PodOrder(fmt.Sprintf("2026-03-01T12:00:%02dZ/1", n))
	}
	return lease.EndpointAddress{Interface: ifname, Addr: netip.MustParseAddr(addr), Detail: cluster.WithUse([]byte("{}"), use)}
}

func replayed(addresses ...lease.EndpointAddress) string {
	var e lease.Endpoint
	for _, a := range addresses {
		e.Addresses = withAddressUnlessReplaced(e.Addresses, a)
	}
	return strings.Join(addressesOf(&e), ", ")
}

func TestOrderOfTwoReplaysDoesNotMatter(t *testing.T) {
	earlier := hadBy(1, "net1", "lan", "10.0.0.1")
	for name, test := range map[string]struct {
		later lease.EndpointAddress
		want  string
	}{
		"another address":                     {hadBy(2, "net1", "lan", "10.0.0.2"), "net1 10.0.0.2"},
		"the address on another interface":    {hadBy(2, "net2", "lan", "10.0.0.1"), "net2 10.0.0.1"},
		"an address of another interface":     {hadBy(2, "net2", "lan", "10.0.0.2"), "net1 10.0.0.1, net2 10.0.0.2"},
		"the other family":                    {hadBy(2, "net1", "lan", "fd00::2"), "net1 10.0.0.1, net1 fd00::2"},
		"the other family in another network": {hadBy(2, "net1", "storage", "fd00::2"), "net1 fd00::2, was:net1 10.0.0.1"},
	} {
		for _, turns := range [][]lease.EndpointAddress{{earlier, test.later}, {test.later, earlier}} {
			if got := replayed(turns...); got != test.want {
				t.Errorf("a later pod has %s: got %s, want %s", name, got, test.want)
			}
			if got := replayed(slices.Repeat(turns, 2)...); got != test.want {
				t.Errorf("a later pod has %s, and the replays are repeated: got %s, want %s", name, got, test.want)
			}
		}
	}
}

// An earlier release records no pod, and its address may well be the later one.
func TestLastReplayWinsIfAPodIsUnknown(t *testing.T) {
	known, unknown := hadBy(1, "net1", "lan", "10.0.0.1"), hadBy(0, "net1", "lan", "10.0.0.2")
	if got := replayed(known, unknown); got != "net1 10.0.0.2" {
		t.Errorf("the unknown pod is replayed last: got %s", got)
	}
	if got := replayed(unknown, known); got != "net1 10.0.0.1" {
		t.Errorf("the unknown pod is replayed first: got %s", got)
	}
}
