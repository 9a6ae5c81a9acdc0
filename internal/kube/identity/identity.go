// Package identity determines from a Pod object who owns the pod's addresses. This "identity" is either the
// virtual machine that the pod runs, or the pod's own name. A name keeps its addresses as long as its
// StatefulSet wants the ordinal, or another owner of the pod exists. A StatefulSet may ask to retain
// addresses beyond that time (retention.go). That policy must still apply after the StatefulSet is deleted,
// so the controller copies it to the SpiderEndpoints beforehand.
//
// The package contains only pure functions, which the node agents and the controller share.
package identity

import (
	"cmp"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Identity is the owner of a pod's addresses: the pod's name, or the virtual machine that the pod runs.
type Identity struct {
	// Name is the pod's name or, if Kind is set, the name of the object of that kind. The SpiderEndpoint with
	// the addresses has the same name.
	Name string
	// Kind is the kind of the object that Name refers to, or empty for a pod.
	Kind string
	// Pod is the name of the pod if Kind is set.
	Pod string
	// Sticky is set if the addresses are kept for the next pod when this pod ends.
	Sticky bool
	// EndsWith is the owner whose deletion releases the addresses and deletes their SpiderEndpoint. It is the
	// zero value for a StatefulSet's pod and for a virtual machine, because Holdfast's controller detects
	// their end itself.
	EndsWith lease.Reference
}

// Traits says what the identity is like.
func (i Identity) Traits() lease.Traits { return lease.TraitsOf(i.Kind) }

// KeepsAddressesByPodName reports whether the addresses are kept for the next pod of the same name, as in a
// StatefulSet.
func (i Identity) KeepsAddressesByPodName() bool { return i.Sticky && !i.Traits().HasOwnName }

// AddressKeepingRules holds the settings that decide which pods and virtual machines keep their addresses
// when a pod ends.
type AddressKeepingRules struct {
	// StatefulSets lets the pods of StatefulSets keep their addresses.
	StatefulSets bool
	// Machines lets KubeVirt's virtual machines keep their addresses. If it is false, each pod of a virtual
	// machine gets addresses of its own, unless the pod names an IPAMClaim.
	Machines bool
	// Kinds lists additional owner kinds whose pods keep their addresses.
	Kinds StablePodOwnerKinds
}

// NewRules builds Rules from the configured settings. kinds may be nil.
func NewRules(statefulSets, machines bool, kinds *StablePodOwnerKinds) AddressKeepingRules {
	r := AddressKeepingRules{StatefulSets: statefulSets, Machines: machines}
	if kinds != nil {
		r.Kinds = *kinds
	}
	return r
}

// IdentityOf returns who owns the pod's addresses: the pod's name, or the virtual machine that the pod runs.
func (r AddressKeepingRules) IdentityOf(pod *corev1.Pod) Identity {
	if machine, ok := VirtualMachineNameOf(pod); ok && (r.Machines || RefersToIPAMClaim(pod)) {
		return Identity{Name: machine, Kind: KindMachine, Pod: pod.Name, Sticky: true}
	}
	id := Identity{Name: pod.Name}
	keep := pod.Annotations[KeepAnnotation]
	switch {
	case keep == "false":
	case r.StatefulSets && isStatefulSetPod(pod):
		id.Sticky = true
	case keep == "true" || r.hasConfiguredOwnerKind(pod):
		end, reason := stableOwnerOf(pod)
		id.EndsWith, id.Sticky = end, reason == ""
	}
	return id
}

func (r AddressKeepingRules) hasConfiguredOwnerKind(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return false
	}
	_, ok := r.Kinds.findKind(owner.APIVersion, owner.Kind)
	return ok
}

// isStatefulSetPod reports whether the pod's controller is a StatefulSet of apps/v1. A kind of that name in
// another API group does not guarantee stable pod names. A pod that has lost its controller, by an orphaning or a
// backup, still has the label that its StatefulSet gave it.
func isStatefulSetPod(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return IsAdoptable(pod) && pod.Labels[appsv1.StatefulSetPodNameLabel] == pod.Name
	}
	return owner.Kind == "StatefulSet" && owner.APIVersion == appsv1.SchemeGroupVersion.String()
}

// IsAdoptable reports whether a StatefulSet could become a pod's owner: the pod has no controller, an ordinal in its name, and
// labels for a selector.
func IsAdoptable(pod *corev1.Pod) bool {
	_, _, hasOrdinal := SplitStatefulSetPodName(pod.Name)
	return hasOrdinal && len(pod.Labels) > 0 && metav1.GetControllerOfNoCopy(pod) == nil && !hasGeneratedName(pod) && !IsMirrorPod(pod)
}

// RuntimePodUID returns the UID by which the container runtime knows the pod. For a static pod this is the
// kubelet's UID, which the mirror pod carries in an annotation, and not the mirror pod's own UID.
func RuntimePodUID(pod *corev1.Pod) string {
	return cmp.Or(pod.Annotations[corev1.MirrorPodAnnotationKey], string(pod.UID))
}

// OfEndpoint returns the pod name or virtual machine that owns a SpiderEndpoint's addresses on the interface
// ifname.
func OfEndpoint(e *lease.Endpoint, ifname string) lease.Identity {
	id := lease.Identity{Namespace: e.Namespace, Pod: e.Pod, Interface: ifname}
	if IsMachineEndpoint(e) {
		id.Kind = KindMachine
	}
	return id
}

// IsMachineEndpoint reports whether an endpoint belongs to a virtual machine, and not to a pod's name.
func IsMachineEndpoint(e *lease.Endpoint) bool {
	return e.Sticky && e.OwnerKind == KindMachine && e.EndsWith == (lease.Reference{})
}

// IsMirrorPod reports whether a pod is annotated as the mirror of a static pod. A tenant can create such a pod
// with the [RuntimePodUID] of any other pod, so that UID identifies a pod only together with the namespace.
func IsMirrorPod(pod *corev1.Pod) bool { return pod.Annotations[corev1.MirrorPodAnnotationKey] != "" }

// MayInheritAddresses reports whether addresses are likely to be pinned from earlier pods of the same name or virtual
// machine.
func (r AddressKeepingRules) MayInheritAddresses(pod *corev1.Pod) bool {
	hasOptedOut := pod.Annotations[KeepAnnotation] == "false" && r.DeclinesKeptAddresses(pod)
	return hasOptedOut || r.IdentityOf(pod).Sticky
}

// KeepsAddressesIfNameDoes reports whether a pod takes the kept addresses of its name, although its object does not
// show that it keeps any: a StatefulSet could adopt it.
func (r AddressKeepingRules) KeepsAddressesIfNameDoes(pod *corev1.Pod) bool {
	return r.StatefulSets && IsAdoptable(pod) && !r.DeclinesKeptAddresses(pod)
}

// DeclinesKeptAddresses reports whether a pod's name can have kept addresses that the pod does not ask for. A pod
// without an owner may still be adopted, and declines them only by [KeepAnnotation].
func (r AddressKeepingRules) DeclinesKeptAddresses(pod *corev1.Pod) bool {
	isDecided := metav1.GetControllerOf(pod) != nil || pod.Annotations[KeepAnnotation] == "false"
	return isDecided && !hasGeneratedName(pod) && !r.IdentityOf(pod).Sticky
}
