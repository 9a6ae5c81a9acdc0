package selection

import "net/netip"

// StaticAddressesByInterface returns the static addresses in [AddressesAnnotation], by interface and in the
// annotation's order. A plain list has the key [AnyInterface].
// It validates the annotation as [ParseAddressesAnnotation] does.
func StaticAddressesByInterface(annotations map[string]string) (map[string][]netip.Addr, error) {
	return addressesByInterface(annotations, "annotation "+AddressesAnnotation)
}
