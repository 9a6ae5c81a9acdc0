package poolstatus

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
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
	// node returns a node by name.
	node func(name string) (*corev1.Node, bool)
	// exhausted is the set of the names of pools that have no address left.
	exhausted map[string]bool
	// endpoint returns the SpiderEndpoint that records the addresses of the named pod.
	endpoint func(namespace, name string) (*holder.Endpoint, bool)
	// block returns a cached IPBlock.
	block func(name string) (*ipblock.Object, bool)
	// network fetches a network by namespace/name.
	network func(name string) forecast.Network

	// waiting counts the waiting pods by pool name.
	waiting map[string]int64
	// shares holds what each namespace has cost.
	shares map[string]namespaceShare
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
	e, ok := c.endpoint(pod.Namespace, pod.Name)
	if !ok {
		return false
	}
	return slices.ContainsFunc(e.Record.Of(ifname), func(a lease.EndpointAddress) bool {
		holders := holder.Find(holder.WithBlocks(c.block, e), holder.PolicyForConfirmedHolders())
		return a.Addr.Is4() == (version == 4) && holders.IsHeldBy(a.Addr, lease.Holder{Namespace: pod.Namespace, Name: pod.Name})
	})
}
