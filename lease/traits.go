package lease

// Traits says what an identity is like. The rules about addresses ask this, and not for the identity's kind. A pod's
// name, as in a StatefulSet, has none of these traits.
type Traits struct {
	// HasOwnName is set for an object that is not named like its pods. Its pins record the pods ([Bearers]), and only
	// the collector can tell whether it still needs an address.
	HasOwnName bool
	// SharesAddresses is set if two of its pods may use an address at once, as during a live migration. One of them then
	// has neither the lease nor the endpoint.
	SharesAddresses bool
	// KeepsAddressesAnywhere is set if it keeps an address on each node, whatever the pool says about nodes.
	KeepsAddressesAnywhere bool
}

// TraitsOf returns the traits of the identities with an [Identity].Kind.
func TraitsOf(kind string) Traits {
	switch kind {
	case "":
		return Traits{}
	case KindMachine:
		return Traits{HasOwnName: true, SharesAddresses: true, KeepsAddressesAnywhere: true}
	}
	return Traits{HasOwnName: true, SharesAddresses: true} // A later release knows this kind, so its pins are left alone.
}
