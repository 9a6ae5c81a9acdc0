package survey

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Request is what an endpoint from an export or a backup asks for.
type Request struct {
	lease.PinRequest
	// OwnerKind is the kind of the workload that the holder belongs to.
	OwnerKind string
}

// RequestsOfEndpoint returns what an endpoint requests while it awaits its first pod, apart from what was refused.
func RequestsOfEndpoint(e *lease.Endpoint) (requests []Request) {
	if !cluster.AwaitsFirstPod(e) {
		return nil
	}
	for _, a := range e.Addresses {
		if r := RequestOfEndpoint(e, a.Interface, a.Addr); !a.Parked() && r.Holder.Identity().Validate() == nil && !slices.Contains(e.Refused, a.Addr) {
			requests = append(requests, r)
		}
	}
	return requests
}

// RequestOfEndpoint returns the request of an endpoint for one address.
func RequestOfEndpoint(e *lease.Endpoint, ifname string, addr netip.Addr) Request {
	return Request{lease.PinRequest{Addr: addr, Holder: identity.OfEndpoint(e, ifname).Holder(), Rank: lease.RankWanted}, e.OwnerKind}
}

// ErrNoPool means that a requested address is in no pool, or only in another application's. Its pool may still come.
var ErrNoPool = errors.New("no pool has it")

// Check returns why the holder may not have the address that its endpoint requests, or nil. pools are those that
// have the address, and labels are those of the holder's namespace.
func (r Request) Check(pools []*v2beta1.SpiderIPPool, labels map[string]string, reservation func(netip.Addr) (string, bool)) error {
	refusal := ErrNoPool
	for _, pool := range pools {
		in := selection.Input{Pod: r.awaitedPod(pool), Namespace: &metav1.PartialObjectMetadata{Labels: labels}, Reservation: reservation}
		switch reason := selection.MayHave(&in, selection.Requested, pool, r.Addr); {
		case reason == "":
			return nil
		case application.IsAutomatic(pool):
			refusal = fmt.Errorf("%w for this application: pool %s %s", ErrNoPool, pool.Name, reason)
		case !selection.IsForNamespace(pool, r.Holder.Namespace, labels):
			refusal = fmt.Errorf("pool %s is closed to this namespace", pool.Name)
		default:
			refusal = fmt.Errorf("pool %s %s", pool.Name, reason)
		}
	}
	return refusal
}

// awaitedPod returns what is known of the pod that an endpoint awaits. An endpoint lacks the name of the pod's owner,
// so the pod counts as one of the pool's application if kind and name allow that. Its agent checks the real pod.
func (r Request) awaitedPod(pool *v2beta1.SpiderIPPool) *corev1.Pod {
	pod := &corev1.Pod{Namespace: r.Holder.Namespace, Name: r.Holder.Name}
	owner, kind := application.KeyOfPool(pool).Application, r.OwnerKind
	if kind == identity.OwnerKindOfBarePod { // The pod was orphaned.
		kind = "StatefulSet"
	}
	if owner.MayOwn(kind, pod.Namespace, pod.Name) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: application.APIVersionOfPool(pool), Kind: kind, Name: owner.Name, Controller: new(true)}}
	}
	return pod
}

// CheckRequests calls [Request.Check] with the cluster's namespaces and reservations, and returns the refusals.
// access.Pools must be set.
func CheckRequests(ctx context.Context, access *holder.NamespaceAccessChecker, requests []Request) (map[Request]error, error) {
	refused, reserved := map[Request]error{}, map[netip.Addr]string{}
	if len(requests) == 0 {
		return refused, nil
	}
	err := kube.ForEachListed(ctx, access.Cluster.Kinds().ReservedIPs().List, metav1.ListOptions{}, func(stored *v2beta1.SpiderReservedIP) {
		set, err := stored.Spec.Addresses()
		for _, r := range requests {
			if err == nil && stored.DeletionTimestamp == nil && set.Contains(r.Addr) {
				reserved[r.Addr] = stored.Name
			}
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list reservations: %w", err)
	}
	for _, r := range requests {
		pools := holder.PoolsContaining(access.Pools, r.Addr)
		labels, err := access.LabelsFor(ctx, r.Holder.Namespace, pools)
		if err != nil {
			return nil, err
		}
		if err := r.Check(pools, labels, func(addr netip.Addr) (string, bool) { name, ok := reserved[addr]; return name, ok }); err != nil {
			refused[r] = err
		}
	}
	return refused, nil
}

// allowedRequests returns the requests of endpoints that the pool of access allows. addrs are that pool's addresses.
func (s *AddressUsageSnapshot) allowedRequests(ctx context.Context, addrs *netipx.IPSet, access *holder.NamespaceAccessChecker) ([]Request, error) {
	requests := slices.DeleteFunc(slices.Clone(s.awaited), func(r Request) bool { return !addrs.Contains(r.Addr) })
	refused, err := CheckRequests(ctx, access, requests)
	return slices.DeleteFunc(requests, func(r Request) bool { return refused[r] != nil }), err
}

// addAwaitedAddresses adds to found the addresses that endpoints request for their first pods. A request outranks no
// evidence but a tenant-written annotation of its own pod, or of a pod that does not run. Any other annotation may be
// the only sign of an address in use.
func addAwaitedAddresses(found map[netip.Addr]holder.Evidence, requests []Request) {
	for _, r := range requests {
		other, taken := found[r.Addr]
		isOfOtherRunningPod := other.InStatus && other.Holder.Key() != r.Holder.Key()
		if isVerified := taken && !other.Unverified; !isVerified && !isOfOtherRunningPod {
			found[r.Addr] = holder.Evidence{Addr: r.Addr, Holder: r.Holder}
		}
	}
}
