package dranet

import (
	"encoding/base32"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// deviceIdentifiers describe the NIC that a request is about. They lack the name that the device has in
// ResourceClaims, which [deviceIdentifiers.possibleDeviceNames] derives from them.
type deviceIdentifiers struct {
	// LinkName is the name of the NIC's link on the node. It is empty if DRANET's last scan has not found the
	// link, for example because a pod still had it.
	LinkName string `json:"name"`
	// PCIAddress is set for physical NICs and virtual functions, also of InfiniBand.
	PCIAddress string `json:"pci_address"`
}

// possibleDeviceNames returns the names that the device may have in a ResourceClaim, the most specific first.
// DRANET names a PCI device after its address, and any other device after its link. The result is empty if
// DRANET no longer knows the device.
func (d deviceIdentifiers) possibleDeviceNames() (names []string) {
	if d.PCIAddress != "" {
		names = append(names, "pci-"+strings.NewReplacer(":", "-", ".", "-").Replace(d.PCIAddress))
	}
	if d.LinkName == "" {
		return names
	}
	if len(validation.IsDNS1123Label(d.LinkName)) > 0 {
		encoded := strings.TrimRight(base32.StdEncoding.EncodeToString([]byte(d.LinkName)), "=")
		names = append(names, "net-"+strings.ToLower(encoded))
	}
	return append(names, d.LinkName)
}

// findAllocatedNIC returns the NIC of the ResourceClaim that the request is about.
func (r *ProfileRequest) findAllocatedNIC() (nic NIC, ok bool) {
	nics := r.Claim.NICs()
	for _, name := range r.Device.possibleDeviceNames() {
		for _, nic := range nics {
			if nic.Device == name {
				return nic, true
			}
		}
	}
	return NIC{}, false
}
