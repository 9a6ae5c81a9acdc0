package selection

import "net/netip"

// ListedAddresses is [CheckAddresses] with the addresses of each interface apart, in the order of the annotation.
func ListedAddresses(annotations map[string]string) (map[string][]netip.Addr, error) {
	return addressesByInterface(annotations, "annotation "+AddressesAnnotation)
}
