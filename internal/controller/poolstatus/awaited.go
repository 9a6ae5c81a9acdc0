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

// patience is how long a kubelet may take for the sandbox of a pod that does not wait. Most take a
// second.
const patience = 5 * time.Second

// awaited counts the pods that wait for an address of a pool without any left. Package why says which
// pools a pod may use.
type awaited struct {
	why.Cluster
	// node returns a node by name.
	node func(name string) (*corev1.Node, bool)
	// usedOut has the names of the pools without an address left.
	usedOut map[string]bool
	// endpoint returns the endpoint of a pod's name.
	endpoint func(namespace, name string) (*holder.Endpoint, bool)
}

// lacksSandbox reports whether a kubelet has been unable to make a sandbox for a pod for some time.
func lacksSandbox(pod *corev1.Pod, now time.Time) bool {
	started := pod.Status.StartTime
	return started != nil && now.Sub(started.Time) > patience && cluster.AwaitsAddress(pod)
}

// networksOf returns namespace/name of each Multus network of a pod.
func (c *awaited) networksOf(pod *corev1.Pod) (networks []string) {
	interfaces, err := selection.Interfaces(pod)
	if err != nil {
		return nil // no network is used before the annotation is corrected
	}
	for _, ifname := range interfaces {
		if n := why.NetworkOf(pod, ifname, c.Settings.ClusterNetwork); n != "" {
			networks = append(networks, n)
		}
	}
	return networks
}

// count returns how many of the pods wait for an address of each pool. A pod that may use several
// pools waits for all of them, and for none while one has an address left.
func (c *awaited) count(pods []corev1.Pod) map[string]int64 {
	count := map[string]int64{}
	for i := range pods {
		c.Nodes = nil // package why looks at all of them for each pod
		if node, ok := c.node(pods[i].Spec.NodeName); ok {
			c.Nodes = []corev1.Node{*node}
		}
		for _, pool := range c.poolsOf(&pods[i]) {
			count[pool]++
		}
	}
	return count
}

// poolsOf returns the pools that a pod waits for, each once.
func (c *awaited) poolsOf(pod *corev1.Pod) (pools []string) {
	interfaces, err := c.Interfaces(pod)
	if err != nil {
		return nil // the pod waits for a correction
	}
	for _, i := range interfaces {
		for _, version := range []int64{4, 6} {
			if i.Error == "" && !c.has(pod, i.Name, version) {
				pools = append(pools, i.WaitsFor(c.Pools, version, func(pool string) bool { return c.usedOut[pool] })...)
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// has reports whether an interface of a pod has an address of the IP version, or keeps one.
func (c *awaited) has(pod *corev1.Pod, ifname string, version int64) bool {
	e, ok := c.endpoint(pod.Namespace, pod.Name)
	return ok && slices.ContainsFunc(e.Record.Of(ifname), func(a lease.EndpointAddress) bool { return a.Addr.Is4() == (version == 4) })
}
