package ipblock

import (
	"net/netip"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// offsets are the digits of [v1alpha1.RoutedLabel].
const offsets = "0123456789abcdef"

// EncodeVia returns the value of the label of a lessee that others reach by the address, or by none.
func EncodeVia(addr netip.Addr) string {
	switch {
	case !addr.IsValid():
		return ""
	case addr.Is4():
		return addr.String()
	}
	return strings.ReplaceAll(addr.StringExpanded(), ":", "-") // a label begins with no dash
}

// Via returns the address by which others reach a lessee, by the labels of a block, or the zero Addr.
func Via(labels map[string]string, nodeUID string) netip.Addr {
	addr, err := netip.ParseAddr(strings.ReplaceAll(labels[v1alpha1.LesseeLabelPrefix+nodeUID], "-", ":"))
	if err != nil {
		return netip.Addr{}
	}
	return addr
}

// EncodeRouted returns the value of [v1alpha1.RoutedLabel] for a set of addresses, nil for the empty
// set: then there is no label.
func EncodeRouted(routed lease.Set) *string {
	if routed == 0 {
		return nil
	}
	var digits strings.Builder
	for o := range routed.Offsets() {
		digits.WriteByte(offsets[o])
	}
	text := digits.String()
	return &text
}

// Routed returns the addresses that the labels of a block name as routed. An invalid value has none.
func Routed(labels map[string]string) (routed lease.Set) {
	for _, digit := range labels[v1alpha1.RoutedLabel] {
		o := strings.IndexRune(offsets, digit)
		if o < 0 {
			return 0
		}
		routed |= 1 << o
	}
	return routed
}
