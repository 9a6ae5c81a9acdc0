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
	endpoint := func(ifname string, addr netip.Addr) *lease.Endpoint {
		return &lease.Endpoint{PodUID: "old", Addresses: []lease.EndpointAddress{{Interface: ifname, Addr: addr}}}
	}
	of := func(uid string, e *lease.Endpoint) *lease.Endpoint {
		e.PodUID = uid
		return e
	}
	for _, test := range []struct {
		name string
		ownerState
		want verdict
	}{
		{"a running pod keeps its address", ownerState{podExists: true, wanted: true, endpoint: endpoint("eth0", addr)}, keep},
		{"a pod that is being placed keeps its address", ownerState{podExists: true, wanted: true}, keep},
		{"a pod between two lives keeps its address", ownerState{wanted: true, endpoint: endpoint("eth0", addr)}, keep},
		{"a pod above the replica count keeps its address until it is gone", ownerState{podExists: true, endpoint: endpoint("eth0", addr)}, wait},
		{"the pod that is there uses another address", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("eth0", other))}, release},
		{"an earlier pod used another address", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: endpoint("eth0", other)}, keep},
		{"the pod's other interface is placed already", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("net1", other))}, keep},
		{"the pod's other family is placed already", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("eth0", netip.MustParseAddr("fd00::1")))}, keep},
		{"the pod has left it on another node", ownerState{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", endpoint("net1", other))}, release},
		{"the pod is to take it over from another node", ownerState{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", endpoint("eth0", addr))}, keep},
		{"an earlier pod has left it on another node", ownerState{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: endpoint("net1", other)}, release},
		{"the node that leases it is to write the endpoint anew", ownerState{podExists: true, podUID: "new", node: "b", wanted: true}, keep},
		{"the pod is bound to no node yet", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: endpoint("net1", other)}, keep},
		{"the pod is being placed on the node that leases it", ownerState{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other))}, keep},
		{"the pod asks for no address there", ownerState{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other)), interfaces: []string{"net1"}}, release},
		{"an earlier pod asked for none", ownerState{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: endpoint("net1", other), interfaces: []string{"net1"}}, keep},
		{"the pod is about to ask for one", ownerState{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other)), interfaces: []string{"eth0", "net1"}}, keep},
		{"no StatefulSet wants it", ownerState{endpoint: endpoint("eth0", addr)}, release},
		{"no pod would follow a pin without pointer", ownerState{wanted: true}, release},
		{"the pointer names another address", ownerState{wanted: true, endpoint: endpoint("eth0", other)}, release},
		{"the pointer names another interface", ownerState{wanted: true, endpoint: endpoint("net1", addr)}, keep},
	} {
		if got := judgePin(pin, "a", test.ownerState); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}

func TestAddressIsRetainedAsItsStatefulSetAsks(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	endpoint := func(after string) *lease.Endpoint {
		return &lease.Endpoint{RetainedAfter: after, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	}
	scaled := identity.Retention{UID: "a", RetentionPolicy: identity.RetentionPolicy{WhenScaled: true}}
	for _, test := range []struct {
		name string
		ownerState
		want verdict
	}{
		{"the StatefulSet was scaled down", ownerState{hasOrdinalName: true, retention: scaled, endpoint: endpoint("")}, keep},
		{"the StatefulSet was deleted", ownerState{hasOrdinalName: true, endpoint: endpoint("a")}, keep},
		{"it says nothing of a deletion", ownerState{hasOrdinalName: true, endpoint: endpoint("")}, release},
		{"its policy was removed", ownerState{hasOrdinalName: true, retention: identity.Retention{UID: "a"}, endpoint: endpoint("a")}, release},
		{"the endpoint was deleted by hand", ownerState{hasOrdinalName: true, retention: scaled}, release},
		{"the endpoint names another address", ownerState{hasOrdinalName: true, retention: scaled, endpoint: &lease.Endpoint{}}, release},
		{"StatefulSets own no addresses", ownerState{endpoint: endpoint("a")}, release},
		{"the last pod has not ended", ownerState{hasOrdinalName: true, podExists: true, retention: scaled}, wait},
	} {
		for _, lessee := range []string{"worker-1", ""} { // also after the node is gone
			if got := judgePin(pin, lessee, test.ownerState); got != test.want {
				t.Errorf("%s, lessee %q: verdict %d, want %d", test.name, lessee, got, test.want)
			}
		}
	}
}

func TestPinOfNobodysLeaseIsKeptForWhoPointsToItOnly(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	endpoint := &lease.Endpoint{Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	for _, test := range []struct {
		name string
		ownerState
		want verdict
	}{
		{"the node that placed it is gone", ownerState{podExists: true, podUID: "new", wanted: true}, release},
		{"the pod's endpoint names it", ownerState{podExists: true, podUID: "new", wanted: true, endpoint: endpoint}, keep},
		{"the pod is still there and not wanted", ownerState{podExists: true, podUID: "new"}, wait},
	} {
		if got := judgePin(pin, "", test.ownerState); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}
