package selection

import "net/netip"

// ListedAddresses is like [CheckAddresses], but groups the addresses by interface, in the order of the
// annotation.
func ListedAddresses(annotations map[string]string) (map[string][]netip.Addr, error) {
	return addressesByInterface(annotations, "annotation "+AddressesAnnotation)
}
