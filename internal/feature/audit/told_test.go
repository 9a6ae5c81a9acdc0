package audit

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// fromStatus returns the snapshot of good as an operator sees it: pod status replaces the kernel's addresses.
func fromStatus() *stored {
	s := good()
	s.fromStatus = true
	return s
}

func TestStatusOfPodsStandsForTheirKernels(t *testing.T) {
	if found := fromStatus().violations(); len(found) > 0 {
		t.Errorf("found %v in a cluster in order", found)
	}
	for _, c := range []breach{
		{"two pods that tell one address", "one address, one pod", func(s *stored) {
			s.Pods[1].Status = s.Pods[0].Status
		}},
		{"the same after the end of their pool", "one address, one pod", func(s *stored) { s.Pods[1].Status, s.Pools = s.Pods[0].Status, nil }},
		{"two pods from another IPAM", "one address, one pod", func(s *stored) {
			s.Pods = append(s.Pods, pod("old", "pod-o", "a", "10.6.0.8"), pod("twin", "pod-t", "b", "10.6.0.8"))
			s.pin(v1alpha1.Pin{Address: "10.6.0.8", Pod: "ns/old", Interface: "pods:several", Kind: lease.KindPod})
		}},
		{"a pod without assignment", "a pod's address is assigned to it", func(s *stored) { s.Nodes[0].Journal = []lessee.Entry{} }},
		{"an assignment without pod", "an assigned address is a pod's", func(s *stored) { s.Pods = s.Pods[1:] }},
		{"a pod without endpoint", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints = s.Endpoints[1:] }},
	} {
		s := fromStatus()
		c.spoil(s)
		if found := s.violations(); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == c.rule && v.Remedy != "" }) {
			t.Errorf("%s: rule %q is not reported, only %v", c.name, c.rule, found)
		}
	}
}

func TestPodWithTheGatewaysAddressIsOnlyNoted(t *testing.T) {
	s := fromStatus()
	s.Pools[0].Spec.Gateway, s.Pods = "10.6.0.254", append(s.Pods, pod("router", "pod-r", "a", "10.6.0.254"))
	if notes := s.snapshot().Notes; len(notes) != 1 || !strings.Contains(notes[0], "ns/router") || len(s.violations()) > 0 {
		t.Errorf("found %v, with the notes %q", s.violations(), notes)
	}
}

func TestAddressOfAnotherNetworkIsNoViolation(t *testing.T) {
	s := fromStatus()
	s.Pods = append(s.Pods, pod("calico", "pod-c", "a", "192.168.0.7"), pod("twin", "pod-t", "b", "192.168.0.7"))
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

// A virtual machine has two pods while it migrates, and its endpoint has its own name.
func TestVirtualMachineMigratesWithoutViolation(t *testing.T) {
	s := fromStatus()
	const machine = "VirtualMachineInstance"
	s.Pods[0], s.Pods[1] = pod("source", "pod-0", "a", "10.6.0.1", machine, "db"), pod("target", "pod-f", "b", "10.6.0.1", machine, "db")
	s.Nodes[1].Journal = []lessee.Entry{entry("db", "pod-f", "10.6.0.1", lessee.Assigned)}
	s.Nodes[0].Journal[0].Moved = true
	s.Endpoints = []*v2beta1.SpiderEndpoint{endpoint("db", "pod-f", "b", machine, "10.6.0.1/16")}
	s.Blocks[0].Spec.Leases = []v1alpha1.Lease{{Node: "b", NodeUID: "node-b", Addresses: []string{"10.6.0.1"}}}
	s.Blocks[0].Spec.Pins = []v1alpha1.Pin{{Address: "10.6.0.1", Pod: "ns/db", Interface: "eth0", Kind: machine}}
	clear(s.Allocated)
	s.allocate("10.6.0.1", "ns/db", "pod-f")
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestPoolMayChangeUnderItsPods(t *testing.T) {
	s := fromStatus()
	s.Pools[0].Spec, *s.Pools[0].Status.TotalIPCount = v2beta1.IPPoolSpec{Subnet: "10.6.0.0/15", IPs: v2beta1.Ranges{"10.6.0.4-10.6.0.10"}}, 7
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

// A list that the operator may not read is no evidence against the others.
func TestMissingListAccusesNoOther(t *testing.T) {
	for missing, drop := range map[string]func(*stored){
		"pods":         func(s *stored) { s.Pods = nil },
		"StatefulSets": func(s *stored) { s.StatefulSets = nil },
		"endpoints":    func(s *stored) { s.Endpoints = nil },
		"pools":        func(s *stored) { s.Pools = nil },
		"blocks":       func(s *stored) { s.Blocks = nil },
		"nodes":        func(s *stored) { s.Nodes = nil },
	} {
		s := fromStatus()
		drop(s)
		for _, v := range s.violations() {
			if v.Rule != RuleAllRecordsReadable {
				t.Errorf("without %s: %s", missing, v)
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
				*s.Pools[0].Status.AllocatedIPCount = 7 // follows soon
			}
			s.Blocks[0].Spec.Pins[0].Releasing = true // stays
			return s.snapshot()
		}
		found := FindPersistentViolations(t.Context(), 3, time.Second, take)
		if taken != 3 || len(found) != 1 || found[0].Rule != "a kept address has an owner" {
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
				*s.Pools[0].Status.AllocatedIPCount = 7
			} else {
				s.Nodes[0].Journal = nil
			}
			return s.snapshot()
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
			*s.Pools[0].Status.AllocatedIPCount = 7
			if taken++; taken == 2 {
				s.Nodes[0].Journal = nil // and with it every violation about its entries
			}
			return s.snapshot()
		})
		if !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == RuleAllRecordsReadable }) {
			t.Errorf("after %d snapshots found %v, want that a journal was missing", taken, found)
		}
	})
}
