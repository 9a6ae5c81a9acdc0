package selection

import (
	"crypto/sha256"
	"encoding/hex"

	corev1 "k8s.io/api/core/v1"
)

// KubeVirtInterfaceName returns the name that KubeVirt gives to the pod interface for a secondary network of a
// virtual machine.
func KubeVirtInterfaceName(network string) string {
	sum := sha256.Sum256([]byte(network))
	return "pod" + hex.EncodeToString(sum[:])[:11]
}

// refersToInterface reports whether a name in an annotation refers to the pod's interface ifname. A virtual
// machine's template may use the name of one of the machine's networks instead of the interface name.
func (p *Pod) refersToInterface(name, ifname string) bool {
	if name == ifname {
		return true
	}
	return p.Machine != "" && KubeVirtInterfaceName(name) == ifname
}

// vmInterfaceNamingHint returns advice on interface names for an error message, if the pod runs a virtual machine.
func (p *Pod) vmInterfaceNamingHint() string {
	if p.Machine != "" {
		return " (for a virtual machine, write the name in its spec.networks, or eth0 for its default network)"
	}
	return ""
}

// PassesInterfaceToVM reports whether KubeVirt passes an interface of the pod on to a virtual machine. A
// caller that has already decoded the pod uses [Pod.PassesInterfaceToVM].
func PassesInterfaceToVM(pod *corev1.Pod, ifname string) bool {
	return decodePodNetworks(pod).PassesInterfaceToVM(ifname)
}

// PassesInterfaceToVM reports whether KubeVirt passes an interface of the pod on to a virtual machine. It is false
// for the cluster's default network, where the pod may keep the interface and use NAT for the machine.
func (p *Pod) PassesInterfaceToVM(ifname string) bool {
	inClusterNetwork := ifname == firstInterface && p.Object.Annotations[defaultNetworkAnnotation] == ""
	return p.Machine != "" && !inClusterNetwork
}
