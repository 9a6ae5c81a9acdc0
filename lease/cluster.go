package lease

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// The errors of a [Cluster]. Any other error of a write means that its outcome is
// unknown: the write may have taken effect, may take effect later, or never will.
var (
	// ErrNotFound: the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict: the write did not take effect and never will, because the object
	// has another version than the one written from, exists although it must not, or
	// is gone. The caller reads the object and computes the change again.
	ErrConflict = errors.New("another client has changed the object")
	// ErrRefused: the write did not take effect and never will, for a reason that a new
	// read does not remove: overload, validation, or missing permission.
	ErrRefused = errors.New("refused by the API server")
	// ErrInvalid is an ErrRefused that no later attempt can avoid: the schema does not allow the object.
	ErrInvalid = fmt.Errorf("%w as invalid", ErrRefused)
)

// Cluster is the state that all nodes share. All reads except Roomy are quorum reads:
// their result was true at some moment after the call. Every write is guarded by the
// Version of the value that it was computed from; an empty Version creates. Writes
// return the stored value with its new Version. The real one is a Kubernetes API
// server; the one in leasetest loses races and answers.
type Cluster interface {
	// Block returns a block by name ([ErrNotFound]).
	Block(ctx context.Context, name string) (Block, error)
	// Roomy lists blocks with free addresses in some regions ([RegionOf]). The list may
	// be stale or incomplete, so read a block before you claim in it.
	Roomy(ctx context.Context, regions []netip.Prefix) ([]Block, error)
	// PutBlock writes a block ([ErrConflict], [ErrRefused], unknown).
	PutBlock(ctx context.Context, b Block) (Block, error)
	// DeleteBlock removes a block ([ErrConflict], [ErrRefused], unknown).
	DeleteBlock(ctx context.Context, b Block) error

	// Endpoint returns the endpoint of a pod ([ErrNotFound]).
	Endpoint(ctx context.Context, namespace, pod string) (Endpoint, error)
	// PutEndpoint writes an endpoint ([ErrConflict], [ErrRefused], unknown).
	PutEndpoint(ctx context.Context, e Endpoint) (Endpoint, error)
	// DeleteEndpoint removes an endpoint ([ErrConflict], [ErrRefused],
	// unknown).
	DeleteEndpoint(ctx context.Context, e Endpoint) error

	// PodAt returns the location of the pod with this name ([ErrNotFound]). A pod that
	// has finished is returned like any other, because its object exists.
	PodAt(ctx context.Context, namespace, pod string) (PodAt, error)
}

// PodAt is the location of a pod.
type PodAt struct {
	UID string
	// Node is spec.nodeName, empty before the pod is bound.
	Node string
	// Finished is set if no container of the pod runs or ever will.
	Finished bool
	// Started is set if the pod has a complete sandbox, according to its kubelet: all its ADDs were answered.
	Started bool
}

// Endpoint is a SpiderEndpoint, as far as the protocol needs it. For an identity it is
// the pointer from its name to its addresses.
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
	// RetainedAfter names the owner after whose end the identity keeps its addresses. It is empty
	// if they end with the owner. Writes leave it as it is.
	RetainedAfter string
	// EndsWith is the object whose end deletes the endpoint of an identity, the zero value for
	// none.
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
	// Detail belongs to the agent, see [Entry].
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
