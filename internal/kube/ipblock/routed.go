package ipblock

import (
	"net/netip"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// addressOffsetHexDigits are the digits in the value of [v1alpha1.RoutedLabel], one for each offset in a block.
const addressOffsetHexDigits = "0123456789abcdef"

// EncodeNextHopLabel encodes a node's next-hop address as a label value. An IPBlock has such a label for each node
// that leases some of its addresses. The zero Addr gives an empty value.
func EncodeNextHopLabel(addr netip.Addr) string {
	switch {
	case !addr.IsValid():
		return ""
	case addr.Is4():
		return addr.String()
	}
	// The expanded form avoids a leading dash, which a label value must not have.
	return strings.ReplaceAll(addr.StringExpanded(), ":", "-")
}

// NextHopFromLabels returns the next-hop address that an IPBlock's labels record for the node with this UID.
// It returns the zero Addr if they record none.
func NextHopFromLabels(labels map[string]string, nodeUID string) netip.Addr {
	addr, _ := netip.ParseAddr(strings.ReplaceAll(labels[v1alpha1.LesseeLabelPrefix+nodeUID], "-", ":"))
	return addr
}

// EncodeRoutedLabel returns the value of [v1alpha1.RoutedLabel] for a set of addresses. It returns nil for the
// empty set, which means that the block gets no such label.
func EncodeRoutedLabel(routed lease.Set) *string {
	if routed == 0 {
		return nil
	}
	var digits strings.Builder
	for o := range routed.Offsets() {
		digits.WriteByte(addressOffsetHexDigits[o])
	}
	return new(digits.String())
}

// RoutedAddressesFromLabels returns the addresses that an IPBlock's labels mark as reachable through the
// nodes of their pods. It returns the empty set if the label is invalid.
func RoutedAddressesFromLabels(labels map[string]string) (routed lease.Set) {
	for _, digit := range labels[v1alpha1.RoutedLabel] {
		o := strings.IndexRune(addressOffsetHexDigits, digit)
		if o < 0 {
			return 0
		}
		routed |= 1 << o
	}
	return routed
}
