package poolstatus

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/lease"
)

// sandboxGracePeriod is how long the kubelet may take to create a pod's sandbox before the pod counts as
// waiting for an address. Most sandboxes are created within a second.
const sandboxGracePeriod = 5 * time.Second

// waitingPodCounter counts the pods that wait for an address of an exhausted pool. The embedded why.Cluster
// determines which pools a pod may use.
type waitingPodCounter struct {
	why.PoolChoiceInputs
	// node returns a node by name.
	node func(name string) (*corev1.Node, bool)
	// exhausted is the set of the names of pools that have no address left.
	exhausted map[string]bool
	// endpoint returns the SpiderEndpoint that records the addresses of the named pod.
	endpoint func(namespace, name string) (*holder.Endpoint, bool)
}

// lacksSandbox reports whether a kubelet has been unable to make a sandbox for a pod for some time.
func lacksSandbox(pod *corev1.Pod, now time.Time) bool {
	started := pod.Status.StartTime
	return started != nil && now.Sub(started.Time) > sandboxGracePeriod && cluster.AwaitsAddress(pod)
}

// multusNetworks returns namespace/name of each Multus network of a pod.
func (c *waitingPodCounter) multusNetworks(pod *corev1.Pod) (networks []string) {
	interfaces, err := selection.Interfaces(pod)
	if err != nil {
		return nil // The pod uses no network until its annotation is corrected.
	}
	for _, ifname := range interfaces {
		if n := why.MultusNetworkOfInterface(pod, ifname, c.Settings.ClusterNetwork); n != "" {
			networks = append(networks, n)
		}
	}
	return networks
}

// countWaitingPodsByPool returns how many of the pods wait for an address, by pool name. A pod may have a
// choice of several pools. If all of them are exhausted, the pod counts for each. Otherwise it is not
// counted.
func (c *waitingPodCounter) countWaitingPodsByPool(pods []corev1.Pod) map[string]int64 {
	count := map[string]int64{}
	for i := range pods {
		c.Nodes = nil // Pool selection scans c.Nodes for each pod, so the list holds only the pod's node.
		if node, ok := c.node(pods[i].Spec.NodeName); ok {
			c.Nodes = []corev1.Node{*node}
		}
		for _, pool := range c.awaitedPools(&pods[i]) {
			count[pool]++
		}
	}
	return count
}

// awaitedPools returns the pools that a pod waits for, without duplicates.
func (c *waitingPodCounter) awaitedPools(pod *corev1.Pod) (pools []string) {
	interfaces, err := c.ExplainPoolChoices(pod)
	if err != nil {
		return nil // The pod waits for its annotations to be corrected, not for a pool.
	}
	for _, i := range interfaces {
		for _, version := range []int64{4, 6} {
			if i.Error == "" && !c.hasAddress(pod, i.Name, version) {
				pools = append(pools, i.UsablePoolsIfAllExhausted(c.Pools, version, func(pool string) bool { return c.exhausted[pool] })...)
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// hasAddress reports whether the pod's SpiderEndpoint records an address with this IP version for the
// interface.
func (c *waitingPodCounter) hasAddress(pod *corev1.Pod, ifname string, version int64) bool {
	e, ok := c.endpoint(pod.Namespace, pod.Name)
	return ok && slices.ContainsFunc(e.Record.Of(ifname), func(a lease.EndpointAddress) bool { return a.Addr.Is4() == (version == 4) })
}
