package audit

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// fromStatus returns the snapshot of good as an operator sees it: pod status replaces the kernel's addresses.
func fromStatus() *Snapshot {
	s := good()
	for i := range s.Nodes {
		for j := range s.Nodes[i].Namespaces {
			ns := &s.Nodes[i].Namespaces[j]
			addr := ns.Addresses[0].Prefix.Addr()
			ns.FromStatus, ns.Sandbox, ns.Path = true, "", ""
			ns.Addresses[0].Prefix = netip.PrefixFrom(addr, addr.BitLen())
		}
	}
	return s
}

func TestStatusOfPodsStandsForTheirKernels(t *testing.T) {
	if found := FindViolations(*fromStatus()); len(found) > 0 {
		t.Errorf("found %v in a cluster in order", found)
	}
	for _, c := range []breach{
		{"two pods that tell one address", "one address, one pod", func(s *Snapshot) {
			s.Nodes[1].Namespaces[0].Addresses = s.Nodes[0].Namespaces[0].Addresses
		}},
		{"a pod without assignment", "a pod's address is assigned to it", func(s *Snapshot) { s.Nodes[0].Journal = []lease.Entry{} }},
		{"an assignment without pod", "an assigned address is a pod's", func(s *Snapshot) { s.Nodes[0].Namespaces = []NetworkNamespace{} }},
		{"a pod without endpoint", "a pod has an endpoint that agrees", func(s *Snapshot) { s.Endpoints = s.Endpoints[1:] }},
	} {
		s := fromStatus()
		c.spoil(s)
		if found := FindViolations(*s); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == c.rule && v.Remedy != "" }) {
			t.Errorf("%s: rule %q is not reported, only %v", c.name, c.rule, found)
		}
	}
}

func TestAddressOfAnotherNetworkIsNoViolation(t *testing.T) {
	s := fromStatus()
	other := InterfaceAddress{Interface: "eth0", Prefix: netip.MustParsePrefix("192.168.0.7/32")}
	for i := range s.Nodes {
		s.Nodes[i].Namespaces = append(s.Nodes[i].Namespaces, NetworkNamespace{
			Namespace: "ns", Pod: "calico", PodUID: "pod-c", FromStatus: true, Addresses: []InterfaceAddress{other},
		})
	}
	s.Pods = append(s.Pods, Pod{Namespace: "ns", Name: "calico", UID: "pod-c", Node: "a", Running: true, Addrs: []netip.Addr{other.Prefix.Addr()}})
	if found := FindViolations(*s); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

// A virtual machine has two pods while it migrates, and its endpoint has its own name.
func TestVirtualMachineMigratesWithoutViolation(t *testing.T) {
	s := fromStatus()
	for i := range s.Pods[:2] {
		s.Pods[i].StatefulSet, s.Pods[i].Machine = "", "db"
	}
	addr := s.Nodes[0].Namespaces[0].Addresses
	s.Nodes[1].Namespaces[0].Addresses = addr
	s.Nodes[1].Journal = []lease.Entry{entry("db", "pod-f", "10.6.0.1", lease.Assigned)}
	s.Nodes[0].Journal[0].Moved = true
	s.Endpoints = []Endpoint{endpoint("db", "pod-f", "b", "VirtualMachineInstance", "10.6.0.1/16")}
	s.Blocks[0].Leases = []Lease{{Node: "b", NodeUID: "node-b", Addrs: addrs("10.6.0.1")}}
	s.Blocks[0].Pins = []Pin{{Addr: addr[0].Prefix.Addr(), Pod: "ns/db", Interface: "eth0", Kind: "VirtualMachineInstance"}}
	s.Pools[0].Allocated = map[netip.Addr]PodInPoolStatus{addr[0].Prefix.Addr(): {"ns/db", "pod-f"}}
	s.Pools[0].AllocatedCount = 1
	if found := FindViolations(*s); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestPoolMayChangeUnderItsPods(t *testing.T) {
	s := fromStatus()
	s.Pools[0].Subnet, s.Pools[0].Range, s.Pools[0].TotalCount = netip.MustParsePrefix("10.6.0.0/15"), ips("10.6.0.4-10.6.0.10"), 7
	if found := FindViolations(*s); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

// A list that the operator may not read is no evidence against the others.
func TestMissingListAccusesNoOther(t *testing.T) {
	for _, c := range []struct {
		missing ResourceKindSet
		drop    func(*Snapshot)
	}{
		{KindPods, func(s *Snapshot) {
			s.Pods, s.Nodes[0].Namespaces, s.Nodes[1].Namespaces = nil, []NetworkNamespace{}, []NetworkNamespace{}
		}},
		{KindStatefulSets, func(s *Snapshot) { s.StatefulSets = nil }},
		{KindEndpoints, func(s *Snapshot) { s.Endpoints = nil }},
		{KindPools, func(s *Snapshot) { s.Pools = nil }},
		{KindBlocks, func(s *Snapshot) { s.Blocks = nil }},
		{KindNodes, func(s *Snapshot) { s.Nodes = nil }},
	} {
		s := fromStatus()
		c.drop(s)
		s.Missing = c.missing
		for _, v := range FindViolations(*s) {
			if v.Rule != RuleAllRecordsReadable {
				t.Errorf("without list %b: %s", c.missing, v)
			}
		}
	}
}

func TestOnlyLastingViolationsAreConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		take := func(context.Context) Snapshot {
			s := fromStatus()
			if taken++; taken == 1 {
				s.Pools[0].AllocatedCount = 7 // follows soon
			}
			s.Blocks[0].Leases[0].Addrs = addrs("10.6.0.1", "10.6.0.4") // stays
			return *s
		}
		found := FindPersistentViolations(t.Context(), 3, time.Second, take)
		if taken != 3 || len(found) != 1 || found[0].Rule != "one address, one lessee" {
			t.Errorf("after %d snapshots found %v", taken, found)
		}
	})
}

func TestRecordThatFallsSilentConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		found := FindPersistentViolations(t.Context(), 2, time.Second, func(context.Context) Snapshot {
			s := fromStatus()
			if taken++; taken == 1 {
				s.Pools[0].AllocatedCount = 7
			} else {
				s.Nodes[0].Journal = nil
			}
			return *s
		})
		if len(found) != 1 || found[0].Rule != RuleAllRecordsReadable {
			t.Errorf("found %v, want that a journal is missing", found)
		}
	})
}

func TestRecordThatWasSilentInBetweenIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		found := FindPersistentViolations(t.Context(), 3, time.Second, func(context.Context) Snapshot {
			s := fromStatus()
			s.Pools[0].AllocatedCount = 7
			if taken++; taken == 2 {
				s.Nodes[0].Journal = nil // and with it every violation about its entries
			}
			return *s
		})
		if !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == RuleAllRecordsReadable }) {
			t.Errorf("after %d snapshots found %v, want that a journal was missing", taken, found)
		}
	})
}
