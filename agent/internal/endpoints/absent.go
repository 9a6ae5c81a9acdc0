package endpoints

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// namesAbsentPod reports whether an endpoint places a stateless pod on this node, which has no pod of that name.
func (w *Writer) namesAbsentPod(e *lease.Endpoint) bool {
	_, isHere := w.cachedPod(e.Namespace, e.Pod)
	return !isHere && !e.Sticky && e.Node == w.Node.Name
}

// deleteEndpointOfAbsentPod deletes the cached endpoint of a stateless pod that exists, but is not bound to this node. A
// restore of etcd can undo a binding. The admission policy lets no other agent change the endpoint, and Kubernetes
// collects it only with its pod.
func (w *Writer) deleteEndpointOfAbsentPod(ctx context.Context, namespace, name string) error {
	key := types.NamespacedName{Namespace: namespace, Name: name}
	e, known := w.View.get(key)
	if !known || !w.namesAbsentPod(&e) {
		return nil
	}
	at, err := w.Cluster.PodAt(ctx, namespace, name)
	if err == nil && at.UID == e.PodUID && at.Node != w.Node.Name {
		err = w.View.deleteUnlessChanged(ctx, e)
	}
	if cluster.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete the endpoint of a pod that is not on this node: %w", err)
	}
	w.View.forget(key)
	return nil
}
