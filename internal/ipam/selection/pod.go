package selection

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// Pod is the parsed form of a pod's labels, owners and annotations. [DecodePod] parses and checks them once,
// so that the steps of a CNI ADD read only this value.
type Pod struct {
	// Object is the pod from which the other fields were decoded.
	Object *corev1.Pod
	// UID is the UID by which the container runtime knows the pod.
	UID string
	// Identity is what the pod's addresses belong to, such as a StatefulSet pod's name or a virtual machine.
	Identity identity.Identity
	// OwnerKind and OwnerName name the pod's top-level owner, such as its Deployment.
	OwnerKind, OwnerName string
	// Machine is the name of the virtual machine that the pod runs, or empty.
	Machine string
	// IsMigrationTarget is set if the virtual machine is migrating to this pod.
	IsMigrationTarget bool
	// IsMigrationReceiver is set in addition if the guest comes from another virtual machine, which may be in
	// another namespace or cluster.
	IsMigrationReceiver bool
	// IPAMClaims maps each interface that refers to an IPAMClaim to that object's name: see
	// [IPAMClaimNamesByInterface].
	IPAMClaims map[string]string

	defaultNetwork, secondaryNetworks parsedAnnotation[[]multusNetwork]
	pools                             parsedAnnotation[poolNameList]
	poolsByInterface                  parsedAnnotation[[]interfacePools]
	subnets                           parsedAnnotation[application.Request]
	routes                            parsedAnnotation[[]Route]
	staticAddresses                   parsedAnnotation[map[string][]netip.Addr]
}

// parsedAnnotation holds the parsed value of one pod annotation, or the parse error. The error is reported only
// when the value is needed, because an invalid annotation must not fail a pod that already has its addresses.
type parsedAnnotation[T any] struct {
	value T
	err   error
}

func newParsedAnnotation[T any](value T, err error) parsedAnnotation[T] {
	return parsedAnnotation[T]{value, err}
}

// DecodePod parses a pod's labels, owners and annotations. The rules decide whether the pod's addresses
// belong to the pod itself or to something that outlives it, such as its name in a StatefulSet.
func DecodePod(pod *corev1.Pod, rules identity.AddressKeepingRules) *Pod {
	p := decodePodNetworks(pod)
	p.UID, p.Identity, p.IsMigrationTarget = identity.RuntimePodUID(pod), rules.IdentityOf(pod), identity.IsMigrationTarget(pod)
	p.IsMigrationReceiver = identity.IsMigrationReceiver(pod)
	p.OwnerKind, p.OwnerName = identity.TopOwner(pod)
	p.defaultNetwork = newParsedAnnotation(parseNetworks(defaultNetworkAnnotation, pod.Annotations[defaultNetworkAnnotation], ""))
	p.pools = newParsedAnnotation(parsePoolAnnotation(pod.Annotations))
	p.poolsByInterface = newParsedAnnotation(decodeListAnnotation[interfacePools](pod.Annotations, PoolListAnnotation, examplePoolList, bounded.Interfaces, "elements"))
	p.subnets = newParsedAnnotation(application.ParseRequest(pod.Annotations))
	p.routes = newParsedAnnotation(parseRoutes(pod.Annotations))
	p.staticAddresses = newParsedAnnotation(addressesByInterface(pod.Annotations, describePodAnnotation(AddressesAnnotation)))
	return p
}

// Inherits reports whether the pod's agent looks for addresses that are kept for its name or virtual machine.
func (p *Pod) Inherits(rules identity.AddressKeepingRules) bool {
	return p.Identity.Sticky || rules.KeepsAddressesIfNameDoes(p.Object)
}

// decodePodNetworks decodes only the pod's virtual machine, secondary networks and IPAMClaims.
func decodePodNetworks(pod *corev1.Pod) *Pod {
	networks, err := parseNetworks(networksAnnotation, pod.Annotations[networksAnnotation], pod.Namespace)
	for i := range networks {
		if networks[i].Interface == "" {
			networks[i].Interface = OrdinalInterfaceName(i + 1)
		}
	}
	p := &Pod{Object: pod, secondaryNetworks: newParsedAnnotation(networks, err)}
	p.Machine, _ = identity.VirtualMachineNameOf(pod)
	if identity.RefersToIPAMClaim(pod) {
		p.IPAMClaims = p.ipamClaimNamesByInterface()
	}
	return p
}

// withDecodedPod returns the input, or a copy in which Decoded is set if the caller has set only Pod.
func (in *Input) withDecodedPod() *Input {
	if in.Decoded != nil {
		return in
	}
	complete := *in
	complete.Decoded = DecodePod(in.Pod, identity.AddressKeepingRules{})
	return &complete
}
