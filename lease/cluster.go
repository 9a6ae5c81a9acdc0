package lease

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// These are the errors of a [Cluster]. Any other error from a write means that its outcome is unknown: the
// write may have taken effect, may take effect later, or may never do so.
var (
	// ErrNotFound means that the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the write did not take effect and never will. Either the object has changed
	// since it was read, or the object to create exists, or the object to change is gone. The caller reads
	// the object and computes the change again.
	ErrConflict = errors.New("another client has changed the object")
	// ErrRefused means that the write did not take effect and never will, for a reason that a new read does
	// not remove: overload, validation, or missing permission.
	ErrRefused = errors.New("refused by the API server")
	// ErrInvalid is an ErrRefused that no later attempt can avoid: the schema does not allow the object.
	ErrInvalid = fmt.Errorf("%w as invalid", ErrRefused)
)

// Cluster is the state that all nodes share. All reads except Roomy are quorum reads: their result was true
// at some moment after the call. Every write is guarded by the Version of the value that it was computed
// from; an empty Version creates the object. Writes return the stored value with its new Version. The real
// implementation uses a Kubernetes API server; the fake in leasetest can inject conflicts and lose responses.
type Cluster interface {
	// Block returns a block by name, or [ErrNotFound].
	Block(ctx context.Context, name string) (Block, error)
	// Roomy lists the blocks with free addresses within the given address ranges ([RegionOf]). The list may
	// be stale or incomplete, so read a block before you lease addresses in it.
	Roomy(ctx context.Context, regions []netip.Prefix) ([]Block, error)
	// PutBlock writes a block. It fails with [ErrConflict], [ErrRefused], or an unknown outcome.
	PutBlock(ctx context.Context, b Block) (Block, error)
	// DeleteBlock removes a block. It fails like PutBlock.
	DeleteBlock(ctx context.Context, b Block) error

	// Endpoint returns the SpiderEndpoint of a pod, or [ErrNotFound].
	Endpoint(ctx context.Context, namespace, pod string) (Endpoint, error)
	// PutEndpoint writes a SpiderEndpoint. It fails like PutBlock.
	PutEndpoint(ctx context.Context, e Endpoint) (Endpoint, error)
	// DeleteEndpoint removes a SpiderEndpoint. It fails like PutBlock.
	DeleteEndpoint(ctx context.Context, e Endpoint) error

	// PodAt returns the location of the pod with this name, or [ErrNotFound]. A pod that has finished is
	// returned like any other, because its object exists.
	PodAt(ctx context.Context, namespace, pod string) (PodAt, error)
}

// PodAt describes which node a pod is bound to, and whether the pod has started or finished.
type PodAt struct {
	UID string
	// Node is spec.nodeName, empty before the pod is bound.
	Node string
	// Finished is set if no container of the pod runs or ever will.
	Finished bool
	// Started is set if the pod has a complete sandbox, according to its kubelet: all its ADDs were answered.
	Started bool
}

// Endpoint is the part of a SpiderEndpoint that this package needs. It maps the name of a pod or a virtual
// machine to its addresses.
type Endpoint struct {
	Namespace string
	Pod       string
	// Version is the resourceVersion, empty for an endpoint that does not exist yet.
	Version string
	// PodUID and Node identify the pod that the endpoint was last written for.
	PodUID string
	Node   string
	// Sticky is set if the endpoint outlives its pod. OwnerKind and OwnerName are the
	// pod's top owner, for information only.
	Sticky    bool
	OwnerKind string
	OwnerName string
	// RetainedAfter names an owner of the pod, such as a StatefulSet, whose deletion does not release the
	// addresses. It is empty if the addresses are released with the owner. Writes leave the field unchanged.
	RetainedAfter string
	// Refused lists the addresses that the endpoint has requested in vain. Writes leave the field unchanged.
	Refused []netip.Addr
	// Requested lists the addresses that were only requests when an agent read the endpoint. It is not stored.
	Requested []netip.Addr
	// EndsWith is the object whose deletion lets the SpiderEndpoint be garbage-collected, or the zero value
	// if there is none.
	EndsWith  Reference
	Addresses []EndpointAddress
}

// Reference names an object of the cluster.
type Reference struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
}

// EndpointAddress is one address of one interface.
type EndpointAddress struct {
	Interface string
	Addr      netip.Addr
	// Detail holds the pool, gateway and routes of the address, opaque to this package ([Entry.Detail]).
	Detail json.RawMessage
}

// Has reports whether the endpoint names an address, on whichever interface.
func (e *Endpoint) Has(addr netip.Addr) bool {
	return slices.ContainsFunc(e.Addresses, func(a EndpointAddress) bool { return a.Addr == addr })
}

// Of returns the addresses of one interface.
func (e *Endpoint) Of(ifname string) []EndpointAddress {
	var of []EndpointAddress
	for _, a := range e.Addresses {
		if a.Interface == ifname {
			of = append(of, a)
		}
	}
	return of
}
