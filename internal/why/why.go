// Package why says which pools a pod may get its addresses from, in which order, and why not from
// others. It asks package selection, as an agent does. It is a pure function of API objects.
package why

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	schedulinghelper "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

// Cluster has the objects that the answer depends on besides the pod.
type Cluster struct {
	Settings Settings
	Pools    Pools
	// Nodes are all nodes on which a pod may run.
	Nodes []corev1.Node
	// Namespaces are by name.
	Namespaces map[string]*metav1.PartialObjectMetadata
	// Networks are by namespace/name; the nodes' own has an empty name.
	Networks map[string]Network
	// Free has the number of addresses that any node can lease, by pool.
	Free map[string]int64
	// Claims are by pod.
	Claims map[*corev1.Pod]Claims
}

// Claims are the cards in the ResourceClaims of a pod, and its IPAMClaims by interface.
type Claims struct {
	Cards []dranet.Card
	IPAM  map[string]selection.IPAMClaim
}

// Interface is the answer for one interface of a pod, on some nodes.
type Interface struct {
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	Name      string `json:"interface"`
	Network   string `json:"network,omitempty"`
	// Nodes are the nodes for which the answer holds, none for all.
	Nodes []string `json:"nodes,omitempty"`
	// From is where the pools are named.
	From string `json:"from,omitempty"`
	// Pools are the pools in question: first the usable ones, in the order in which they are tried.
	Pools []Pool `json:"pools,omitempty"`
	// Error is why the interface gets no address.
	Error string `json:"error,omitempty"`
	// Foreign is set if another IPAM serves the interface.
	Foreign bool `json:"foreign,omitempty"`
	// Asks are the static addresses that the pod names for the interface.
	Asks []netip.Addr `json:"asks,omitempty"`
	// Has are the addresses that the interface has or keeps.
	Has []Address `json:"has,omitempty"`
}

// Pool is a pool in question.
type Pool struct {
	Name string `json:"name"`
	// Free is the number of addresses that any node can lease.
	Free int64 `json:"free"`
	// Refused is why the pool cannot be used.
	Refused string `json:"refused,omitempty"`
}

// Pools is a [selection.Pools] of a list.
type Pools map[string]*v2beta1.SpiderIPPool

// Get returns a pool by name.
func (p Pools) Get(name string) (*v2beta1.SpiderIPPool, bool) { pool, ok := p[name]; return pool, ok }

// List returns all pools.
func (p Pools) List() []*v2beta1.SpiderIPPool {
	all := make([]*v2beta1.SpiderIPPool, 0, len(p))
	for _, pool := range p {
		all = append(all, pool)
	}
	return all
}

// Default returns the pools with spec.default.
func (p Pools) Default() []*v2beta1.SpiderIPPool {
	return slices.DeleteFunc(p.List(), func(pool *v2beta1.SpiderIPPool) bool { return !pool.Spec.Default })
}

// Interfaces returns the answers for all interfaces of a pod. There are several for an interface if
// the answer differs between the nodes on which the pod may run.
func (c *Cluster) Interfaces(pod *corev1.Pod) ([]Interface, error) {
	if pod.Spec.HostNetwork {
		return nil, fmt.Errorf("pod %s uses the addresses of its node (hostNetwork)", pod.Name)
	}
	names, err := selection.Interfaces(pod)
	if err != nil {
		return nil, err
	}
	for _, card := range c.Claims[pod].Cards {
		if card.Profile != "" {
			names = append(names, card.Interface)
		}
	}
	nodes := c.nodesOf(pod)
	var all []Interface
	for _, name := range names {
		var answers []Interface
		for i := range nodes {
			answer := c.on(pod, name, &nodes[i])
			same := slices.IndexFunc(answers, func(a Interface) bool { return equal(&a, &answer) })
			if same < 0 {
				answers = append(answers, answer)
				same = len(answers) - 1
			}
			answers[same].Nodes = append(answers[same].Nodes, nodes[i].Name)
		}
		if len(answers) == 1 {
			answers[0].Nodes = nil
		}
		all = append(all, answers...)
	}
	return all, nil
}

// nodesOf returns the node of a pod, or the nodes on which the scheduler may put it by its selector,
// affinity and tolerations.
func (c *Cluster) nodesOf(pod *corev1.Pod) []corev1.Node {
	nodes := slices.DeleteFunc(slices.Clone(c.Nodes), func(n corev1.Node) bool {
		if pod.Spec.NodeName != "" {
			return n.Name != pod.Spec.NodeName
		}
		allowed, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(&n)
		_, repelled := schedulinghelper.FindMatchingUntoleratedTaint(klog.Logger{}, n.Spec.Taints, pod.Spec.Tolerations, keepsPodsOut, true)
		return err != nil || !allowed || repelled
	})
	if len(nodes) == 0 { // not known, or no node fits yet
		return []corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: pod.Spec.NodeName, Labels: pod.Spec.NodeSelector}}}
	}
	return nodes
}

// keepsPodsOut reports whether a taint is one of an administrator. Kubernetes' own come and go with
// the state of the node.
func keepsPodsOut(t *corev1.Taint) bool {
	return t.Effect != corev1.TaintEffectPreferNoSchedule && !strings.HasPrefix(t.Key, "node.kubernetes.io/")
}

func equal(x, y *Interface) bool {
	return x.Error == y.Error && x.From == y.From && slices.Equal(x.Pools, y.Pools)
}

// on returns the answer for an interface on a node.
func (c *Cluster) on(pod *corev1.Pod, ifname string, node *corev1.Node) Interface {
	in := selection.Input{
		Pod: pod, Namespace: c.Namespaces[pod.Namespace], Node: node, Interface: ifname, Pools: c.Pools,
		EnableIPv4: c.Settings.EnableIPv4, EnableIPv6: c.Settings.EnableIPv6,
		ClusterNetwork: c.Settings.ClusterNetwork, InstallNamespace: c.Settings.InstallNamespace, IPAMClaim: c.Claims[pod].IPAM[ifname],
	}
	if in.Namespace == nil {
		in.Namespace = &metav1.PartialObjectMetadata{}
	}
	network := c.Networks[NetworkOf(pod, ifname, c.Settings.ClusterNetwork)]
	for _, card := range c.Claims[pod].Cards {
		if card.Interface == ifname {
			in.Profile, network = dranet.Pools(card.Profile), Network{Name: dranet.Driver}
		}
	}
	in.DefaultIPv4, in.DefaultIPv6 = network.IPv4, network.IPv6
	answer := Interface{Namespace: pod.Namespace, Pod: pod.Name, Name: ifname, Network: network.Name}
	if network.Missing {
		answer.Error = fmt.Sprintf("there is no NetworkAttachmentDefinition %s: create it, or name another one", network.Name)
		return answer
	}
	if network.IPAM != "" && network.IPAM != ourIPAM {
		answer.Foreign = true
		answer.Error = fmt.Sprintf("its network %s gets its addresses from the plugin %s, not from pools", cmp.Or(network.Name, "of the nodes"), network.IPAM)
		return answer
	}
	err := in.CheckNetwork(c.Settings.SharedNamespaces)
	if err == nil {
		var chosen selection.Selection
		chosen, err = selection.Select(in)
		answer.From = chosen.From
		for _, choice := range chosen.Chosen {
			answer.From = fmt.Sprintf("%s, which asks for %s", choice.From, choice.Addr)
			if len(in.IPAMClaim.IPs) == 0 { // the addresses of a claim are kept for its pod
				answer.Asks = append(answer.Asks, choice.Addr)
			}
		}
		for _, pool := range slices.Concat(chosen.IPv4, chosen.IPv6) {
			answer.Pools = append(answer.Pools, Pool{Name: pool.Name, Free: c.Free[pool.Name]})
		}
		c.refuse(&answer, chosen.Refused)
	}
	c.fail(&answer, err)
	return answer
}

// NetworkOf returns namespace/name of the Multus network of an interface, or an empty text for the
// nodes' own.
func NetworkOf(pod *corev1.Pod, ifname, clusterNetwork string) string {
	in := selection.Input{Pod: pod, Interface: ifname, ClusterNetwork: clusterNetwork}
	network, err := in.Network()
	if err != nil {
		return ""
	}
	return network
}

func (c *Cluster) refuse(a *Interface, refused []selection.Refusal) {
	for _, r := range refused {
		a.Pools = append(a.Pools, Pool{Name: r.Pool, Free: c.Free[r.Pool], Refused: r.Reason})
	}
}

// fail adds the error with which an agent would refuse the pod.
func (c *Cluster) fail(a *Interface, err error) {
	if err == nil {
		return
	}
	a.Error = err.Error()
	if refused, ok := errors.AsType[*selection.RefusedError](err); ok {
		c.refuse(a, refused.Refused)
		a.From, a.Error = refused.From, "no pool that is named can be used: correct that, or name another pool"
	}
	a.Error = strings.TrimPrefix(a.Error, "wrong input: ")
}
