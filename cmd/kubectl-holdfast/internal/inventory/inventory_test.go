package inventory

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestNothingKeepsASpareAddress(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.7")
	r := pinnedTo(t, addr, lease.Identity{Namespace: "shop", Pod: "db-0", Interface: "eth0"})
	block := r.Blocks[lease.BlockOf(addr)]
	block.Pins, block.Leases = nil, []lease.Lease{{Node: lease.Node{Name: "a", UID: "a"}, Addrs: 1 << 7}}
	r.Blocks[lease.BlockOf(addr)] = block
	if got := r.DescribeAddresses(addr)[0]; got.State != HeldByNode || got.Node == "" || got.KeptBy != "" {
		t.Errorf("the answer is %+v", got)
	}
}

// No StatefulSet wants the pod, and its operator does.
func TestAddressOfAnOperatorsPodIsWanted(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.7")
	r := pinnedTo(t, addr, lease.Identity{Namespace: "shop", Pod: "pg-2", Interface: "eth0"})
	r.setEndpoint(lease.Endpoint{
		Namespace: "shop", Pod: "pg-2", Sticky: true, EndsWith: lease.Reference{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Name: "pg", UID: "u"},
		Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: addr}},
	})
	got := r.DescribeAddresses(addr)[0]
	if got.State != KeptForOwnersNextPod || !got.Wanted || !strings.HasPrefix(got.KeptBy, "Cluster shop/pg (") || !strings.Contains(got.KeptBy, "kubectl delete spiderendpoint pg-2 -n shop") {
		t.Errorf("the answer is %+v", got)
	}
}
