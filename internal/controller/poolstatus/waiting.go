package poolstatus

import (
	"context"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// countWaitingPods returns how many pods wait for an address, by pool. It lists the pending pods only if some
// pool has all its addresses leased or pinned. The API server serves that list from its watch cache.
func (r *reconciler) countWaitingPods(ctx context.Context) (map[string]int64, error) {
	pools, exhausted := forecast.PoolsByName{}, map[string]bool{}
	for _, pool := range r.Pools.All() {
		pools[pool.Name] = pool
		if isScarceConditionTrue(pool) {
			exhausted[pool.Name] = true
		}
	}
	if len(exhausted) == 0 {
		return nil, nil
	}
	c := &waitingPodCounter{
		Facts: forecast.Facts{
			Settings: r.settings.Selection, Sources: r.settings.Sources, Pools: pools, Networks: map[string]forecast.Network{"": r.guessDefaultNetwork()},
		},
		namespaces: map[string]*metav1.PartialObjectMetadata{},
		node:       r.Nodes.Get, block: r.Blocks.Get, exhausted: exhausted, waiting: map[string]int64{}, shares: map[string]namespaceShare{},
		network: func(name string) forecast.Network { return r.fetchNetwork(ctx, name) },
		endpoint: func(namespace, name string) (*holder.Endpoint, bool) {
			return r.Endpoints.Get(namespace + "/" + name)
		},
	}
	pending := metav1.ListOptions{FieldSelector: "status.phase=Pending,spec.nodeName!=", ResourceVersion: "0"}
	_, err := bounded.List(ctx, r.Cluster.Kube().Pods(metav1.NamespaceAll).List, pending, func(pod *corev1.Pod) bool {
		if lacksSandbox(pod, time.Now()) {
			r.fetchNamespaceOnce(ctx, c, pod.Namespace)
			c.count(pod)
		}
		return true
	})
	return c.waiting, err
}

// fetchNamespaceOnce fetches a namespace, which determines which pools its pods may use. A namespace that cannot be
// read is ignored, which may make the count wrong.
func (r *reconciler) fetchNamespaceOnce(ctx context.Context, c *waitingPodCounter, name string) {
	if c.namespaces[name] == nil {
		c.namespaces[name] = &metav1.PartialObjectMetadata{}
		if stored, err := r.Cluster.Kube().Namespaces().Get(ctx, name, metav1.GetOptions{}); err == nil {
			c.namespaces[name].ObjectMeta = bounded.NamespaceMeta(&stored.ObjectMeta)
		}
	}
}

// fetchNetwork fetches and parses the NetworkAttachmentDefinition namespace/name.
func (r *reconciler) fetchNetwork(ctx context.Context, namespacedName string) forecast.Network {
	namespace, name, _ := strings.Cut(namespacedName, "/")
	stored, err := r.Cluster.Kube().Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return forecast.Network{Name: namespacedName, Missing: apierrors.IsNotFound(err)}
	}
	network, _ := forecast.ParseNetwork(namespacedName, stored.Spec.Config) // The result says what is invalid.
	return network
}

// guessDefaultNetwork returns a guess at the cluster's default network, which serves pods that name no
// network. The controller cannot read the real configuration, a file on the nodes. If Holdfast has assigned
// addresses only to secondary interfaces, the guess is that another IPAM serves the first interface.
// Otherwise the result is the zero Network.
func (r *reconciler) guessDefaultNetwork() forecast.Network {
	others := false
	for _, e := range r.Endpoints.All() {
		for _, a := range e.Record.Addresses {
			if a.Interface == cluster.FirstInterface {
				return forecast.Network{}
			}
			others = true
		}
	}
	if others {
		return forecast.Network{IPAM: "another"}
	}
	return forecast.Network{}
}
