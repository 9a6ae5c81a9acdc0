package audit

import (
	"net/netip"
	"slices"
	"testing"
)

// park gives web-0 a further pinned address, which its endpoint has on an interface.
func park(s *Snapshot, ifname string) {
	addr := netip.MustParseAddr("10.6.0.5")
	s.Endpoints[0].Addresses = append(s.Endpoints[0].Addresses, EndpointAddress{ifname, netip.PrefixFrom(addr, 16), "pool"})
	s.Blocks[0].Pins = append(s.Blocks[0].Pins, Pin{Addr: addr, Pod: "ns/web-0", Interface: "net1"})
	s.Pools[0].Allocated[addr] = PodInPoolStatus{"ns/web-0", "pod-0"}
	s.Pools[0].AllocatedCount++
}

func TestInterfaceOfAPinIsNoViolation(t *testing.T) {
	for name, change := range map[string]func(*Snapshot){
		"a running pod has the address on another interface": func(s *Snapshot) { s.Blocks[0].Pins[0].Interface = "net1" },
		"the last pod had it on another interface":           func(s *Snapshot) { s.Blocks[0].Pins[1].Interface = "net1" },
		"a running pod has a parked address":                 func(s *Snapshot) { park(s, "was:net1") },
		"the last pod has left a parked address":             func(s *Snapshot) { s.Endpoints[1].Addresses[0].Interface = "was:eth0" },
		"several pods claim an address of another IPAM": func(s *Snapshot) {
			addr := netip.MustParseAddr("10.6.0.8")
			s.Blocks[0].OtherIPAMPins = []Pin{{Addr: addr, Pod: "ns/old", Interface: "pods:several"}}
			s.Pools[0].Allocated[addr], s.Pools[0].AllocatedCount = PodInPoolStatus{Pod: "ns/old"}, 4
		},
	} {
		for _, s := range []*Snapshot{good(), fromStatus()} {
			change(s)
			if found := FindViolations(*s); len(found) > 0 {
				t.Errorf("%s: found %v", name, found)
			}
		}
	}
}

func TestParkedAddressDoesNotCountAsOneThatThePodHas(t *testing.T) {
	for name, change := range map[string]func(*Snapshot){
		"the pod's address is parked":          func(s *Snapshot) { s.Endpoints[0].Addresses[0].Interface = "was:eth0" },
		"the pod lacks one that is not parked": func(s *Snapshot) { park(s, "net1") },
	} {
		s := good()
		change(s)
		if found := FindViolations(*s); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == "a pod has an endpoint that agrees" }) {
			t.Errorf("%s: found only %v", name, found)
		}
	}
}
