package poolstatus

import (
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// sandboxGracePeriod is how long the kubelet may take to create a pod's sandbox before the pod counts as
// waiting for an address. Most sandboxes are created within a second.
const sandboxGracePeriod = 5 * time.Second

// waitingPodCounter counts the pods that wait for an address of an exhausted pool.
type waitingPodCounter struct {
	forecast.Facts
	namespaces map[string]*metav1.PartialObjectMetadata
	// exhausted has the names of the pools that have no address left.
	exhausted map[string]bool
	// node, endpoint and block read the caches, and network asks the API server.
	node     func(name string) (*corev1.Node, bool)
	endpoint func(key string) (*holder.Endpoint, bool)
	block    func(name string) (*ipblock.Object, bool)
	network  func(key string) forecast.Network

	// waiting counts the waiting pods by pool name.
	waiting map[string]int64
	shares  map[string]namespaceShare
}

// namespaceShare is what the pods of one namespace have cost in one count.
type namespaceShare struct {
	networkReads int
	work         time.Duration
}

// lacksSandbox reports whether a kubelet has been unable to make a sandbox for a pod for some time.
func lacksSandbox(pod *corev1.Pod, now time.Time) bool {
	started := pod.Status.StartTime
	return started != nil && now.Sub(started.Time) > sandboxGracePeriod && cluster.AwaitsAddress(pod)
}

// count counts a pod for the pools that it waits for. A pod may have a choice of several pools. If all of them are
// exhausted, the pod counts for each. Otherwise it is not counted. Neither are the further pods of a namespace
// that has used up its reads or its time.
func (c *waitingPodCounter) count(stored *corev1.Pod) {
	share := c.shares[stored.Namespace]
	if share.work > bounded.WorkTime {
		return
	}
	began := time.Now()
	pod := selection.DecodePod(stored, identity.AddressKeepingRules{})
	share.work += time.Since(began)
	if c.fetchNetworks(pod, &share) {
		began = time.Now()
		for pool := range c.awaitedPools(pod, began.Add(bounded.WorkTime-share.work)) {
			c.waiting[pool]++
		}
		share.work += time.Since(began)
	}
	c.shares[stored.Namespace] = share
}

// fetchNetworks fetches the Multus networks of a pod that are not known yet. It returns false if they are too many.
func (c *waitingPodCounter) fetchNetworks(pod *selection.Pod, share *namespaceShare) bool {
	for _, name := range forecast.NetworkNames(pod, c.Settings.ClusterNetwork) {
		if _, known := c.Networks[name]; known {
			continue
		}
		if share.networkReads++; share.networkReads > bounded.NetworkReads {
			return false
		}
		c.Networks[name] = c.network(name)
	}
	return true
}

// awaitedPools returns the pools that a pod waits for. It skips the interfaces that it reaches after the deadline.
func (c *waitingPodCounter) awaitedPools(pod *selection.Pod, deadline time.Time) sets.Set[string] {
	c.Namespace = c.namespaces[pod.Object.Namespace]
	node, _ := c.node(pod.Object.Spec.NodeName)
	interfaces, _ := pod.Interfaces() // With an error, the pod waits for its annotations to be corrected.
	pools := sets.New[string]()
	for _, ifname := range interfaces {
		i := c.Foresee(pod, ifname, node)
		for _, version := range []int64{4, 6} {
			usable := i.Selected.Of(version)
			hasAddressLeft := slices.ContainsFunc(usable, func(pool *v2beta1.SpiderIPPool) bool { return !c.exhausted[pool.Name] })
			if i.Err != nil || hasAddressLeft || c.hasAddress(pod.Object, ifname, version) {
				continue
			}
			for _, pool := range usable {
				pools.Insert(pool.Name)
			}
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return pools
}

// hasAddress reports whether the pod holds an address with this IP version for the interface.
func (c *waitingPodCounter) hasAddress(pod *corev1.Pod, ifname string, version int64) bool {
	e, ok := c.endpoint(pod.Namespace + "/" + pod.Name)
	if !ok {
		return false
	}
	return slices.ContainsFunc(e.Record.Of(ifname), func(a lease.EndpointAddress) bool {
		holders := holder.Find(holder.WithBlocks(c.block, e), holder.PolicyForConfirmedHolders())
		return a.Addr.Is4() == (version == 4) && holders.IsHeldBy(a.Addr, lease.Holder{Namespace: pod.Namespace, Name: pod.Name})
	})
}

// waitingPodCountInterval is how often the pods that wait for an address are counted while a pool is exhausted.
const waitingPodCountInterval = 10 * time.Second

// updateWaitingPodCounts counts the pods that wait for addresses, and queues the pools whose count has changed.
func (r *reconciler) updateWaitingPodCounts(ctx context.Context) {
	counted, err := r.countWaitingPods(ctx)
	if err != nil {
		if ctx.Err() == nil {
			r.Log.Warn("count the pods that wait for addresses", "err", err)
		}
		return
	}
	r.mu.Lock()
	before := r.waitingPods
	r.waitingPods = counted
	r.mu.Unlock()
	for pool := range sets.KeySet(before).Union(sets.KeySet(counted)) {
		if before[pool] != counted[pool] {
			r.enqueue(pool)
		}
	}
}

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
		Settings: r.settings.Selection, Sources: r.settings.Sources, Pools: pools, Networks: map[string]forecast.Network{"": r.guessDefaultNetwork()},
		namespaces: map[string]*metav1.PartialObjectMetadata{}, exhausted: exhausted,
		node: r.Nodes.Get, endpoint: r.Endpoints.Get, block: r.Blocks.Get,
		network: func(key string) forecast.Network { return r.fetchNetwork(ctx, key) },
		waiting: map[string]int64{}, shares: map[string]namespaceShare{},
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
func (r *reconciler) guessDefaultNetwork() (guess forecast.Network) {
	for _, e := range r.Endpoints.All() {
		for _, a := range e.Record.Addresses {
			if a.Interface == cluster.FirstInterface {
				return forecast.Network{}
			}
			guess.IPAM = "another"
		}
	}
	return guess
}
