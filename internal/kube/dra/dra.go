// Package dra has the names under which blocks, endpoints and journals record a NIC that a pod gets by Dynamic Resource
// Allocation. Such a NIC has its addresses before the pod has a sandbox, and is missing in Multus' network status. So
// whatever releases addresses has to tell it from the interface of a CNI network.
package dra

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// Driver is the name of DRANET in ResourceClaims. It is stored as the network of each NIC.
	Driver = "dra.net"
	// InterfaceNamePrefix starts the made-up interface name under which Holdfast records a NIC.
	// It cannot collide with a real interface name, which never contains a colon.
	InterfaceNamePrefix = "dra:"
	// maxInterfaceNameLength is the maximum length of an interface name in an IPBlock.
	maxInterfaceNameLength = 15
)

// IsInterface reports whether a recorded interface name stands for such a NIC.
func IsInterface(ifname string) bool { return strings.HasPrefix(ifname, InterfaceNamePrefix) }

// HasAnsweredNIC reports whether one of a pod's journal entries has answered a request for a NIC.
func HasAnsweredNIC(entries []lessee.Entry) bool {
	return slices.ContainsFunc(entries, func(e lessee.Entry) bool { return e.Answered() && IsInterface(e.Owner.Interface) })
}

// InterfaceName returns the interface name of a NIC, dra:RESOURCECLAIM/REQUEST. A name that is too long is
// shortened to a prefix and a hash.
func InterfaceName(resourceClaim, request string, index int) string {
	name := InterfaceNamePrefix + resourceClaim + "/" + request
	if index > 0 {
		name += "+" + strconv.Itoa(index)
	}
	if len(name) <= maxInterfaceNameLength {
		return name
	}
	return fmt.Sprintf("%.7s~%x", name, sha256.Sum256([]byte(name)))[:maxInterfaceNameLength]
}

// MayBelongToResourceClaim reports whether ifname may be the recorded name of a NIC of the named
// ResourceClaim. A true result can be wrong, because a long name is stored as only its first letters and a
// hash.
func MayBelongToResourceClaim(ifname, resourceClaim string) bool {
	start, _, shortened := strings.Cut(ifname, "~")
	prefix := InterfaceNamePrefix + resourceClaim + "/"
	matchesShortened := shortened && strings.HasPrefix(prefix, start)
	return strings.HasPrefix(start, prefix) || matchesShortened
}
