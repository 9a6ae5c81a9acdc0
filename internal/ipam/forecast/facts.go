package forecast

import (
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// Settings holds the agents' settings that decide which pools a pod may use.
type Settings struct {
	EnableIPv4        bool   `json:"enableIPv4"`
	EnableIPv6        bool   `json:"enableIPv6"`
	EnableStatefulSet bool   `json:"enableStatefulSet"`
	PoolChange        string `json:"statefulSetPoolChange"`
	ClusterNetwork    string `json:"clusterNetwork"`
	RoutedNetwork     string `json:"routedNetwork"`
	SharedNamespaces  string `json:"sharedNamespaces"`
	PluginNamespaces  string `json:"pluginNamespaces"`
	// AgentNodes has the labels of the nodes with an agent, as in "a=b,c=d". It is empty if all nodes have one.
	AgentNodes string `json:"agentNodes"`
	// InstallNamespace is the namespace of the agents.
	InstallNamespace string `json:"-"`
	// NoAutomaticPools is set if the agents refuse pods that name a subnet.
	NoAutomaticPools bool `json:"-"`
}

// DefaultSettings returns the settings that an agent has without a configuration.
func DefaultSettings() Settings {
	return Settings{EnableIPv4: true, EnableIPv6: true, EnableStatefulSet: true, PoolChange: "keep", InstallNamespace: "kube-system"}
}

// Facts holds what decides on the addresses of one pod, besides the pod and its node.
type Facts struct {
	Settings Settings
	// Keeping says which pods get the addresses of their predecessors.
	Keeping identity.AddressKeepingRules
	Sources []selection.Source
	// Pools is nil for a user who may not read them. No pool is selected then.
	Pools selection.Pools
	// Reservation returns the name of a SpiderReservedIP that has an address. It may be nil.
	Reservation func(netip.Addr) (name string, ok bool)
	// NamedForOthers counts the addresses of a pool that are kept for other workloads. It may be nil.
	NamedForOthers func(*v2beta1.SpiderIPPool) int64
	// Namespace is the metadata of the pod's namespace. It may be nil.
	Namespace *metav1.PartialObjectMetadata
	// Networks holds the networks by namespace/name. The key "" is the nodes' default network. An absent one is unknown.
	Networks map[string]Network
	// IPAMClaims holds the IPAMClaims that the pod refers to, and those that are generated for its machine, by name.
	IPAMClaims map[string]*ipamclaim.IPAMClaim
	// NICs lists the interfaces that the pod gets without Multus.
	NICs []Attachment
	// ServiceCIDRs returns the networks of Services. It may be nil.
	ServiceCIDRs func() []netip.Prefix
}

// Attachment is what the runtime's request and the pod's other objects say about one interface.
type Attachment struct {
	Name    string
	Network Network
	// Addresses lists the static addresses in the request.
	Addresses []netip.Addr
	IPAMClaim selection.IPAMClaim
	// Profile lists the pools that a ResourceClaim names.
	Profile []string
}

// Gather returns all that the selection of an interface's pools depends on. Without a node, no rule about nodes applies.
func (f *Facts) Gather(pod *selection.Pod, node *corev1.Node, a *Attachment) selection.Input {
	s, namespace := &f.Settings, f.Namespace
	if namespace == nil {
		namespace = &metav1.PartialObjectMetadata{}
	}
	return selection.Input{
		Pod: pod.Object, Decoded: pod, Namespace: namespace, Node: node, Pools: f.Pools, Sources: f.Sources, Reservation: f.Reservation,
		EnableIPv4: s.EnableIPv4, EnableIPv6: s.EnableIPv6, NoAutomaticPools: s.NoAutomaticPools, SwitchesPools: s.PoolChange == "switch",
		ClusterNetwork: s.ClusterNetwork, RoutedNetwork: s.RoutedNetwork, InstallNamespace: s.InstallNamespace,
		Interface: a.Name, Addresses: a.Addresses, IPAMClaim: a.IPAMClaim, Profile: a.Profile,
		DefaultIPv4: a.Network.IPv4, DefaultIPv6: a.Network.IPv6, Config: a.Network.Config,
	}
}

// NetworkOf returns the namespace/name of an interface's Multus network, or "" for the nodes' default network.
func NetworkOf(pod *selection.Pod, ifname, clusterNetwork string) string {
	network, _ := (&selection.Input{Decoded: pod, Interface: ifname, ClusterNetwork: clusterNetwork}).Network()
	return network
}

// NetworkNames returns the namespace/name of each Multus network of a pod. It is empty if the annotation is invalid.
func NetworkNames(pod *selection.Pod, clusterNetwork string) (names []string) {
	interfaces, _ := pod.Interfaces()
	for _, ifname := range interfaces {
		if name := NetworkOf(pod, ifname, clusterNetwork); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// LimitsNodes reports whether a pool's addresses work only on some nodes.
func LimitsNodes(pool *v2beta1.SpiderIPPool) bool {
	return len(pool.Spec.NodeName) > 0 || pool.Spec.NodeAffinity != nil || pool.Spec.PerNode != nil
}

// PoolsByName implements [selection.Pools] with a map.
type PoolsByName map[string]*v2beta1.SpiderIPPool

// Get returns a pool by name.
func (p PoolsByName) Get(name string) (*v2beta1.SpiderIPPool, bool) {
	pool, ok := p[name]
	return pool, ok
}

// List returns all pools.
func (p PoolsByName) List() []*v2beta1.SpiderIPPool { return slices.Collect(maps.Values(p)) }

// Default returns the pools that have spec.default set.
func (p PoolsByName) Default() []*v2beta1.SpiderIPPool {
	return slices.DeleteFunc(p.List(), func(pool *v2beta1.SpiderIPPool) bool { return !pool.Spec.Default })
}

// IsExhausted reports whether the pool's status says that no address is left for another pod. A pool that offers
// no address at all lacks the condition, and an automatic pool grows for its next pod.
func (p PoolsByName) IsExhausted(name string) bool {
	pool, ok := p[name]
	if !ok {
		return false
	}
	isZero := func(count *int64) bool { return count != nil && *count == 0 }
	hasNone := isZero(pool.Status.FreeIPCount) && isZero(pool.Status.HeldIPCount) && !application.IsAutomatic(pool)
	return hasNone || meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionExhausted)
}
