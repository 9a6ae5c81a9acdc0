package selection

import (
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// KubeVirtInterfaceName returns the name that KubeVirt gives to the pod interface for a secondary network of a
// virtual machine.
func KubeVirtInterfaceName(network string) string {
	return hashedInterfacePrefix + application.Hash(network)[:hashedInterfaceDigits]
}

// A result of [KubeVirtInterfaceName] has this prefix, and this many hexadecimal digits.
const (
	hashedInterfacePrefix = "pod"
	hashedInterfaceDigits = 11
)

// OrdinalInterfaceName returns the name that Multus and older versions of KubeVirt give to the pod interface
// for a secondary network. The first such network has the position 1.
func OrdinalInterfaceName(position int) string {
	return secondaryInterfacePrefix + strconv.Itoa(position)
}

// refersToInterface reports whether a name in an annotation refers to the pod's interface ifname. A virtual
// machine's template may use the name of one of the machine's networks instead of the interface name.
func (p *Pod) refersToInterface(name, ifname string) bool {
	return p.findInterface([]string{ifname}, name) == 0
}

// findInterface returns the index of the first interface that a name in an annotation refers to, or -1.
func (p *Pod) findInterface(interfaces []string, name string) int {
	hashed := name
	if p.Machine != "" {
		hashed = KubeVirtInterfaceName(name)
	}
	return slices.IndexFunc(interfaces, func(ifname string) bool { return ifname == name || ifname == hashed })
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

// PassesInterfaceToVM reports whether KubeVirt passes an interface of the pod on to a virtual machine, as far as
// the pod's annotations show. The pod keeps its first interface if the machine has the binding masquerade. In the
// cluster's default network, the pod is presumed to keep it unless the machine is allowed to migrate with it.
func (p *Pod) PassesInterfaceToVM(ifname string) bool {
	if p.Machine == "" || ifname != firstInterface {
		return p.Machine != ""
	}
	if identity.UsesMasquerade(p.Object) {
		return false
	}
	_, migratesWithBridge := p.Object.Annotations["kubevirt.io/allow-pod-bridge-network-live-migration"]
	return migratesWithBridge || p.Object.Annotations[defaultNetworkAnnotation] != ""
}

// AdviceForAddressOfOtherMachine returns the way out for a pod whose static address belongs to another virtual
// machine. It returns an empty string unless h is one, and the pod runs one too.
func AdviceForAddressOfOtherMachine(h lease.Holder, pod *corev1.Pod) string {
	if _, ok := identity.VirtualMachineNameOf(pod); !ok || h.Kind != lease.HolderMachine {
		return ""
	}
	if identity.IsMigrationReceiver(pod) {
		return "; no live migration takes an address to another virtual machine of the same cluster: stop and delete the old machine, and start the new one"
	}
	return "; a clone copies the address unless its template.annotationFilters leave " + AddressesAnnotation +
		" out, and a VirtualMachinePool needs a list with one address for each machine"
}
