package node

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
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// pools caches the SpiderIPPools and SpiderReservedIPs, and computes which
// addresses of a pool pods may get. Each pool is parsed once per version, when it is
// first used.
type pools struct {
	informer watch.Informer[*v2beta1.SpiderIPPool]
	reserved watch.Informer[*v2beta1.SpiderReservedIP]
	// node returns this agent's Node, nil for none.
	node func() *corev1.Node

	mu sync.Mutex
	// parsed is by pool name.
	parsed map[string]parsedPool
	// excluded are the reserved addresses, as of the object versions in excludedAt.
	excluded   *netipx.IPSet
	excludedAt string
}

// parsedPool is the addresses of a pool without those excluded and reserved.
type parsedPool struct {
	version    string
	subnet     string
	excludedAt string
	ranges     *netipx.IPSet
}

func newPools(clients *crds.Clients, node func() *corev1.Node) *pools {
	return &pools{
		node: node,
		informer: watch.New(clients.IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{
			Slim: slimPool, Indexers: poolIndexers(),
		}),
		reserved: watch.New(clients.ReservedIPs(), &v2beta1.SpiderReservedIP{}, watch.Options[*v2beta1.SpiderReservedIP]{}),
	}
}

// slimPool drops the fields that only users and the controller read: every agent
// caches every pool, and there may be thousands.
func slimPool(pool *v2beta1.SpiderIPPool) {
	pool.TypeMeta = metav1.TypeMeta{}
	maps.DeleteFunc(pool.Annotations, func(key, _ string) bool { return key != v1alpha1.RoutedAnnotation })
	pool.Labels, pool.Finalizers, pool.OwnerReferences = nil, nil, nil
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

// byDefault is the index of the pools with spec.default.
const byDefault = "default"

func poolIndexers() cache.TypedIndexers[*v2beta1.SpiderIPPool] {
	return cache.TypedIndexers[*v2beta1.SpiderIPPool]{byDefault: func(pool *v2beta1.SpiderIPPool) ([]string, error) {
		if pool.Spec.Default {
			return []string{"true"}, nil
		}
		return nil, nil
	}}
}

// Default returns the pools with spec.default, in any order.
func (p *pools) Default() []*v2beta1.SpiderIPPool { return p.informer.By(byDefault, "true") }

// Get returns a pool by name.
func (p *pools) Get(name string) (*v2beta1.SpiderIPPool, bool) { return p.informer.Get(name) }

// of returns the pool that an address is from: the named one, or if that is gone, one that has the
// address. A pool may have been created anew under another name.
func (p *pools) of(addr netip.Addr, named string) (*v2beta1.SpiderIPPool, bool) {
	if pool, ok := p.Get(named); ok {
		return pool, true
	}
	for _, pool := range p.List() {
		if subnet, err := pool.Spec.Prefix(); err != nil || !subnet.Contains(addr) {
			continue
		}
		if ranges, err := p.ranges(pool); err == nil && ranges.Contains(addr) {
			return pool, true
		}
	}
	return nil, false
}

// List returns all pools, in any order.
func (p *pools) List() []*v2beta1.SpiderIPPool { return p.informer.All() }

// ranges returns the addresses of the pool that pods of this node may get.
func (p *pools) ranges(pool *v2beta1.SpiderIPPool) (*netipx.IPSet, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.parseReserved(); err != nil {
		return nil, err
	}
	spec := p.local(pool)
	if c, ok := p.parsed[pool.Name]; ok && c.subnet == spec.Subnet && c.version == pool.ResourceVersion && c.excludedAt == p.excludedAt {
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
	p.parsed[pool.Name] = parsedPool{version: pool.ResourceVersion, subnet: spec.Subnet, excludedAt: p.excludedAt, ranges: ranges}
	return ranges, nil
}

// parseReserved brings p.excluded up to date. Objects that are being deleted reserve
// nothing. The caller holds p.mu.
func (p *pools) parseReserved() error {
	reserved := slices.DeleteFunc(p.reserved.All(), func(r *v2beta1.SpiderReservedIP) bool {
		return r.DeletionTimestamp != nil
	})
	var versions []string
	for _, r := range reserved {
		versions = append(versions, string(r.UID)+r.ResourceVersion)
	}
	slices.Sort(versions)
	at := strings.Join(versions, " ")
	if at == p.excludedAt && p.excluded != nil {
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
	p.excluded, p.excludedAt = excluded, at
	return nil
}

// forget drops the parsed ranges of a pool that is not in use any more.
func (p *pools) forget(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.parsed, name)
}

// fullyLeased reports whether the pool's status says that nodes lease every address, so that they
// have to share the free ones. No other node can use a part.
func fullyLeased(pool *v2beta1.SpiderIPPool) bool {
	return !isCut(pool) && meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionScarce)
}
