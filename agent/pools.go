package agent

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// poolCache caches the SpiderIPPools and SpiderReservedIPs, and computes which addresses of a pool pods may get.
// Each pool is parsed once per version, when it is first used.
type poolCache struct {
	informer    watch.Informer[*v2beta1.SpiderIPPool]
	reservedIPs watch.Informer[*v2beta1.SpiderReservedIP]
	// node returns this agent's Node, or nil if it is not cached.
	node func() *corev1.Node

	mu     sync.Mutex
	parsed map[string]parsedPool
	// excluded holds the addresses of all SpiderReservedIPs. excludedVersions lists the UIDs and
	// resourceVersions of those objects, to detect when the set is outdated.
	excluded         *netipx.IPSet
	excludedVersions string
}

// parsedPool holds the assignable addresses of a pool (without excluded and reserved ones), and the inputs
// that they were computed from.
type parsedPool struct {
	version          string
	subnet           string
	excludedVersions string
	ranges           *netipx.IPSet
}

func newPoolCache(clients *crds.Clients, node func() *corev1.Node) *poolCache {
	return &poolCache{
		node: node,
		informer: watch.New(clients.IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{
			Slim: SlimPool, Indexers: PoolIndexers(),
		}),
		reservedIPs: watch.New(clients.ReservedIPs(), &v2beta1.SpiderReservedIP{}, watch.Options[*v2beta1.SpiderReservedIP]{}),
	}
}

// SlimPool drops the fields that only users and the controller read: every agent
// caches every pool, and there may be thousands.
func SlimPool(pool *v2beta1.SpiderIPPool) {
	pool.TypeMeta = metav1.TypeMeta{}
	maps.DeleteFunc(pool.Annotations, func(key, _ string) bool {
		domain, _, _ := strings.Cut(key, "/")
		return !strings.HasSuffix(domain, "holdfast.dev")
	})
	pool.Finalizers, pool.OwnerReferences = nil, nil
	if !application.IsAutomatic(pool) {
		pool.Labels = nil
	}
	status := v2beta1.IPPoolStatus{AllocatedIPCount: pool.Status.AllocatedIPCount}
	for _, of := range []string{v2beta1.ConditionScarce, v2beta1.ConditionSurveyed, v2beta1.ConditionPartsShared} {
		if c := meta.FindStatusCondition(pool.Status.Conditions, of); c != nil {
			_, because, _ := strings.Cut(c.Message, v2beta1.ScarceBecause)
			status.Conditions = append(status.Conditions, metav1.Condition{
				Type: c.Type, Status: c.Status, LastTransitionTime: c.LastTransitionTime, ObservedGeneration: c.ObservedGeneration,
				Message: because,
			})
		}
	}
	pool.Status = status
}

const defaultPoolIndex, routerIndex = "default", "router"

// PoolIndexers returns the indexes of the cache of pools.
func PoolIndexers() cache.TypedIndexers[*v2beta1.SpiderIPPool] {
	return cache.TypedIndexers[*v2beta1.SpiderIPPool]{defaultPoolIndex: func(pool *v2beta1.SpiderIPPool) ([]string, error) {
		if pool.Spec.Default {
			return []string{"true"}, nil
		}
		return nil, nil
	}, routerIndex: func(pool *v2beta1.SpiderIPPool) (routers []string, _ error) {
		for _, addr := range selection.RoutersOf(&pool.Spec) {
			routers = append(routers, addr.String())
		}
		return routers, nil
	}, application.PoolIndex: application.IndexPool}
}

// routersAmong returns the routers whose addresses are in a set. Its time grows with the routers, and not with the pools.
func (p *poolCache) routersAmong(isInSet func(netip.Addr) bool) selection.Routers {
	var naming []*v2beta1.SpiderIPPool
	for _, text := range p.informer.GetTypedIndexer().ListIndexFuncValues(routerIndex) {
		if addr, err := netip.ParseAddr(text); err == nil && isInSet(addr) {
			naming = append(naming, p.informer.By(routerIndex, text)...)
		}
	}
	return selection.FindRouters(naming)
}

// Default returns the pools with spec.default, in any order.
func (p *poolCache) Default() []*v2beta1.SpiderIPPool { return p.informer.By(defaultPoolIndex, "true") }

// Get returns a pool by name.
func (p *poolCache) Get(name string) (*v2beta1.SpiderIPPool, bool) { return p.informer.Get(name) }

// findPoolOfAddress returns the pool in which an address counts ([selection.PoolNow]). poolName is the recorded one.
func (p *poolCache) findPoolOfAddress(addr netip.Addr, poolName string) (*v2beta1.SpiderIPPool, bool) {
	recorded, _ := p.Get(poolName)
	pool := selection.PoolNow(addr, recorded, func() []*v2beta1.SpiderIPPool {
		return slices.DeleteFunc(p.List(), func(pool *v2beta1.SpiderIPPool) bool {
			subnet, err := p.poolSpecForThisNode(pool).Prefix()
			return err != nil || !subnet.Contains(addr)
		})
	})
	return pool, pool != nil
}

// List returns all pools, in any order.
func (p *poolCache) List() []*v2beta1.SpiderIPPool { return p.informer.All() }

// assignableAddresses returns the addresses of the pool that pods of this node may get. It includes those of routers,
// which a pod gets by naming them.
func (p *poolCache) assignableAddresses(pool *v2beta1.SpiderIPPool) (*netipx.IPSet, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.refreshReservedAddresses(); err != nil {
		return nil, err
	}
	spec := p.poolSpecForThisNode(pool)
	if c, ok := p.parsed[pool.Name]; ok && c.subnet == spec.Subnet && c.version == pool.ResourceVersion && c.excludedVersions == p.excludedVersions {
		return c.ranges, nil
	}
	ips, err := spec.Addresses()
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", pool.Name, err)
	}
	var b netipx.IPSetBuilder
	b.AddSet(ips)
	b.RemoveSet(p.excluded)
	ranges, err := b.IPSet()
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", pool.Name, err)
	}
	if p.parsed == nil {
		p.parsed = map[string]parsedPool{}
	}
	p.parsed[pool.Name] = parsedPool{version: pool.ResourceVersion, subnet: spec.Subnet, excludedVersions: p.excludedVersions, ranges: ranges}
	return ranges, nil
}

// refreshReservedAddresses brings p.excluded up to date. Objects that are being deleted reserve
// nothing. The caller holds p.mu.
func (p *poolCache) refreshReservedAddresses() error {
	reserved := slices.DeleteFunc(p.reservedIPs.All(), func(r *v2beta1.SpiderReservedIP) bool {
		return r.DeletionTimestamp != nil
	})
	var versions []string
	for _, r := range reserved {
		versions = append(versions, string(r.UID)+r.ResourceVersion)
	}
	slices.Sort(versions)
	at := strings.Join(versions, " ")
	if at == p.excludedVersions && p.excluded != nil {
		return nil
	}
	var b netipx.IPSetBuilder
	for _, r := range reserved {
		set, err := r.Spec.Addresses()
		if err != nil {
			return fmt.Errorf("reserved addresses %s: %w", r.Name, err)
		}
		b.AddSet(set)
	}
	excluded, err := b.IPSet()
	if err != nil {
		return err
	}
	p.excluded, p.excludedVersions = excluded, at
	return nil
}

// findReservation returns the name of a SpiderReservedIP that contains the address.
func (p *poolCache) findReservation(addr netip.Addr) (name string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.refreshReservedAddresses() != nil || !p.excluded.Contains(addr) {
		return "", false
	}
	for _, r := range p.reservedIPs.All() {
		if set, err := r.Spec.Addresses(); err == nil && r.DeletionTimestamp == nil && set.Contains(addr) {
			return r.Name, true
		}
	}
	return "", false
}

func (p *poolCache) forgetParsedPool(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.parsed, name)
}

// isFullyLeased reports whether the pool's status says that every address is leased to some node. Nodes then
// have to share the addresses that no pod uses. The result is false for a pool with spec.perNode, because no
// node can use another node's subnet.
func isFullyLeased(pool *v2beta1.SpiderIPPool) bool {
	return !isPoolSplitPerNode(pool) && meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionScarce)
}

// isPoolSplitPerNode reports whether the pool is divided into one subnet for each node (spec.perNode). Such a
// subnet is called the node's part.
func isPoolSplitPerNode(pool *v2beta1.SpiderIPPool) bool { return pool.Spec.PerNode != nil }

// isSameSpec reports whether two copies are of the same pool, and of the same generation of its spec.
func isSameSpec(x, y *v2beta1.SpiderIPPool) bool {
	return x.Name == y.Name && x.UID == y.UID && x.Generation == y.Generation
}

// nodesShareSubnetOfPool reports whether the status of a pool with spec.perNode says that several nodes share one
// subnet. That happens if their labels give them the same node number.
func nodesShareSubnetOfPool(pool *v2beta1.SpiderIPPool) bool {
	return meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionPartsShared)
}

// poolSpecForThisNode returns the spec of a pool as it applies to this node. For a pool with spec.perNode,
// the spec covers only this node's subnet. If the node has no such subnet, the spec lists no addresses; pool
// selection then tells the pod why.
func (p *poolCache) poolSpecForThisNode(pool *v2beta1.SpiderIPPool) *v2beta1.IPPoolSpec {
	if !isPoolSplitPerNode(pool) {
		return &pool.Spec
	}
	if node := p.node(); node != nil {
		if part, err := pool.Spec.OnNode(node.Labels); err == nil {
			return part
		}
	}
	return &v2beta1.IPPoolSpec{Subnet: pool.Spec.Subnet}
}
