//go:build e2e

//scenario:covers internal/controller/named/ internal/ipam/naming/ lease/named.go
//scenario:takes 30s

package e2e

import (
	"fmt"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestNamedAddressWaitsForItsOrdinal(t *testing.T) {
	s := begin(t, "named")
	pool := s.wholePool("p", "10.6.190.1-10.6.190.5")
	s.statefulSet("db", 2, template("db", pool, annotated(selection.AddressesAnnotation, "10.6.190.1, 10.6.190.2, 10.6.190.3")))
	first := s.ready("db", 2)
	s.scale("statefulset/db", 1)
	s.awaitUnpinned(addresses(first[1:]))

	s.deployment("web", 2, template("web", pool, spread))
	s.within("10.6.190.4", "10.6.190.5", s.ready("web", 2))
	s.counts(grace, pool, 5)

	s.scale("statefulset/db", 3)
	for i, pod := range s.ready("db", 3) {
		if want := fmt.Sprintf("10.6.190.%d", i+1); pod.Status.PodIP != want {
			t.Errorf("%s has %s, want %s", pod.Name, pod.Status.PodIP, want)
		}
	}
}

func TestPodThatNamesOneFamilyTakesNoNamedAddressOfTheOther(t *testing.T) {
	s := begin(t, "other-family")
	pools := forInterface{
		Interface: "net1",
		IPv4:      []string{s.poolIn("four", "10.66.0.0/16", "", "10.66.191.1-10.66.191.2")},
		IPv6:      []string{s.poolIn("six", "fd00:191::/64", "", "fd00:191::1-fd00:191::2")},
	}
	networks := attached([]string{s.lan()}, pools)
	asks := func(list string) option { return annotated(selection.AddressesAnnotation, `{"net1": [`+list+`]}`) }
	s.deployment("both", 0, template("both", "", defaultNetwork, networks, asks(`"10.66.191.1", "fd00:191::1"`)))
	s.counts(grace, pools.IPv6[0], 1)

	s.deployment("four", 1, template("four", "", defaultNetwork, networks, asks(`"10.66.191.2"`)))
	four := s.ready("four", 1)
	s.scale("deployment/both", 1)
	both := s.ready("both", 1)
	if got := fmt.Sprint(s.interfaces(&both[0])["net1 IPv6"], s.interfaces(&four[0])["net1 IPv6"]); got != "fd00:191::1/64 fd00:191::2/64" {
		t.Errorf("the pods have %s", got)
	}
}
