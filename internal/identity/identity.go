// Package identity tells, from the object of a pod, which identity owns the pod's
// addresses: the pod's own name, for as long as its StatefulSet wants the ordinal or another
// owner exists, or the virtual machine that the pod runs. A StatefulSet may ask to retain addresses
// beyond that (retention.go). Its policy has to outlive it, so the controller notes the policy on the
// SpiderEndpoints beforehand (retentionnote.go).
//
// The package has pure functions only; both the agent of a node and the controller go by them.
package identity

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Identity is the stable identity that owns a pod's addresses.
type Identity struct {
	// Name is the name of the identity, and of its SpiderEndpoint: that of the pod,
	// or of the object that Kind names.
	Name string
	// Kind is the kind of the object that Name names, empty for a pod.
	Kind string
	// Pod is the name of the pod if Kind is set.
	Pod string
	// Sticky is set if the identity keeps its addresses when the pod ends.
	Sticky bool
	// EndsWith is the owner with which the identity ends, and its SpiderEndpoint. It is the zero
	// value for a StatefulSet's pod and for a virtual machine: the controller knows their end.
	EndsWith lease.Reference
}

// Rules are the settings that decide which identities are sticky.
type Rules struct {
	// StatefulSets lets the pods of StatefulSets keep their addresses.
	StatefulSets bool
	// Machines lets KubeVirt's virtual machines keep their addresses. Without it,
	// each pod of a machine has an identity of its own, unless it names an IPAMClaim.
	Machines bool
	// Kinds are further kinds whose pods keep their addresses.
	Kinds Kinds
}

// NewRules returns the rules of a configuration. kinds is nil for none.
func NewRules(statefulSets, machines bool, kinds *Kinds) Rules {
	r := Rules{StatefulSets: statefulSets, Machines: machines}
	if kinds != nil {
		r.Kinds = *kinds
	}
	return r
}

// Of returns the identity that owns the addresses of the pod.
func (r Rules) Of(pod *corev1.Pod) Identity {
	if machine, ok := MachineOf(pod); ok && (r.Machines || NamesIPAMClaim(pod)) {
		return Identity{Name: machine, Kind: KindMachine, Pod: pod.Name, Sticky: true}
	}
	id := Identity{Name: pod.Name}
	keep := pod.Annotations[KeepAnnotation]
	switch {
	case keep == "false":
	case r.StatefulSets && ofStatefulSet(pod):
		id.Sticky = true
	case keep == "true" || r.names(pod):
		end, reason := endOf(pod)
		id.EndsWith, id.Sticky = end, reason == ""
	}
	return id
}

// names reports whether the pod's controller is of one of the further kinds.
func (r Rules) names(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	if owner == nil {
		return false
	}
	_, ok := r.Kinds.find(owner.APIVersion, owner.Kind)
	return ok
}

// ofStatefulSet reports whether the pod's controller is a StatefulSet of apps/v1.
// Kinds of that name in other groups make no promise about pod names.
func ofStatefulSet(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind == "StatefulSet" && owner.APIVersion == appsv1.SchemeGroupVersion.String()
}

// UID returns the UID that the container runtime knows the pod by. That of a static
// pod is the kubelet's, in an annotation; its object in the API server has another.
func UID(pod *corev1.Pod) string {
	if uid := pod.Annotations[corev1.MirrorPodAnnotationKey]; uid != "" {
		return uid
	}
	return string(pod.UID)
}

// OfEndpoint returns the identity that an endpoint has an address for on the interface.
func OfEndpoint(e *lease.Endpoint, ifname string) lease.Identity {
	id := lease.Identity{Namespace: e.Namespace, Pod: e.Pod, Interface: ifname}
	if e.Sticky && e.OwnerKind == KindMachine && e.EndsWith == (lease.Reference{}) {
		id.Kind = KindMachine
	}
	return id
}

// IsMirror reports whether a pod claims to be the object of a static pod. A tenant can create such a pod with the [UID]
// of any other one, so that UID counts only together with the namespace.
func IsMirror(pod *corev1.Pod) bool { return pod.Annotations[corev1.MirrorPodAnnotationKey] != "" }

// MayHaveKept reports whether earlier pods of a pod's identity may have left it addresses.
func (r Rules) MayHaveKept(pod *corev1.Pod) bool {
	return r.Of(pod).Sticky || r.StatefulSets && ofStatefulSet(pod)
}
