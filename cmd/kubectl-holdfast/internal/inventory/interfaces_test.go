package inventory

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// pinnedTo returns the records of a cluster with one pin.
func pinnedTo(t *testing.T, addr netip.Addr, id lease.Identity) Records {
	t.Helper()
	b, err := lease.NewBlock(lease.BlockOf(addr))
	if err != nil || !b.Hold(addr, id) {
		t.Fatalf("%s is not pinned to %s: %v", addr, id, err)
	}
	return Records{Blocks: map[netip.Prefix]lease.Block{b.Prefix(): b}, Pods: map[string]*view.Pod{}, StatefulSets: map[string]keep.StatefulSet{}}
}

func (r *Records) setEndpoint(e lease.Endpoint) {
	r.Endpoints = map[string]view.Endpoint{e.Namespace + "/" + e.Pod: {Endpoint: holder.EndpointFromRecord(e)}}
}

// The command release goes by Wanted and Retained.
func TestOwnerOfAnAddressDoesNotDependOnItsInterface(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.7")
	for _, ifname := range []string{"net1", "net2", "was:net1"} {
		r := pinnedTo(t, addr, lease.Identity{Namespace: "shop", Pod: "web-0", Interface: "net1"})
		r.setEndpoint(lease.Endpoint{Namespace: "shop", Pod: "web-0", PodUID: "u", Sticky: true, RetainedAfter: "set", Addresses: []lease.EndpointAddress{{Interface: ifname, Addr: addr}}})
		if got := r.DescribeAddresses(addr)[0]; got.State != KeptForOwnersNextPod || got.Wanted || !got.Retained || got.Namespace != "shop" || got.Pod != "web-0" {
			t.Errorf("%s, retained: the answer is %+v", ifname, got)
		}
		r.StatefulSets = nil // they could not be read
		if got := r.DescribeAddresses(addr)[0]; got.State != KeptForOwnersNextPod || !got.Wanted || got.Retained {
			t.Errorf("%s, perhaps wanted: the answer is %+v", ifname, got)
		}
	}
}

func TestAddressOfSeveralPodsIsThatOfThePodInItsPin(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.7")
	r := pinnedTo(t, addr, lease.Identity{Namespace: "shop", Pod: "old", Interface: "pods:several", Kind: lease.KindPod})
	r.Pods["shop/old"] = &view.Pod{Pod: &corev1.Pod{}}
	if got := r.DescribeAddresses(addr)[0]; got.State != AssignedToPod || got.Pod != "old" || got.Retained || got.KeptBy != "pod shop/old, until it ends" {
		t.Errorf("the answer is %+v", got)
	}
}

func TestAddressFromAnotherIPAMIsOnTheNodeOfItsPod(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.7")
	for kind, pod := range map[string]string{"": "db-0", lease.KindPod: "db-0", identity.KindMachine: "launcher"} {
		r := pinnedTo(t, addr, lease.Identity{Namespace: "shop", Pod: "db-0", Interface: "eth0", Kind: kind})
		r.setEndpoint(lease.Endpoint{Namespace: "shop", Pod: "db-0", PodUID: "u", Sticky: kind != lease.KindPod, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: addr}}})
		if got := r.DescribeAddresses(addr)[0]; got.Node != "" {
			t.Errorf("%q without a pod: the answer is %+v", kind, got)
		}
		r.Pods["shop/"+pod] = &view.Pod{Pod: &corev1.Pod{Name: pod, UID: "u", Spec: corev1.PodSpec{NodeName: "worker"}}}
		if got := r.DescribeAddresses(addr)[0]; got.State != AssignedToPod || got.Node != "worker" {
			t.Errorf("%q: the answer is %+v", kind, got)
		}
	}
}
