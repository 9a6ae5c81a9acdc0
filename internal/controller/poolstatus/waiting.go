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

// countWaitingPods returns how many pods wait for an address, by pool. It lists the pending pods only if some
// pool has all its addresses leased or pinned. The API server serves that list from its watch cache.
func (r *reconciler) countWaitingPods(ctx context.Context) (map[string]int64, error) {
	pools, exhausted := why.PoolsByName{}, map[string]bool{}
	for _, pool := range r.pools.All() {
		pools[pool.Name] = pool
		if isScarceConditionTrue(pool) {
			exhausted[pool.Name] = true
		}
	}
	if len(exhausted) == 0 {
		return nil, nil
	}
	list, err := r.kube.Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
		FieldSelector: "status.phase=Pending,spec.nodeName!=", ResourceVersion: "0",
	})
	if err != nil {
		return nil, err
	}
	c := &waitingPodCounter{
		PoolChoiceInputs: why.PoolChoiceInputs{
			Settings: r.settings.Selection, Pools: pools,
			Namespaces: map[string]*metav1.PartialObjectMetadata{}, Networks: map[string]why.NetworkIPAMSettings{"": r.guessDefaultNetwork()},
		},
		node: r.Nodes.Get, exhausted: exhausted,
		endpoint: func(namespace, name string) (*holder.Endpoint, bool) {
			return r.Endpoints.Get(namespace + "/" + name)
		},
	}
	pods := slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return !lacksSandbox(&pod, time.Now()) })
	for i := range pods {
		r.fetchPodNamespaceAndNetworks(ctx, c, &pods[i])
	}
	return c.countWaitingPodsByPool(pods), nil
}

// fetchPodNamespaceAndNetworks fetches the namespace and the networks that determine which pools a pod may use. An
// object that cannot be read is ignored, which may make the count wrong.
func (r *reconciler) fetchPodNamespaceAndNetworks(ctx context.Context, c *waitingPodCounter, pod *corev1.Pod) {
	if c.Namespaces[pod.Namespace] == nil {
		c.Namespaces[pod.Namespace] = &metav1.PartialObjectMetadata{}
		if stored, err := r.kube.Namespaces().Get(ctx, pod.Namespace, metav1.GetOptions{}); err == nil {
			c.Namespaces[pod.Namespace].ObjectMeta = stored.ObjectMeta
		}
	}
	for _, full := range c.multusNetworks(pod) {
		if _, known := c.Networks[full]; !known {
			c.Networks[full] = r.fetchNetwork(ctx, full)
		}
	}
}

// fetchNetwork fetches and parses the NetworkAttachmentDefinition namespace/name.
func (r *reconciler) fetchNetwork(ctx context.Context, namespacedName string) why.NetworkIPAMSettings {
	namespace, name, _ := strings.Cut(namespacedName, "/")
	stored, err := r.kube.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return why.NetworkIPAMSettings{Name: namespacedName, Missing: apierrors.IsNotFound(err)}
	}
	network, err := why.ParseNetwork(namespacedName, stored.Spec.Config)
	if err != nil {
		return why.NetworkIPAMSettings{Name: namespacedName, Missing: true} // The container runtime rejects such a configuration too.
	}
	return network
}

// guessDefaultNetwork returns a guess at the cluster's default network, which serves pods that name no
// network. The controller cannot read the real configuration, a file on the nodes. If Holdfast has assigned
// addresses only to secondary interfaces, the guess is that another IPAM serves the first interface.
// Otherwise the result is the zero Network.
func (r *reconciler) guessDefaultNetwork() why.NetworkIPAMSettings {
	others := false
	for _, e := range r.Endpoints.All() {
		for _, a := range e.Record.Addresses {
			if a.Interface == cluster.FirstInterface {
				return why.NetworkIPAMSettings{}
			}
			others = true
		}
	}
	if others {
		return why.NetworkIPAMSettings{IPAM: "another"}
	}
	return why.NetworkIPAMSettings{}
}
