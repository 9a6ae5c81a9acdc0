package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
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
	// Roomy lists the blocks with free addresses within the given address ranges ([lease.RegionOf]). The list may
	// be stale or incomplete, so read a block before you lease addresses in it.
	Roomy(ctx context.Context, regions []netip.Prefix) ([]Block, error)
	// Remembering lists the blocks in which an identity is a former holder, on any interface ([Former]).
	Remembering(ctx context.Context, id Identity) ([]Block, error)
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

// Newer reports whether resourceVersion x of an object is later than y. The versions of one object are
// growing decimal numbers: Kubernetes promises that since 1.35 (KEP-5504), and etcd and kine behaved so
// before. The empty version stands for an object that does not exist yet, and is earlier than all others.
func Newer(x, y string) bool {
	if len(x) != len(y) {
		return len(x) > len(y)
	}
	return strings.Compare(x, y) > 0
}

// RegionOf returns the region of a block, an IPv4 /20 or an IPv6 /116. A [Cluster]
// lists the blocks with free addresses by region.
func RegionOf(block netip.Prefix) netip.Prefix {
	region, err := block.Addr().Prefix(block.Addr().BitLen() - 12)
	if err != nil {
		return netip.Prefix{} // Only the zero Prefix has no region.
	}
	return region
}
