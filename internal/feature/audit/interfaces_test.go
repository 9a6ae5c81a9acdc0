package audit

import (
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// park gives web-0 a further pinned address, which its endpoint has on an interface.
func park(s *stored, ifname string) {
	s.Endpoints[0].Status.Current.IPs = append(s.Endpoints[0].Status.Current.IPs, v2beta1.EndpointInterface{Interface: ifname, IPv4: "10.6.0.5/16", IPv4Pool: "pool"})
	s.pin(v1alpha1.Pin{Address: "10.6.0.5", Pod: "ns/web-0", Interface: "net1"})
	s.allocate("10.6.0.5", "ns/web-0", "pod-0")
}

func TestInterfaceOfAPinIsNoViolation(t *testing.T) {
	for name, change := range map[string]func(*stored){
		"a running pod has the address on another interface": func(s *stored) { s.Blocks[0].Spec.Pins[0].Interface = "net1" },
		"the last pod had it on another interface":           func(s *stored) { s.Blocks[0].Spec.Pins[1].Interface = "net1" },
		"a running pod has a parked address":                 func(s *stored) { park(s, "was:net1") },
		"the last pod has left a parked address":             func(s *stored) { s.Endpoints[1].Status.Current.IPs[0].Interface = "was:eth0" },
		"several pods had an address of another IPAM": func(s *stored) {
			s.pin(v1alpha1.Pin{Address: "10.6.0.8", Pod: "ns/old", Interface: "pods:several", Kind: lease.KindPod})
			s.allocate("10.6.0.8", "ns/old", "")
		},
	} {
		for _, s := range []*stored{good(), fromStatus()} {
			change(s)
			if found := s.violations(); len(found) > 0 {
				t.Errorf("%s: found %v", name, found)
			}
		}
	}
}

func TestParkedAddressDoesNotCountAsOneThatThePodHas(t *testing.T) {
	for name, change := range map[string]func(*stored){
		"the pod's address is parked":          func(s *stored) { s.Endpoints[0].Status.Current.IPs[0].Interface = "was:eth0" },
		"the pod lacks one that is not parked": func(s *stored) { park(s, "net1") },
	} {
		s := good()
		change(s)
		if found := s.violations(); !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == "a pod has an endpoint that agrees" }) {
			t.Errorf("%s: found only %v", name, found)
		}
	}
}
