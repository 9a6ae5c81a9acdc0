package ipblock

import (
	"net/netip"
	"testing"

	"k8s.io/apimachinery/pkg/api/validate/content"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestRoutedAddressesAreReadAsWritten(t *testing.T) {
	for set := range 1 << lease.Size {
		labels := map[string]string{}
		if value := EncodeRoutedLabel(lease.Set(set)); value != nil {
			labels[v1alpha1.RoutedLabel] = *value
		}
		if got := RoutedAddressesFromLabels(labels); got != lease.Set(set) {
			t.Fatalf("%s became %s", lease.Set(set), got)
		}
	}
	for _, wrong := range []string{"", "x", "1-3", "0F"} {
		if got := RoutedAddressesFromLabels(map[string]string{v1alpha1.RoutedLabel: wrong}); got != 0 {
			t.Errorf("%q has the addresses %s", wrong, got)
		}
	}
}

func TestAddressOfALesseeIsReadAsWritten(t *testing.T) {
	for _, addr := range []netip.Addr{{}, netip.MustParseAddr("172.18.0.3"), netip.MustParseAddr("fd18::3"), netip.MustParseAddr("::1")} {
		labels := map[string]string{v1alpha1.LesseeLabelPrefix + "a": EncodeNextHopLabel(addr)}
		if got := NextHopFromLabels(labels, "a"); got != addr {
			t.Errorf("%s became %s", addr, got)
		}
		if wrong := content.IsLabelValue(EncodeNextHopLabel(addr)); len(wrong) > 0 {
			t.Errorf("%q is no value of a label: %q", EncodeNextHopLabel(addr), wrong)
		}
	}
}
