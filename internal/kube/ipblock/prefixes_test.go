package ipblock

import (
	"slices"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestPrefixesCoverAPoolOnceInOrder(t *testing.T) {
	addrs, err := v2beta1.ParseRanges([]string{"10.6.168.101-10.6.168.110", "10.6.168.112-10.6.168.130", "10.6.168.140", "255.255.255.250-255.255.255.255"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for p := range BlocksOverlapping(addrs) {
		got = append(got, p.String())
	}
	want := []string{"10.6.168.96/28", "10.6.168.112/28", "10.6.168.128/28", "255.255.255.240/28"}
	if !slices.Equal(got, want) {
		t.Errorf("prefixes %v, want %v", got, want)
	}
}
