package selection

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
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
	// IPAMClaims maps each interface that refers to an IPAMClaim to that object's name: see [IPAMClaims].
	IPAMClaims map[string]string

	defaultNetwork, secondaryNetworks annotation[[]multusNetwork]
	pools                             annotation[poolNameList]
	poolsByInterface                  annotation[[]interfacePools]
	routes                            annotation[[]Route]
	staticAddresses                   annotation[map[string][]netip.Addr]
}

// annotation holds the parsed value of one pod annotation, or the parse error. The error is reported only
// when the value is needed, because an invalid annotation must not fail a pod that already has its addresses.
type annotation[T any] struct {
	value T
	err   error
}

func parsed[T any](value T, err error) annotation[T] { return annotation[T]{value, err} }

// DecodePod parses a pod's labels, owners and annotations. The rules decide whether the pod's addresses
// belong to the pod itself or to something that outlives it, such as its name in a StatefulSet.
func DecodePod(pod *corev1.Pod, rules identity.Rules) *Pod {
	p := decodeNetworks(pod)
	p.UID, p.Identity, p.IsMigrationTarget = identity.UID(pod), rules.Of(pod), identity.IsMigrationTarget(pod)
	p.OwnerKind, p.OwnerName = identity.TopOwner(pod)
	p.defaultNetwork = parsed(parseNetworks(defaultNetworkAnnotation, pod.Annotations[defaultNetworkAnnotation], ""))
	p.pools = parsed(parsePoolAnnotation(pod.Annotations))
	p.poolsByInterface = parsed(parsePoolListAnnotation(pod.Annotations))
	p.routes = parsed(parseRoutes(pod.Annotations))
	p.staticAddresses = parsed(addressesByInterface(pod.Annotations, describePodAnnotation(AddressesAnnotation)))
	return p
}

// decodeNetworks decodes only the pod's virtual machine, secondary networks and IPAMClaims.
func decodeNetworks(pod *corev1.Pod) *Pod {
	p := &Pod{Object: pod, secondaryNetworks: parsed(parseSecondaryNetworks(pod))}
	p.Machine, _ = identity.MachineOf(pod)
	if identity.NamesIPAMClaim(pod) {
		p.IPAMClaims = p.assignIPAMClaims()
	}
	return p
}

// withDecodedPod returns the input, or a copy in which Decoded is set if the caller has set only Pod.
func (in *Input) withDecodedPod() *Input {
	if in.Decoded != nil {
		return in
	}
	complete := *in
	complete.Decoded = DecodePod(in.Pod, identity.Rules{})
	return &complete
}
