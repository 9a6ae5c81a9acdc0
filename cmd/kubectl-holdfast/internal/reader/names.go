package reader

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// KindsWithObjectNamed returns which of the kinds "pod", "pool" and "node" have an object with the given
// name. A deleted pod counts too if addresses are kept for its name.
func (r *Reader) KindsWithObjectNamed(ctx context.Context, namespace, name string) (kinds []string, err error) {
	pods, errPods := r.pods(ctx, namespace, named(name), "")
	endpoints, errEndpoints := r.endpoints(ctx, namespace, named(name))
	pools, errPools := r.pools(ctx)
	nodes, errNodes := r.nodes(ctx, named(name))
	for _, read := range []struct {
		what string
		err  error
	}{{"pods", errPods}, {"SpiderEndpoints", errEndpoints}, {"pools", errPools}, {"nodes", errNodes}} {
		if err := r.explainAPIError(read.what, read.err); err != nil && !isForbidden(err) {
			return nil, err
		}
	}
	if len(pods)+len(endpoints) > 0 {
		kinds = append(kinds, "pod")
	}
	if byName(pools)[name] != nil {
		kinds = append(kinds, "pool")
	}
	if len(nodes) > 0 {
		kinds = append(kinds, "node")
	}
	return kinds, nil
}

// ListMetadata returns the metadata of the objects of a resource in a namespace. It returns none if they cannot be read.
func (r *Reader) ListMetadata(ctx context.Context, resource schema.GroupVersionResource, namespace string) []*metav1.PartialObjectMetadata {
	key := selected{kind: "metadata of " + resource.String(), namespace: namespace}
	objects, _ := listOnce[*metav1.PartialObjectMetadata](ctx, r.snapshot, key, r.metadata.Resource(resource).Namespace(namespace).List)
	return objects
}

// ListAddresses returns the addresses in the SpiderEndpoints of a namespace, or none if they cannot be read.
func (r *Reader) ListAddresses(ctx context.Context, namespace string) (addresses []string) {
	endpoints, _ := r.endpoints(ctx, namespace, "")
	for _, e := range endpoints {
		for addr := range e.Addresses() {
			addresses = append(addresses, addr.String())
		}
	}
	return addresses
}
