package poolstatus

import (
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// waitingPods returns how many pods wait for an address, by pool. It makes no request while each pool
// has addresses that no node leases. The API server lists the pods from its cache.
func (r *reconciler) waitingPods(ctx context.Context) (map[string]int64, error) {
	pools, usedOut := why.Pools{}, map[string]bool{}
	for _, pool := range r.pools.All() {
		pools[pool.Name] = pool
		if isScarce(pool) {
			usedOut[pool.Name] = true
		}
	}
	if len(usedOut) == 0 {
		return nil, nil
	}
	list, err := r.kube.Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
		FieldSelector: "status.phase=Pending,spec.nodeName!=", ResourceVersion: "0",
	})
	if err != nil {
		return nil, err
	}
	c := &awaited{
		Cluster: why.Cluster{
			Settings: r.settings.Selection, Pools: pools,
			Namespaces: map[string]*metav1.PartialObjectMetadata{}, Networks: map[string]why.Network{"": r.ownNetwork()},
		},
		node: r.Nodes.Get, usedOut: usedOut,
		endpoint: func(namespace, name string) (*holder.Endpoint, bool) {
			return r.Endpoints.Get(namespace + "/" + name)
		},
	}
	pods := slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return !lacksSandbox(&pod, time.Now()) })
	for i := range pods {
		r.learn(ctx, c, &pods[i])
	}
	return c.count(pods), nil
}

// learn reads the objects that decide about the pools of a pod. What cannot be read has no say, so the
// count may be wrong then.
func (r *reconciler) learn(ctx context.Context, c *awaited, pod *corev1.Pod) {
	if c.Namespaces[pod.Namespace] == nil {
		c.Namespaces[pod.Namespace] = &metav1.PartialObjectMetadata{}
		if stored, err := r.kube.Namespaces().Get(ctx, pod.Namespace, metav1.GetOptions{}); err == nil {
			c.Namespaces[pod.Namespace].ObjectMeta = stored.ObjectMeta
		}
	}
	for _, full := range c.networksOf(pod) {
		if _, known := c.Networks[full]; !known {
			c.Networks[full] = r.network(ctx, full)
		}
	}
}

// network reads a NetworkAttachmentDefinition.
func (r *reconciler) network(ctx context.Context, full string) why.Network {
	namespace, name, _ := strings.Cut(full, "/")
	stored, err := r.kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return why.Network{Name: full, Missing: apierrors.IsNotFound(err)}
	}
	network, err := why.ParseNetwork(full, stored.Spec.Config)
	if err != nil {
		return why.Network{Name: full, Missing: true} // the runtime refuses it
	}
	return network
}

// ownNetwork returns the network of pods that name none. Its configuration is a file on the nodes, which
// the controller cannot read. If no pod has an address of a pool on its first interface, but some have on
// others, another IPAM serves the first one.
func (r *reconciler) ownNetwork() why.Network {
	others := false
	for _, e := range r.Endpoints.All() {
		for _, a := range e.Record.Addresses {
			if a.Interface == cluster.FirstInterface {
				return why.Network{}
			}
			others = true
		}
	}
	if others {
		return why.Network{IPAM: "another"}
	}
	return why.Network{}
}
