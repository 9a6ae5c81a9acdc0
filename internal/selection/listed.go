package selection

import "net/netip"

// ListedAddresses returns the static addresses in [AddressesAnnotation], by interface and in the annotation's
// order. It validates the annotation as [CheckAddresses] does.
func ListedAddresses(annotations map[string]string) (map[string][]netip.Addr, error) {
	return addressesByInterface(annotations, "annotation "+AddressesAnnotation)
}
