package why

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Workload is a pod, or an object that makes pods, from a file that has not been applied yet.
type Workload struct {
	forecast.Workload
	// Selector selects the workload's existing pods. It is nil for a new workload, and for a kind without one.
	Selector *metav1.LabelSelector
	// IsUpdating is set if the pods of a new template are going to replace some that run.
	IsUpdating bool
	// Waiting lists the workload's pods that have no address yet.
	Waiting []*corev1.Pod
	// Existing holds by pod name the addresses that the workload's pods have, or that are kept for them.
	Existing map[string][]CurrentAddress
}

// CurrentAddress is an address that a pod has, or that is kept for the pod's name.
type CurrentAddress struct {
	Interface, Pool string
	Addr            netip.Addr
	// Kept is nil for an address that ends with its pod. Its standing is for a pod on lastNode.
	Kept     *selection.KeptAddress
	lastNode string
}

// CurrentAddressOf returns an address of an endpoint, which is from the named pool.
func CurrentAddressOf(e *lease.Endpoint, a lease.EndpointAddress, pool string) CurrentAddress {
	current := CurrentAddress{Interface: a.Interface, Pool: pool, Addr: a.Addr}
	if e.Sticky {
		current.Kept, current.lastNode = new(selection.KeptInEndpoint(e, a, "")), e.Node
	}
	return current
}

// WantsPodName reports whether a workload with named pods has a pod of this name after it is applied.
func (w *Workload) WantsPodName(name string) bool {
	if w.Kind == "Pod" {
		return name == w.Name
	}
	set, ordinal, ok := identity.SplitStatefulSetPodName(name)
	return ok && set == w.Name && int64(ordinal) >= w.FirstOrdinal && int64(ordinal) < w.FirstOrdinal+w.Replicas
}

// isRunningPod reports whether the workload is a pod that runs. Applying it does not restart it.
func (w *Workload) isRunningPod() bool { return w.Kind == "Pod" && w.Pods[0].Status.PodIP != "" }
