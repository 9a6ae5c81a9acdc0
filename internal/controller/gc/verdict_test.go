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
		pinOwnerStatus
		want pinDecision
	}{
		{"a running pod keeps its address", pinOwnerStatus{podExists: true, wanted: true, endpoint: endpoint("eth0", addr)}, keepPin},
		{"a pod that is being placed keeps its address", pinOwnerStatus{podExists: true, wanted: true}, keepPin},
		{"a pod between two lives keeps its address", pinOwnerStatus{wanted: true, endpoint: endpoint("eth0", addr)}, keepPin},
		{"a pod above the replica count keeps its address until it is gone", pinOwnerStatus{podExists: true, endpoint: endpoint("eth0", addr)}, removePinAfterPodEnds},
		{"the pod that is there uses another address", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("eth0", other))}, removePinNow},
		{"an earlier pod used another address", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: endpoint("eth0", other)}, keepPin},
		{"the pod's other interface is placed already", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("net1", other))}, keepPin},
		{"the pod's other family is placed already", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: of("new", endpoint("eth0", netip.MustParseAddr("fd00::1")))}, keepPin},
		{"the pod has left it on another node", pinOwnerStatus{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", endpoint("net1", other))}, removePinNow},
		{"the pod is to take it over from another node", pinOwnerStatus{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: of("new", endpoint("eth0", addr))}, keepPin},
		{"an earlier pod has left it on another node", pinOwnerStatus{podExists: true, podUID: "new", node: "b", wanted: true, endpoint: endpoint("net1", other)}, removePinNow},
		{"the node that leases it is to write the endpoint anew", pinOwnerStatus{podExists: true, podUID: "new", node: "b", wanted: true}, keepPin},
		{"the pod is bound to no node yet", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: endpoint("net1", other)}, keepPin},
		{"the pod is being placed on the node that leases it", pinOwnerStatus{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other))}, keepPin},
		{"the pod asks for no address there", pinOwnerStatus{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other)), interfaces: []string{"net1"}}, removePinNow},
		{"an earlier pod asked for none", pinOwnerStatus{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: endpoint("net1", other), interfaces: []string{"net1"}}, keepPin},
		{"the pod is about to ask for one", pinOwnerStatus{podExists: true, podUID: "new", node: "a", wanted: true, endpoint: of("new", endpoint("net1", other)), interfaces: []string{"eth0", "net1"}}, keepPin},
		{"no StatefulSet wants it", pinOwnerStatus{endpoint: endpoint("eth0", addr)}, removePinNow},
		{"no pod would follow a pin without pointer", pinOwnerStatus{wanted: true}, removePinNow},
		{"the pointer names another address", pinOwnerStatus{wanted: true, endpoint: endpoint("eth0", other)}, removePinNow},
		{"the pointer names another interface", pinOwnerStatus{wanted: true, endpoint: endpoint("net1", addr)}, keepPin},
	} {
		if got := decidePinRemoval(pin, "a", test.pinOwnerStatus); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}

func TestAddressIsRetainedAsItsStatefulSetAsks(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	endpoint := func(after string) *lease.Endpoint {
		return &lease.Endpoint{RetainedAfter: after, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	}
	scaled := identity.StatefulSetRetention{UID: "a", RetentionPolicy: identity.RetentionPolicy{WhenScaled: true}}
	for _, test := range []struct {
		name string
		pinOwnerStatus
		want pinDecision
	}{
		{"the StatefulSet was scaled down", pinOwnerStatus{hasOrdinalName: true, retention: scaled, endpoint: endpoint("")}, keepPin},
		{"the StatefulSet was deleted", pinOwnerStatus{hasOrdinalName: true, endpoint: endpoint("a")}, keepPin},
		{"it says nothing of a deletion", pinOwnerStatus{hasOrdinalName: true, endpoint: endpoint("")}, removePinNow},
		{"its policy was removed", pinOwnerStatus{hasOrdinalName: true, retention: identity.StatefulSetRetention{UID: "a"}, endpoint: endpoint("a")}, removePinNow},
		{"the endpoint was deleted by hand", pinOwnerStatus{hasOrdinalName: true, retention: scaled}, removePinNow},
		{"the endpoint names another address", pinOwnerStatus{hasOrdinalName: true, retention: scaled, endpoint: &lease.Endpoint{}}, removePinNow},
		{"StatefulSets own no addresses", pinOwnerStatus{endpoint: endpoint("a")}, removePinNow},
		{"the last pod has not ended", pinOwnerStatus{hasOrdinalName: true, podExists: true, retention: scaled}, removePinAfterPodEnds},
	} {
		for _, lessee := range []string{"worker-1", ""} { // also after the node is gone
			if got := decidePinRemoval(pin, lessee, test.pinOwnerStatus); got != test.want {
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
		pinOwnerStatus
		want pinDecision
	}{
		{"the node that placed it is gone", pinOwnerStatus{podExists: true, podUID: "new", wanted: true}, removePinNow},
		{"the pod's endpoint names it", pinOwnerStatus{podExists: true, podUID: "new", wanted: true, endpoint: endpoint}, keepPin},
		{"the pod is still there and not wanted", pinOwnerStatus{podExists: true, podUID: "new"}, removePinAfterPodEnds},
	} {
		if got := decidePinRemoval(pin, "", test.pinOwnerStatus); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}
