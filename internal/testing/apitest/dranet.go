package apitest

import (
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// DRANETDevice is a NIC as DRANET 1.5 knows it. Only Name appears in a ResourceClaim, and only the other
// fields appear in a request's "device". Link and MAC are empty while the node does not have the NIC's link.
type DRANETDevice struct{ Name, Link, MAC, PCIAddress string }

// PCIDevice returns a physical NIC on the PCI bus with this number.
func PCIDevice(bus byte) DRANETDevice {
	return DRANETDevice{
		Name: fmt.Sprintf("pci-0000-%02x-00-0", bus), Link: fmt.Sprintf("enp%ds0np0", bus),
		MAC: fmt.Sprintf("a0:88:c2:00:00:%02x", bus), PCIAddress: fmt.Sprintf("0000:%02x:00.0", bus),
	}
}

// WithoutLink returns a PCI device as DRANET knows it while its link is in a pod.
func (d DRANETDevice) WithoutLink() DRANETDevice {
	d.Link, d.MAC = "", ""
	return d
}

// identifiers returns the field "device" of a request. DRANET omits all empty fields except the name.
func (d DRANETDevice) identifiers() string {
	fields := []string{fmt.Sprintf(`"name": %q`, d.Link)}
	if d.MAC != "" {
		fields = append(fields, fmt.Sprintf(`"mac_address": %q`, d.MAC))
	}
	if d.PCIAddress != "" {
		fields = append(fields, fmt.Sprintf(`"pci_address": %q`, d.PCIAddress))
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// GetRequest returns the body of DRANET's GetProfileConfig for this NIC of a pod. The UID of the
// ResourceClaim is "claim-" followed by the pod's UID, and its request is named after the profile.
func (d DRANETDevice) GetRequest(pod *corev1.Pod, profile string) string {
	return fmt.Sprintf(`{"device": %[6]s, "config": {"profile": %[2]q, "interface": {}}, "claim": {
		"metadata": {"namespace": %[3]q, "name": "cards-%[5]s", "uid": "claim-%[5]s", "annotations": {"resource.kubernetes.io/pod-claim-name": "cards"}},
		"status": {"reservedFor": [{"resource": "pods", "name": %[4]q, "uid": %[5]q}],
			"allocation": {"devices": {"results": [{"request": %[2]q, "driver": "dra.net", "device": %[1]q}]}}}}}`,
		d.Name, profile, pod.Namespace, pod.Name, pod.UID, d.identifiers())
}

// ReleaseRequest returns the body of DRANET's ReleaseProfileConfig for this NIC of a pod.
func (d DRANETDevice) ReleaseRequest(pod *corev1.Pod, addresses ...netip.Prefix) string {
	var quoted []string
	for _, p := range addresses {
		quoted = append(quoted, fmt.Sprintf("%q", p))
	}
	return fmt.Sprintf(`{"device": %s, "claim_uid": "claim-%s", "config": {"interface": {"addresses": [%s]}}}`,
		d.identifiers(), pod.UID, strings.Join(quoted, ", "))
}

// CardRequest returns the body of DRANET's GetProfileConfig for a virtual link whose name is a DNS label.
// Only such a link has the name of its device.
func CardRequest(pod *corev1.Pod, device, profile string) string {
	return DRANETDevice{Name: device, Link: device}.GetRequest(pod, profile)
}
