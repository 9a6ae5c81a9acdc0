package selection

import (
	"crypto/sha256"
	"encoding/hex"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// MachineInterface returns the name that KubeVirt gives to the pod interface for a secondary network of a
// virtual machine.
func MachineInterface(network string) string {
	sum := sha256.Sum256([]byte(network))
	return "pod" + hex.EncodeToString(sum[:])[:11]
}

// refersToInterface reports whether a name in an annotation refers to the pod's interface ifname. A virtual
// machine's template may use the name of one of the machine's networks instead of the interface name.
func refersToInterface(pod *corev1.Pod, name, ifname string) bool {
	_, isMachine := identity.MachineOf(pod)
	if name == ifname {
		return true
	}
	return isMachine && MachineInterface(name) == ifname
}

// machineInterfaceHint returns advice on interface names to append to an error message, if the pod runs a
// virtual machine.
func machineInterfaceHint(pod *corev1.Pod) string {
	if _, isMachine := identity.MachineOf(pod); isMachine {
		return " (for a virtual machine, write the name in its spec.networks, or eth0 for its default network)"
	}
	return ""
}

// ForMachine reports whether KubeVirt passes a pod's interface on to a virtual machine. It is false for the
// cluster's default network, where the pod may keep the interface and use NAT for the machine.
func ForMachine(pod *corev1.Pod, ifname string) bool {
	_, isMachine := identity.MachineOf(pod)
	inClusterNetwork := ifname == firstInterface && pod.Annotations[defaultNetworkAnnotation] == ""
	return isMachine && !inClusterNetwork
}
