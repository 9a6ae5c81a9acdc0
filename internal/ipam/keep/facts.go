package keep

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Facts is what a caller knows about the pod name or virtual machine that an address is pinned to. A pin is
// removed only on facts from quorum reads.
type Facts struct {
	// Pod is the present pod, in any phase, or nil.
	Pod *Pod
	// Bearers holds the existing pods that got a virtual machine's addresses, according to its pins.
	Bearers map[lease.Bearer]lease.PodAt
	// Set is the StatefulSet that the name belongs to. It is the zero value if that StatefulSet does not exist, and
	// nil if no StatefulSet can keep addresses for the name.
	Set *StatefulSet
	// OwnerWants is set if the virtual machine exists, or if the owner of the endpoint has or will create the pod.
	OwnerWants bool
	// Endpoint is the SpiderEndpoint of the name, or nil.
	Endpoint *lease.Endpoint
	// MayBePlacing is set by a caller that cannot tell whether an agent is about to add the address to the endpoint.
	MayBePlacing bool
	// Request says how far an endpoint that awaits its first pod has come.
	Request RequestStage
}

// Pod holds the facts about the present pod of a name. The zero value of each field keeps addresses.
type Pod struct {
	// PodAt has no UID while two pods run a virtual machine.
	lease.PodAt
	// Interfaces lists the interfaces that the pod asks for, or is nil if they are unknown.
	Interfaces []string
	// Declines is set if the pod does not ask for the addresses of its name.
	Declines bool
	// HasNoKeptAddress is set if the pod is known to have got none of them so far.
	HasNoKeptAddress bool
}

// PodOf returns the facts that the object of a pod shows.
func PodOf(pod *corev1.Pod, rules identity.AddressKeepingRules) *Pod {
	return &Pod{
		PodAt: cluster.PodAtOf(pod), Interfaces: holder.PodInterfaceNames(pod),
		Declines: rules.DeclinesKeptAddresses(pod), HasNoKeptAddress: !cluster.HadSandbox(pod),
	}
}

// StatefulSet holds the ordinals that a StatefulSet wants, and its policy for the addresses of other ordinals.
type StatefulSet struct {
	identity.StatefulSetOrdinals
	Retention identity.StatefulSetRetention
	// Exists is unset for a deleted StatefulSet, whose policy may still be known.
	Exists bool
}

// StatefulSetOf returns the facts that the object of a StatefulSet shows.
func StatefulSetOf(set *appsv1.StatefulSet) StatefulSet {
	return StatefulSet{identity.StatefulSetOrdinalsOf(set), identity.RetentionOf(set), true}
}

// IsWanted reports whether an owner has or will create a pod for the name.
func (f *Facts) IsWanted(name string) bool {
	if _, ordinal, ok := identity.SplitStatefulSetPodName(name); ok && f.Set != nil && f.Set.Wants(ordinal) {
		return true
	}
	return f.OwnerWants
}

// Lists reports whether the endpoint has a pin's address for the pin's identity, on any interface.
func (f *Facts) Lists(pin lease.Pin) bool {
	return f.Endpoint != nil && f.Endpoint.Has(pin.Addr) && pin.Identity.Kind == identity.OfEndpoint(f.Endpoint, "").Kind
}

// HasOwner reports whether an endpoint, which may be nil, ends with another object than its pod. A caller that does not read
// that object takes this for [Facts].OwnerWants.
func HasOwner(e *lease.Endpoint) bool { return e != nil && e.EndsWith != lease.Reference{} }

// RequestStage says what has come of the workload for which an endpoint from an export or a backup requests addresses. A
// workload that is still to come and one that has gone look alike, so the controller notes the stage in the endpoint.
type RequestStage int

// These are the stages, in their order.
const (
	// OwnerAwaited means that the StatefulSet or virtual machine does not exist.
	OwnerAwaited RequestStage = iota
	// OwnerCame means that the StatefulSet exists, and does not want the pod.
	OwnerCame
	// PodWanted means that a pod is to come.
	PodWanted
)

// RequestStageAnnotation is the annotation of a SpiderEndpoint that has the furthest stage of its request.
const RequestStageAnnotation = "holdfast.dev/request-stage"

// Note returns the value of [RequestStageAnnotation]. It includes the endpoint's UID, so a restored copy begins anew.
func (s RequestStage) Note(endpoint metav1.Object) string {
	return [...]string{"OwnerAwaited", "OwnerCame", "PodWanted"}[s] + "/" + string(endpoint.GetUID())
}

// NotedStage returns the furthest stage that the request of an endpoint has reached.
func NotedStage(endpoint metav1.Object) RequestStage {
	stage := PodWanted
	for stage > OwnerAwaited && endpoint.GetAnnotations()[RequestStageAnnotation] != stage.Note(endpoint) {
		stage--
	}
	return stage
}

// Stage returns the present stage of the request for a name.
func (f *Facts) Stage(name string) RequestStage {
	switch {
	case f.IsWanted(name):
		return PodWanted
	case f.Set != nil && f.Set.Exists:
		return OwnerCame
	}
	return OwnerAwaited
}
