package gc

import (
	"net/netip"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestJudgement(t *testing.T) {
	addr, other := netip.MustParseAddr("10.6.168.101"), netip.MustParseAddr("10.6.168.102")
	pin := lease.Pin{Addr: addr, Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	pointer := func(ifname string, addr netip.Addr) *lease.Endpoint {
		return &lease.Endpoint{PodUID: "old", Addresses: []lease.EndpointAddress{{Interface: ifname, Addr: addr}}}
	}
	of := func(uid string, e *lease.Endpoint) *lease.Endpoint {
		e.PodUID = uid
		return e
	}
	for _, test := range []struct {
		claim string
		ownerState
		want verdict
	}{
		{"a running pod keeps its address", ownerState{exists: true, wanted: true, endpoint: pointer("eth0", addr)}, keep},
		{"a pod that is being placed keeps its address", ownerState{exists: true, wanted: true}, keep},
		{"a pod between two lives keeps its address", ownerState{wanted: true, endpoint: pointer("eth0", addr)}, keep},
		{"a pod above the replica count keeps its address until it is gone", ownerState{exists: true, endpoint: pointer("eth0", addr)}, wait},
		{"the pod that is there uses another address", ownerState{exists: true, podUID: "new", wanted: true, endpoint: of("new", pointer("eth0", other))}, release},
		{"an earlier pod used another address", ownerState{exists: true, podUID: "new", wanted: true, endpoint: pointer("eth0", other)}, keep},
		{"the pod's other interface is placed already", ownerState{exists: true, podUID: "new", wanted: true, endpoint: of("new", pointer("net1", other))}, keep},
		{"the pod's other family is placed already", ownerState{exists: true, podUID: "new", wanted: true, endpoint: of("new", pointer("eth0", netip.MustParseAddr("fd00::1")))}, keep},
		{"the pod has left it on another node", ownerState{exists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", pointer("net1", other))}, release},
		{"the pod is to take it over from another node", ownerState{exists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", pointer("eth0", addr))}, keep},
		{"an earlier pod has left it on another node", ownerState{exists: true, podUID: "new", node: "b", wanted: true, endpoint: pointer("net1", other)}, release},
		{"the node that leases it is to write the endpoint anew", ownerState{exists: true, podUID: "new", node: "b", wanted: true}, keep},
		{"the pod is bound to no node yet", ownerState{exists: true, podUID: "new", wanted: true, endpoint: pointer("net1", other)}, keep},
		{"the pod is being placed on the node that leases it", ownerState{exists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", pointer("net1", other))}, keep},
		{"the pod asks for no address there", ownerState{exists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", pointer("net1", other)), interfaces: []string{"net1"}}, release},
		{"an earlier pod asked for none", ownerState{exists: true, podUID: "new", node: "a", wanted: true, endpoint: pointer("net1", other), interfaces: []string{"net1"}}, keep},
		{"the pod is about to ask for one", ownerState{exists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", pointer("net1", other)), interfaces: []string{"eth0", "net1"}}, keep},
		{"no StatefulSet wants it", ownerState{endpoint: pointer("eth0", addr)}, release},
		{"no pod would follow a pin without pointer", ownerState{wanted: true}, release},
		{"the pointer names another address", ownerState{wanted: true, endpoint: pointer("eth0", other)}, release},
		{"the pointer names another interface", ownerState{wanted: true, endpoint: pointer("net1", addr)}, keep},
	} {
		if got := judge(pin, "a", test.ownerState); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.claim, got, test.want)
		}
	}
}

func TestAddressIsRetainedAsItsStatefulSetAsks(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	pointer := func(after string) *lease.Endpoint {
		return &lease.Endpoint{RetainedAfter: after, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	}
	scaled := identity.Retention{UID: "a", RetentionPolicy: identity.RetentionPolicy{WhenScaled: true}}
	for _, test := range []struct {
		claim string
		ownerState
		want verdict
	}{
		{"the StatefulSet was scaled down", ownerState{named: true, others: scaled, endpoint: pointer("")}, keep},
		{"the StatefulSet was deleted", ownerState{named: true, endpoint: pointer("a")}, keep},
		{"it says nothing of a deletion", ownerState{named: true, endpoint: pointer("")}, release},
		{"its policy was removed", ownerState{named: true, others: identity.Retention{UID: "a"}, endpoint: pointer("a")}, release},
		{"the endpoint was deleted by hand", ownerState{named: true, others: scaled}, release},
		{"the endpoint names another address", ownerState{named: true, others: scaled, endpoint: &lease.Endpoint{}}, release},
		{"StatefulSets own no addresses", ownerState{endpoint: pointer("a")}, release},
		{"the last pod has not ended", ownerState{named: true, exists: true, others: scaled}, wait},
	} {
		for _, lessee := range []string{"worker-1", ""} { // also after the node is gone
			if got := judge(pin, lessee, test.ownerState); got != test.want {
				t.Errorf("%s, lessee %q: verdict %d, want %d", test.claim, lessee, got, test.want)
			}
		}
	}
}

func TestPinOfNobodysLeaseIsKeptForWhoPointsToItOnly(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	pointer := &lease.Endpoint{Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	for _, test := range []struct {
		claim string
		ownerState
		want verdict
	}{
		{"the node that placed it is gone", ownerState{exists: true, podUID: "new", wanted: true}, release},
		{"the pod's endpoint names it", ownerState{exists: true, podUID: "new", wanted: true, endpoint: pointer}, keep},
		{"the pod is still there and not wanted", ownerState{exists: true, podUID: "new"}, wait},
	} {
		if got := judge(pin, "", test.ownerState); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.claim, got, test.want)
		}
	}
}
