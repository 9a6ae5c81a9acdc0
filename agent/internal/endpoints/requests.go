package endpoints

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A tenant can request any address in an endpoint's spec, and a survey believes an endpoint's status. So a write turns a
// request into a record only if the journal or a pin shows that it was granted. The pod still asks for the others in
// its ADDs.

// noteRequests remembers an endpoint that awaits its first pod, and marks its addresses as requests.
func (v *CachingClient) noteRequests(e lease.Endpoint) lease.Endpoint {
	if !cluster.AwaitsFirstPod(&e) {
		return e
	}
	for _, a := range e.Addresses {
		e.Requested = append(e.Requested, a.Addr)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.awaited[nameOf(&e)] = e
	return e
}

// Awaited returns an endpoint as it was while it awaited its first pod. The result is empty unless this agent has
// read the endpoint in that state.
func (v *CachingClient) Awaited(namespace, name string) *lease.Endpoint {
	v.mu.Lock()
	defer v.mu.Unlock()
	return new(v.awaited[types.NamespacedName{Namespace: namespace, Name: name}])
}

// withoutUngrantedRequests returns an endpoint as it may be written. It reads the block of each request.
func (v *CachingClient) withoutUngrantedRequests(ctx context.Context, e lease.Endpoint) (lease.Endpoint, error) {
	if !e.Sticky || len(e.Requested) == 0 { // The endpoint of a stateless pod has only addresses from the journal.
		return e, nil
	}
	var granted []lease.EndpointAddress
	for _, a := range e.Addresses {
		if slices.Contains(e.Requested, a.Addr) {
			b, err := v.Block(ctx, lease.Name(lease.BlockOf(a.Addr)))
			if cluster.IgnoreNotFound(err) != nil {
				return e, fmt.Errorf("find out whether the request for %s was granted: %w", a.Addr, err)
			}
			id := identity.OfEndpoint(&e, a.Interface)
			if pin, _ := b.PinAt(a.Addr); !pin.Identity.Same(id) && pin.Identity != id.Waiting() {
				continue
			}
		}
		granted = append(granted, a)
	}
	e.Addresses, e.Requested = granted, nil
	return e, nil
}
