package subnetplan

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Request asks for an address that a pod or virtual machine had in another cluster, or before a backup. It is no
// evidence that anything has the address. It ends when its pod starts, or with the object that makes it.
type Request struct {
	addr                    netip.Addr
	namespace, name, ifname string
	created                 time.Time
	// ownerKind is set if an endpoint makes the request. An endpoint lacks the name of the owner, but names a pool.
	ownerKind, pool string
	// subnet is set if a pod makes the request. owners is empty until the pod's owner is known.
	subnet string
	owners []application.ID
}

// isFromEndpoint reports whether the request is in an object that no tenant writes.
func (r *Request) isFromEndpoint() bool { return r.ownerKind != "" }

// RestoredPod has the requests in the network status of a pod from a backup. An informer caches this form.
type RestoredPod struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	requests []Request
}

// NewRestoredPod decodes a pod. It requests at most one address for each use of a subnet, until it has started.
func NewRestoredPod(pod *corev1.Pod) *RestoredPod {
	p := &RestoredPod{ObjectMeta: bounded.Meta(&pod.ObjectMeta)}
	if !identity.IsRestored(pod) || cluster.HadSandbox(pod) || !cluster.AwaitsAddress(pod) {
		return p
	}
	asked, _ := application.ParseRequest(pod.Annotations) // An invalid annotation names no subnet.
	reported := cluster.ReportedAddresses(pod)
	owners := application.CandidatesOfPod(&corev1.Pod{
		Namespace: p.Namespace, Name: p.Name, CreationTimestamp: p.CreationTimestamp, OwnerReferences: p.OwnerReferences, Labels: pod.Labels})
	for _, use := range asked.Uses {
		i := slices.IndexFunc(reported, func(a lease.EndpointAddress) bool {
			return a.Interface == use.Interface && a.Addr.Is4() == (use.IPVersion == 4) && a.Addr.Zone() == ""
		})
		if i >= 0 {
			p.requests = append(p.requests, Request{
				addr: reported[i].Addr, namespace: p.Namespace, name: p.Name, ifname: use.Interface, created: p.CreationTimestamp.Time, subnet: use.Subnet, owners: owners,
			})
		}
	}
	return p
}

// Subnets returns the subnets from which the pod requests addresses. The pod may be nil.
func (p *RestoredPod) Subnets() (names []string) {
	if p != nil {
		for i := range p.requests {
			names = append(names, p.requests[i].subnet)
		}
	}
	return names
}

// DeepCopyObject implements [runtime.Object].
func (p *RestoredPod) DeepCopyObject() runtime.Object {
	return &RestoredPod{p.TypeMeta, *p.DeepCopy(), p.requests}
}

// requests returns the requests of endpoints and then those of pods, each from the oldest to the youngest.
func (r *Records) requests() []Request {
	var ofEndpoints, ofPods []Request
	for _, e := range r.Endpoints {
		for _, a := range e.Record.Addresses {
			if cluster.AwaitsFirstPod(&e.Record) && !a.Parked() && !slices.Contains(e.Record.Refused, a.Addr) {
				detail, _ := cluster.DecodeAddressConfig(a.Detail) // Invalid settings name no pool.
				ofEndpoints = append(ofEndpoints, Request{
					addr: a.Addr, namespace: e.Record.Namespace, name: e.Record.Pod, ifname: a.Interface, created: e.CreationTimestamp.Time,
					ownerKind: ownerKindOf(&e.Record), pool: detail.Pool,
				})
			}
		}
	}
	for _, pod := range r.Restored {
		ofPods = append(ofPods, pod.requests...)
	}
	for _, list := range [][]Request{ofEndpoints, ofPods} {
		slices.SortStableFunc(list, func(x, y Request) int {
			return cmp.Or(x.created.Compare(y.created), cmp.Compare(x.namespace, y.namespace), cmp.Compare(x.name, y.name))
		})
	}
	return append(ofEndpoints, ofPods...)
}
