package keep

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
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
		Facts
		want Verdict
	}{
		{"a running pod keeps its address", Facts{Pod: &Pod{}, OwnerWants: true, Endpoint: endpoint("eth0", addr)}, Wanted},
		{"a pod that is being placed keeps its address", Facts{Pod: &Pod{}, OwnerWants: true}, Wanted},
		{"a pod between two lives keeps its address", Facts{OwnerWants: true, Endpoint: endpoint("eth0", addr)}, Wanted},
		{"a pod above the replica count keeps its address until it is gone", Facts{Pod: &Pod{}, Endpoint: endpoint("eth0", addr)}, UntilPodEnds},
		{"the pod that is there uses another address", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: of("new", endpoint("eth0", other))}, Released},
		{"an earlier pod used another address", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: endpoint("eth0", other)}, UntilPodEnds},
		{"the pod's other interface is placed already", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: of("new", endpoint("net1", other))}, UntilPodEnds},
		{"the pod's other family is placed already", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: of("new", endpoint("eth0", netip.MustParseAddr("fd00::1")))}, UntilPodEnds},
		{"the pod has left it on another node", Facts{Pod: &Pod{UID: "new", Node: "b"}, OwnerWants: true, Endpoint: of("new", endpoint("net1", other))}, Released},
		{"the pod is to take it over from another node", Facts{Pod: &Pod{UID: "new", Node: "b"}, OwnerWants: true, Endpoint: of("new", endpoint("eth0", addr))}, Wanted},
		{"an earlier pod has left it on another node", Facts{Pod: &Pod{UID: "new", Node: "b"}, OwnerWants: true, Endpoint: endpoint("net1", other)}, Released},
		{"the node that leases it is to write the endpoint anew", Facts{Pod: &Pod{UID: "new", Node: "b"}, OwnerWants: true}, Wanted},
		{"the pod is bound to no node yet", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: endpoint("net1", other)}, UntilPodEnds},
		{"the pod is being placed on the node that leases it", Facts{Pod: &Pod{UID: "new", Node: "a"}, OwnerWants: true, Endpoint: of("new", endpoint("net1", other))}, UntilPodEnds},
		{"the pod asks for no address there", Facts{Pod: &Pod{UID: "new", Node: "a", Interfaces: []string{"net1"}}, OwnerWants: true, Endpoint: of("new", endpoint("net1", other))}, Released},
		{"an earlier pod asked for none", Facts{Pod: &Pod{UID: "new", Node: "a", Interfaces: []string{"net1"}}, OwnerWants: true, Endpoint: endpoint("net1", other)}, UntilPodEnds},
		{"the pod is about to ask for one", Facts{Pod: &Pod{UID: "new", Node: "a", Interfaces: []string{"eth0", "net1"}}, OwnerWants: true, Endpoint: of("new", endpoint("net1", other))}, UntilPodEnds},
		{"no StatefulSet wants it", Facts{Endpoint: endpoint("eth0", addr)}, Released},
		{"no pod would follow a pin without pointer", Facts{OwnerWants: true}, Released},
		{"the pointer names another address", Facts{OwnerWants: true, Endpoint: endpoint("eth0", other)}, Released},
		{"the pointer names another interface", Facts{OwnerWants: true, Endpoint: endpoint("net1", addr)}, Wanted},
	} {
		if got := Decide(pin, "a", test.Facts); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}

func TestAddressIsRetainedAsItsStatefulSetAsks(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	endpoint := func(after string) *lease.Endpoint {
		return &lease.Endpoint{RetainedAfter: after, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: pin.Addr}}}
	}
	scaled := identity.StatefulSetRetention{UID: "a", WhenScaled: true}
	for _, test := range []struct {
		name string
		Facts
		want Verdict
	}{
		{"the StatefulSet was scaled down", Facts{Set: &StatefulSet{Retention: scaled}, Endpoint: endpoint("")}, Retained},
		{"the StatefulSet was deleted", Facts{Set: &StatefulSet{}, Endpoint: endpoint("a")}, Retained},
		{"it says nothing of a deletion", Facts{Set: &StatefulSet{}, Endpoint: endpoint("")}, Released},
		{"its policy was removed", Facts{Set: &StatefulSet{Retention: identity.StatefulSetRetention{UID: "a"}}, Endpoint: endpoint("a")}, Released},
		{"the endpoint was deleted by hand", Facts{Set: &StatefulSet{Retention: scaled}}, Released},
		{"the endpoint names another address", Facts{Set: &StatefulSet{Retention: scaled}, Endpoint: &lease.Endpoint{}}, Released},
		{"StatefulSets own no addresses", Facts{Endpoint: endpoint("a")}, Released},
		{"the last pod has not ended", Facts{Pod: &Pod{}, Set: &StatefulSet{Retention: scaled}}, UntilPodEnds},
	} {
		for _, lessee := range []string{"worker-1", ""} { // also after the node is gone
			if got := Decide(pin, lessee, test.Facts); got != test.want {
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
		Facts
		want Verdict
	}{
		{"the node that placed it is gone", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true}, Released},
		{"the pod's endpoint names it", Facts{Pod: &Pod{UID: "new"}, OwnerWants: true, Endpoint: endpoint}, Wanted},
		{"the pod is still there and not wanted", Facts{Pod: &Pod{UID: "new"}}, UntilPodEnds},
	} {
		if got := Decide(pin, "", test.Facts); got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.name, got, test.want)
		}
	}
}

func TestPodThatDeclinesAnAddressReleasesItOnlyIfItDoesNotHaveIt(t *testing.T) {
	pin := lease.Pin{Addr: netip.MustParseAddr("10.6.168.101"), Identity: lease.Identity{Namespace: "default", Pod: "web-0", Interface: "eth0"}}
	for claim, c := range map[string]struct {
		endpointOf string
		hasNone    bool
		want       Verdict
	}{
		"it waits for its first sandbox":      {"old", true, Released},
		"it was annotated after it had begun": {"old", false, Wanted},
		"its agent has recorded the address":  {"new", true, Wanted},
	} {
		f := Facts{
			OwnerWants: true, Pod: &Pod{UID: "new", Declines: true, HasNoKeptAddress: c.hasNone},
			Endpoint: &lease.Endpoint{PodUID: c.endpointOf, Addresses: []lease.EndpointAddress{{Addr: pin.Addr}}},
		}
		if got := Decide(pin, "a", f); got != c.want {
			t.Errorf("%s: verdict %d, want %d", claim, got, c.want)
		}
	}
}

func TestRestoredCopyOfAnEndpointAwaitsItsOwnerAnew(t *testing.T) {
	e := &metav1.ObjectMeta{UID: "first"}
	e.Annotations = map[string]string{RequestStageAnnotation: PodWanted.Note(e)}
	before := NotedStage(e)
	if e.UID = "second"; before != PodWanted || NotedStage(e) != OwnerAwaited {
		t.Errorf("the stage is %d, and that of the copy %d", before, NotedStage(e))
	}
}
