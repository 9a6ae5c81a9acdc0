package ipblock

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"runtime"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestTakenIsLeasedOrPinnedOrAllOfAnInvalidBlock(t *testing.T) {
	stored := &v1alpha1.IPBlock{Name: "10.6.168.96-28", Spec: v1alpha1.IPBlockSpec{
		CIDR: "10.6.168.96/28",
		Leases: []v1alpha1.Lease{
			{NodeUID: "a", Addresses: []string{"10.6.168.101-10.6.168.103"}},
			{NodeUID: "b", Addresses: []string{"10.6.168.105"}},
		},
		Pins: []v1alpha1.Pin{
			{Address: "10.6.168.101", Pod: "default/web-0", Interface: "eth0"},
			{Address: "10.6.168.111", Pod: "default/web-1", Interface: "eth0"},
		},
	}}
	if got := DecodeForCache(stored).Taken().String(); got != "5-7,9,15" {
		t.Errorf("taken %s, want 5-7,9,15", got)
	}
	stored.Spec.Leases[1].Addresses = []string{"10.6.168.101"} // leased twice
	o := DecodeForCache(stored)
	if got := o.Taken().Len(); o.Err == nil || o.Empty() || got != lease.Size {
		t.Errorf("error %v, %d addresses taken, want all of an invalid block", o.Err, got)
	}
}

// The controller keeps all blocks of the cluster.
func TestObjectTakesNoMoreMemoryThanItsIPBlock(t *testing.T) {
	for name, busy := range map[string]int{"without pins": 0, "all pinned": lease.Size} {
		stored := exampleJSON(t, busy)
		raw := memoryOf(t, func() any { return decodeJSON(t, stored) })
		decoded := memoryOf(t, func() any { return DecodeForCache(decodeJSON(t, stored)) })
		if decoded > raw {
			t.Errorf("%s: %d bytes, and the IPBlock takes %d", name, decoded, raw)
		}
		t.Logf("%s: %d bytes, the IPBlock takes %d", name, decoded, raw)
	}
}

// exampleJSON returns an IPBlock as the API server sends it.
func exampleJSON(t *testing.T, pins int) []byte {
	t.Helper()
	b, err := lease.NewBlock(netip.MustParsePrefix("10.6.168.96/28"))
	if err != nil {
		t.Fatal(err)
	}
	node := lease.Node{Name: "worker-1", UID: "0f2a4be3-3c76-4d0f-9c27-0d5b8a0e7f11"}
	b.Claim(node, 1<<lease.Size-1)
	for o := range pins {
		if err := b.Pin(node.UID, b.Addr(o), lease.Identity{Namespace: "default", Pod: fmt.Sprint("web-", o), Interface: "eth0"}); err != nil {
			t.Fatal(err)
		}
	}
	stored := v1alpha1.IPBlock{Spec: Encode(&b),
		Name: b.Name(), UID: "3c760f2a-4be3-4d0f-9c27-0d5b8a0e7f11", ResourceVersion: "123456789",
		Labels: map[string]string{v1alpha1.LesseeLabelPrefix + node.UID: ""}}
	text, err := json.Marshal(stored)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func decodeJSON(t *testing.T, text []byte) *v1alpha1.IPBlock {
	b := new(v1alpha1.IPBlock)
	if err := json.Unmarshal(text, b); err != nil {
		t.Fatal(err)
	}
	return b
}

// memoryOf returns the memory that a value of make keeps, by the mean of many.
func memoryOf(t *testing.T, make func() any) int64 {
	t.Helper()
	const n = 500
	var before, after runtime.MemStats
	var kept [n]any
	runtime.GC()
	runtime.ReadMemStats(&before)
	for i := range kept {
		kept[i] = make()
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	runtime.KeepAlive(&kept)
	return (int64(after.HeapAlloc) - int64(before.HeapAlloc)) / n
}
