package admission

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"go4.org/netipx"
	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// maxSingleReads limits how many blocks, and the endpoints of how many nodes, are fetched individually
	// for one pool. Above the limit, all blocks or all endpoints are listed instead.
	maxSingleReads = 256
	// maxConcurrentReads is how many reads of blocks or endpoints run in parallel.
	maxConcurrentReads = 8
	// poolPageSize is the page size for listing pools. It is small because each pool's status may take a
	// megabyte.
	poolPageSize = 50
)

// apiReader reads from the API server which pods use which addresses. All its reads are quorum reads.
type apiReader struct{ kinds *crds.Clients }

// poolScope decides whether a pod's address counts as assigned from one particular pool. The zero value
// accepts addresses from any pool.
type poolScope struct {
	pool string
	// otherPools holds the names of all other pools, and otherAddrs holds their addresses.
	otherPools map[string]bool
	otherAddrs *netipx.IPSet
}

// newPoolScope returns the scope of the named pool. all lists the cluster's pools, and may include that pool.
func newPoolScope(pool string, all []v2beta1.SpiderIPPool) poolScope {
	s := poolScope{pool: pool, otherPools: map[string]bool{}}
	s.otherAddrs = buildSet(nil, func(b *netipx.IPSetBuilder) {
		for i := range all {
			if all[i].Name == pool {
				continue
			}
			s.otherPools[all[i].Name] = true
			if addrs, err := all[i].Spec.Addresses(); err == nil {
				b.AddSet(addrs)
			}
		}
	})
	return s
}

// includesPool reports whether an address that a pod got from the named pool counts for this scope's pool. It
// does unless the name belongs to another existing pool, because a deleted pool may have been recreated under
// a new name.
func (s *poolScope) includesPool(named string) bool { return !s.otherPools[named] }

// prefersFullList reports whether one cluster-wide list should replace n single reads. It is always false for
// the static addresses of a workload, which are not tied to a pool and are named one by one.
func (s *poolScope) prefersFullList(n int) bool { return s.pool != "" && n > maxSingleReads }

// findHolders returns, for each address, the pods that use it or for which it is kept, ordered by
// [holder.Compare]. An address is in use while
//
//   - it is pinned for a StatefulSet's pod or a virtual machine, running or not, or
//   - it is leased to a node, and the endpoint of a pod on this node has it.
//
// Pins and endpoints are written before the pod gets the address, or within a second after. With the chart
// value ipam.endpoints=statefulset, other pods have no endpoint, and their addresses do not count. The pool's
// status is not used, because it lags behind. All addresses of an invalid block count as in use.
//
// A pin on an address that another pool also contains counts, unless the pod's endpoint names that other
// pool. So an overlap can be removed while the other pool is in use.
//
// The cost depends on the number of addresses, not on the size of a pool or a namespace. findHolders fetches
// the blocks of the addresses. Then it lists, by field selector, the endpoints of each node that leases an
// unpinned address among them.
func (r apiReader) findHolders(ctx context.Context, addrs *netipx.IPSet, scope poolScope) (map[netip.Addr][]addressHolder, error) {
	blocks, err := r.fetchBlocks(ctx, addrs, scope)
	if err != nil {
		return nil, err
	}
	pins, err := r.pinEvidence(ctx, scope, blocks, addrs)
	if err != nil {
		return nil, err
	}
	all := map[netip.Addr][]addressHolder{}
	unpinned := buildSet(addrs, func(b *netipx.IPSetBuilder) {
		for addr, c := range pins.Holders() {
			all[addr] = []addressHolder{{Evidence: c}}
			b.Remove(addr)
		}
	})
	nodes := map[string]bool{}
	for _, b := range blocks {
		for _, node := range lesseeNames(&b.Block, unpinned) {
			nodes[node] = true
		}
		for _, p := range b.Block.Pins {
			if h := all[p.Addr]; len(h) > 0 {
				h[0].releasing = p.Releasing
			}
		}
	}
	err = r.eachEndpointOnNodes(ctx, slices.Sorted(maps.Keys(nodes)), scope, func(e *v2beta1.SpiderEndpoint) {
		for _, c := range holder.NewEndpoint(e).Evidence {
			if unpinned.Contains(c.Addr) && scope.includesPool(c.Pool) {
				all[c.Addr] = append(all[c.Addr], addressHolder{Evidence: c})
			}
		}
	})
	for _, list := range all {
		slices.SortFunc(list, func(x, y addressHolder) int { return holder.Compare(x.Evidence, y.Evidence) })
	}
	return all, err
}

// evidenceByAddr maps each address to the evidence that a pod or a virtual machine holds it.
type evidenceByAddr = map[netip.Addr]holder.Evidence

// pinEvidence returns the evidence that the blocks' pins give for addrs. It skips the pins of single pods,
// because only the endpoint shows whether such a pod has the address.
func (r apiReader) pinEvidence(ctx context.Context, scope poolScope, blocks []*ipblock.Object, addrs *netipx.IPSet) (*holder.Table, error) {
	var table holder.Table
	for _, b := range blocks {
		if b.Err != nil {
			addInvalidBlock(&table, b.Name, addrs)
		}
		for _, c := range holder.OfBlock(&b.Block) {
			if !addrs.Contains(c.Addr) || c.Holder.Kind == lease.KindPod {
				continue
			}
			ours := true
			if scope.otherAddrs != nil && scope.otherAddrs.Contains(c.Addr) && c.Holder.Lasts() {
				var err error
				if ours, err = r.isPinFromPool(ctx, scope, &c); err != nil {
					return nil, err
				}
			}
			if ours {
				table.Add(c)
			}
		}
	}
	return &table, nil
}

// addInvalidBlock marks the addresses of an invalid block as in use by an unknown holder.
func addInvalidBlock(table *holder.Table, block string, addrs *netipx.IPSet) {
	prefix, err := lease.ParseName(block)
	if err != nil {
		return // A block with an invalid name contains no address.
	}
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if addrs.Contains(addr) {
			table.Add(holder.Evidence{Addr: addr, Unknown: "IPBlock " + block + " is invalid", Pinned: true})
		}
	}
}

// usersOfPool returns the pods that use an address of the pool, according to pins and endpoints. others are
// the other pools of its subnet. It lists all endpoints, so it is used only when a pool is deleted.
func (r apiReader) usersOfPool(ctx context.Context, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (evidenceByAddr, error) {
	scope := newPoolScope(pool.Name, others)
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		addrs = &netipx.IPSet{} // An invalid pool assigns no address.
	}
	blocks, err := r.fetchBlocks(ctx, addrs, scope)
	if err != nil {
		return nil, err
	}
	table, err := r.pinEvidence(ctx, scope, blocks, addrs)
	if err != nil {
		return nil, err
	}
	err = r.listEndpoints(ctx, "", func(e *v2beta1.SpiderEndpoint) {
		for _, c := range holder.NewEndpoint(e).Evidence {
			inScope := addrs.Contains(c.Addr) && scope.includesPool(c.Pool)
			if c.Pool == pool.Name || inScope {
				table.Add(c)
			}
		}
	})
	return onlyWorkloads(maps.Collect(table.Holders())), err
}

// onlyWorkloads removes the addresses of nodes and external hosts from the map, and returns the map.
func onlyWorkloads(all evidenceByAddr) evidenceByAddr {
	maps.DeleteFunc(all, func(_ netip.Addr, c holder.Evidence) bool { return !isHeldByWorkload(&c) })
	return all
}

// isHeldByWorkload reports whether the evidence names a pod or a virtual machine.
func isHeldByWorkload(c *holder.Evidence) bool {
	return c.Holder.Lasts() || c.Holder.Kind == lease.KindPod
}

// Users returns the pods that use an address of the pool. others are the other pools of its subnet.
//
// Deprecated: nothing in Holdfast needs it.
func Users(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (map[netip.Addr]string, error) {
	all, err := apiReader{kinds}.usersOfPool(ctx, pool, others)
	names := map[netip.Addr]string{}
	for addr, c := range all {
		names[addr] = c.Name()
	}
	return names, err
}

// inUseErrors returns the error for a pool update that drops addresses in use, or nil if users is empty.
func inUseErrors(is *v2beta1.SpiderIPPool, users evidenceByAddr) field.ErrorList {
	if len(users) == 0 {
		return nil
	}
	lowest := slices.MinFunc(slices.Collect(maps.Keys(users)), netip.Addr.Compare)
	at := field.NewPath("spec", "ips")
	if still, err := addressesBeforeExclusion(is); err == nil && still.Contains(lowest) {
		at = field.NewPath("spec", "excludeIPs")
	}
	return field.ErrorList{field.Forbidden(at, fmt.Sprintf(
		"pool %q would lose addresses in use: %s: keep them, or delete these pods (scale their StatefulSets down) first; spec.disable stops further assignments",
		is.Name, formatHolders(users)))}
}

// formatHolders formats the first few addresses, each with its holder, for a message.
func formatHolders(users evidenceByAddr) string {
	var named []string
	for _, addr := range slices.SortedFunc(maps.Keys(users), netip.Addr.Compare) {
		c := users[addr]
		named = append(named, fmt.Sprintf("%s (%s)", addr, &c))
	}
	return holder.Abbreviate(named, maxListed)
}

// listPools returns all pools, without their status.
func (r apiReader) listPools(ctx context.Context) ([]v2beta1.SpiderIPPool, error) {
	var pools []v2beta1.SpiderIPPool
	err := kube.Each(ctx, r.kinds.IPPools().List, metav1.ListOptions{Limit: poolPageSize}, func(p *v2beta1.SpiderIPPool) {
		slim := *p
		slim.Status = v2beta1.IPPoolStatus{}
		pools = append(pools, slim)
	})
	if err != nil {
		return nil, fmt.Errorf("list pools: %w", err)
	}
	return pools, nil
}

// listReservedAddresses returns the addresses of all SpiderReservedIPs.
func (r apiReader) listReservedAddresses(ctx context.Context) (*netipx.IPSet, error) {
	list, err := r.kinds.ReservedIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list SpiderReservedIPs: %w", err)
	}
	return buildSet(nil, func(b *netipx.IPSetBuilder) {
		for i := range list.Items {
			if addrs, _ := list.Items[i].Spec.Addresses(); addrs != nil && list.Items[i].DeletionTimestamp == nil {
				b.AddSet(addrs)
			}
		}
	}), nil
}

// fetchBlocks returns the existing blocks that contain an address in addrs.
func (r apiReader) fetchBlocks(ctx context.Context, addrs *netipx.IPSet, scope poolScope) ([]*ipblock.Object, error) {
	var prefixes []netip.Prefix
	for p := range ipblock.Prefixes(addrs) {
		if prefixes = append(prefixes, p); scope.prefersFullList(len(prefixes)) {
			return r.listBlocks(ctx, addrs)
		}
	}
	blocks := make([]*ipblock.Object, len(prefixes))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for i, p := range prefixes {
		group.Go(func() error {
			b, err := r.kinds.IPBlocks().Get(ctx, lease.Name(p), metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil // Without a block, none of its addresses is leased.
			}
			if err != nil {
				return fmt.Errorf("read block %s: %w", lease.Name(p), err)
			}
			blocks[i] = ipblock.NewObject(b)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(blocks, func(b *ipblock.Object) bool { return b == nil }), nil
}

func (r apiReader) listBlocks(ctx context.Context, addrs *netipx.IPSet) ([]*ipblock.Object, error) {
	var blocks []*ipblock.Object
	err := kube.Each(ctx, r.kinds.IPBlocks().List, metav1.ListOptions{}, func(b *v1alpha1.IPBlock) {
		if p, err := lease.ParseName(b.Name); err == nil && addrs.OverlapsPrefix(p) {
			blocks = append(blocks, ipblock.NewObject(b))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks: %w", err)
	}
	return blocks, nil
}

// lesseeNames returns the names of the nodes that lease an address in the set.
func lesseeNames(b *lease.Block, set *netipx.IPSet) []string {
	var nodes []string
	for _, l := range b.Leases {
		for offset := range l.Addrs.Offsets() {
			if set.Contains(b.Addr(offset)) {
				nodes = append(nodes, l.Node.Name)
				break
			}
		}
	}
	return nodes
}

// isPinFromPool reports whether a pinned address may come from the scope's pool. It returns false only if the
// pod's endpoint names another existing pool.
func (r apiReader) isPinFromPool(ctx context.Context, scope poolScope, pin *holder.Evidence) (bool, error) {
	e, err := r.kinds.Endpoints(pin.Holder.Namespace).Get(ctx, pin.Holder.Pod, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read endpoint %s: %w", pin.Name(), err)
	}
	its, ok := e.Addresses()[pin.Addr]
	return !ok || scope.includesPool(its), nil
}

// eachEndpointOnNodes calls f for each endpoint on the nodes, or for every endpoint in the cluster if there
// are too many nodes. The calls are serialized, and f may see an endpoint twice.
func (r apiReader) eachEndpointOnNodes(ctx context.Context, nodes []string, scope poolScope, f func(*v2beta1.SpiderEndpoint)) error {
	if scope.prefersFullList(len(nodes)) {
		return r.listEndpoints(ctx, "", f)
	}
	var mu sync.Mutex
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for _, node := range nodes {
		group.Go(func() error {
			on := fields.OneTermEqualSelector(v2beta1.FieldEndpointNode, node).String()
			return r.listEndpoints(reading, on, func(e *v2beta1.SpiderEndpoint) {
				mu.Lock()
				defer mu.Unlock()
				f(e)
			})
		})
	}
	err := group.Wait()
	if apierrors.IsBadRequest(err) { // Spiderpool's CRD does not support this field selector.
		return r.listEndpoints(ctx, "", f)
	}
	return err
}

func (r apiReader) listEndpoints(ctx context.Context, selector string, f func(*v2beta1.SpiderEndpoint)) error {
	if err := kube.Each(ctx, r.kinds.Endpoints(metav1.NamespaceAll).List, metav1.ListOptions{FieldSelector: selector}, f); err != nil {
		return fmt.Errorf("list endpoints (%s): %w", selector, err)
	}
	return nil
}
