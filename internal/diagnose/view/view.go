// Package view holds a cluster's objects in the one shape from which the kubectl plugin answers. A reader adds each list
// when a command first needs it, and each object is decoded once. The package makes no request.
package view

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Cluster holds what has been read of a cluster, which may be a part of each kind. A field is nil until its kind has been
// read, and so stays nil for a kind that the user may not read. Objects of a namespace have the key "namespace/name".
type Cluster struct {
	// StoredPools has all SpiderIPPools, and Pools the valid ones.
	StoredPools []*v2beta1.SpiderIPPool
	Pools       []Pool
	Routers     selection.Routers
	// StoredReservations has all SpiderReservedIPs, and Reserved those that are not being deleted.
	StoredReservations []*v2beta1.SpiderReservedIP
	Reserved           []Pool
	// Blocks has the valid IPBlocks by prefix, and InvalidBlocks the others by name.
	Blocks        map[netip.Prefix]lease.Block
	InvalidBlocks map[string]*ipblock.Object

	Endpoints    map[string]Endpoint
	Pods         map[string]*Pod
	StatefulSets map[string]keep.StatefulSet
	Nodes        []*corev1.Node
	// NamespaceLabels is read only if a pool or a subnet selects by them.
	NamespaceLabels map[string]map[string]string
	// Journals holds, by node name, the journals of the agents that answered.
	Journals map[string][]JournalEntry
	// SilentNodes has the nodes whose agent was asked for its journal, and is missing or did not answer.
	SilentNodes []string
}

// Pod is a pod. Decoded is the zero value if the pod cannot have addresses.
type Pod struct {
	*corev1.Pod
	Decoded holder.Pod
}

// Endpoint is a SpiderEndpoint, which may be invalid or being deleted.
type Endpoint struct {
	*holder.Endpoint
	Stored *v2beta1.SpiderEndpoint
}

// JournalEntry is an entry of a node's journal, as `holdfast journal` prints it.
type JournalEntry struct {
	lessee.Entry
	FreeAt time.Time `json:"freeAt"`
}

// Pool is a set of addresses with a name.
type Pool struct {
	Name      string
	Addresses *netipx.IPSet
	// Parts is the pool's spec.perNode. If it is set, the pool offers only the addresses inside those parts.
	Parts *v2beta1.PerNode
	Origin
	// Stored is nil for a reservation.
	Stored *v2beta1.SpiderIPPool
}

// Origin names the subnet of a pool, and the application of an automatic pool.
type Origin struct {
	Subnet      string `json:"subnet,omitempty"`
	Application string `json:"application,omitempty"`
}

// NewPool returns the addresses and the origin of a SpiderIPPool. The error says why the pool is invalid.
func NewPool(stored *v2beta1.SpiderIPPool) (pool Pool, err error) {
	pool = Pool{Name: stored.Name, Parts: stored.Spec.PerNode, Subnet: stored.Labels[application.LabelSubnet], Stored: stored}
	if application.IsAutomatic(stored) {
		pool.Application = application.KeyOfPool(stored).Application.String()
	}
	pool.Addresses, err = stored.Spec.Addresses()
	return pool, err
}

// Waiting returns the number of pods that wait for an exhausted pool, by its status.
func (p *Pool) Waiting() int64 { return *cmp.Or(p.Stored.Status.WaitingPodCount, new(int64)) }

// SetPools stores the list of all pools.
func (c *Cluster) SetPools(all []*v2beta1.SpiderIPPool) {
	c.StoredPools, c.Pools, c.Routers = all, []Pool{}, selection.FindRouters(all)
	for _, stored := range all {
		if pool, err := NewPool(stored); err == nil {
			c.Pools = append(c.Pools, pool)
		}
	}
}

// SetReservations stores the list of all reservations.
func (c *Cluster) SetReservations(all []*v2beta1.SpiderReservedIP) {
	c.StoredReservations, c.Reserved = all, []Pool{}
	for _, stored := range all {
		if set, _ := stored.Spec.Addresses(); stored.DeletionTimestamp == nil { // The valid items count.
			c.Reserved = append(c.Reserved, Pool{Name: stored.Name, Addresses: set})
		}
	}
}

// AddBlocks adds a list of blocks. Here and in the other methods, an empty list marks the kind as read.
func (c *Cluster) AddBlocks(list []*v1alpha1.IPBlock) {
	if c.Blocks == nil {
		c.Blocks, c.InvalidBlocks = map[netip.Prefix]lease.Block{}, map[string]*ipblock.Object{}
	}
	for _, stored := range list {
		if b := ipblock.DecodeForCache(stored); b.Err != nil {
			c.InvalidBlocks[b.Name] = b
		} else {
			c.Blocks[b.Block.Prefix()] = b.Block
		}
	}
}

// AddEndpoints adds a list of SpiderEndpoints.
func (c *Cluster) AddEndpoints(list []*v2beta1.SpiderEndpoint) {
	add(&c.Endpoints, list, func(e *v2beta1.SpiderEndpoint) Endpoint { return Endpoint{holder.NewEndpoint(e), e} })
}

// AddPods adds a list of pods.
func (c *Cluster) AddPods(list []*corev1.Pod) {
	add(&c.Pods, list, func(pod *corev1.Pod) *Pod {
		decoded, _ := holder.PodOf(pod)
		return &Pod{pod, decoded}
	})
}

// AddStatefulSets adds a list of StatefulSets.
func (c *Cluster) AddStatefulSets(list []*appsv1.StatefulSet) {
	add(&c.StatefulSets, list, keep.StatefulSetOf)
}

func add[S metav1.Object, T any](to *map[string]T, list []S, decode func(S) T) {
	if *to == nil {
		*to = make(map[string]T, len(list))
	}
	for _, stored := range list {
		(*to)[stored.GetNamespace()+"/"+stored.GetName()] = decode(stored)
	}
}

// InOrder returns the objects of a kind in the order of their keys.
func InOrder[T any](objects map[string]T) (all []T) {
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		all = append(all, objects[key])
	}
	return all
}

// BlockOf returns the block of an address, or the zero Block.
func (c *Cluster) BlockOf(addr netip.Addr) *lease.Block { return new(c.Blocks[lease.BlockOf(addr)]) }

// EffectiveEndpoint returns the endpoint of a pod's name or a virtual machine. It returns nil for one that is invalid or
// being deleted, and so has no effect on pods.
func (c *Cluster) EffectiveEndpoint(key string) *lease.Endpoint {
	if e, ok := c.Endpoints[key]; ok && e.Err == nil && e.DeletionTimestamp == nil {
		return &e.Record
	}
	return nil
}

// EffectiveEndpoints returns every [Cluster.EffectiveEndpoint], in the order of their keys.
func (c *Cluster) EffectiveEndpoints() (all []lease.Endpoint) {
	for _, key := range slices.Sorted(maps.Keys(c.Endpoints)) {
		if e := c.EffectiveEndpoint(key); e != nil {
			all = append(all, *e)
		}
	}
	return all
}

// Evidence returns the objects that show who has an address, for [holder.Find].
func (c *Cluster) Evidence() holder.ClusterObjects {
	objects := holder.ClusterObjects{Blocks: InOrder(c.InvalidBlocks), PodsListed: c.Pods != nil}
	for _, b := range c.Blocks {
		objects.Blocks = append(objects.Blocks, &ipblock.Object{Block: b})
	}
	for _, e := range InOrder(c.Endpoints) {
		objects.Endpoints = append(objects.Endpoints, e.Endpoint)
	}
	for _, p := range InOrder(c.Pods) {
		if p.Decoded.UID != "" {
			objects.Pods = append(objects.Pods, p.Decoded)
		}
	}
	return objects
}

// FindConflicts returns the conflicts in the subnets of the pools. It needs the pods of all namespaces.
func (c *Cluster) FindConflicts() []survey.Conflict {
	objects := c.Evidence()
	return survey.FindUsers(objects.Pods, objects.Endpoints).Conflicts(c.StoredPools, c.Nodes, func(name string) map[string]string { return c.NamespaceLabels[name] })
}
