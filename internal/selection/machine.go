package selection

import (
	"crypto/sha256"
	"encoding/hex"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// MachineInterface returns the name that KubeVirt gives a pod's interface for a further network of its
// virtual machine.
func MachineInterface(network string) string {
	sum := sha256.Sum256([]byte(network))
	return "pod" + hex.EncodeToString(sum[:])[:11]
}

// means reports whether a name in an annotation stands for an interface of the pod. A virtual machine's
// template may use the names of the machine's networks.
func means(pod *corev1.Pod, name, ifname string) bool {
	_, isMachine := identity.MachineOf(pod)
	return name == ifname || isMachine && MachineInterface(name) == ifname
}

// machineHint ends a message about the name of an interface.
func machineHint(pod *corev1.Pod) string {
	if _, isMachine := identity.MachineOf(pod); isMachine {
		return " (for a virtual machine, write the name in its spec.networks, or eth0 for its default network)"
	}
	return ""
}

// ForMachine reports whether KubeVirt hands an interface of a pod over to a virtual machine. In the cluster's
// own network the pod may keep it, and translate the machine's address.
func ForMachine(pod *corev1.Pod, ifname string) bool {
	_, isMachine := identity.MachineOf(pod)
	return isMachine && (ifname != firstInterface || pod.Annotations[defaultNetworkAnnotation] != "")
}
