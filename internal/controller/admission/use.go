package admission

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"
	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// maxSingleReadsBeforeListing limits the IPBlocks, and the nodes' SpiderEndpoints, that are read one by one for a pool.
	// If more are needed, all are listed at once.
	maxSingleReadsBeforeListing = 256
	// maxConcurrentReads is how many reads of blocks or endpoints run in parallel.
	maxConcurrentReads = 8
)

// apiReader reads from the API server which pods use which addresses. All its reads are quorum reads.
type apiReader struct{ kinds *crds.Clients }

// newPoolScope returns a scope that limits a search for address holders to the named pool. allPools lists the
// cluster's pools, and may include that pool.
func newPoolScope(pool string, allPools []v2beta1.SpiderIPPool) holder.PoolScope {
	otherAddrs := modifiedCopyOfSet(nil, func(b *netipx.IPSetBuilder) {
		for i := range allPools {
			if other := &allPools[i]; other.Name != pool && other.DeletionTimestamp == nil {
				addrs, _ := other.Spec.Addresses() // An invalid pool has none.
				b.AddSet(addrs)
			}
		}
	})
	return holder.PoolScope{Pool: pool, InOtherPool: otherAddrs.Contains}
}

// prefersClusterWideList reports whether one cluster-wide list should replace n single reads. It is always
// false for a scope without a pool. Such a scope covers only a workload's static addresses, which the user
// names one by one.
func prefersClusterWideList(scope holder.PoolScope, n int) bool {
	return scope.Pool != "" && n > maxSingleReadsBeforeListing
}

// findHolders returns, for each address, the pods that use it or to which it is pinned. The most credible
// holder comes first (see [holder.CompareCredibility]). An address is in use while
//
//   - it is pinned for a StatefulSet's pod or a virtual machine, running or not, or
//   - it is leased to a node, and the endpoint of a pod on this node has it.
//
// Pins and SpiderEndpoints are written before the pod gets the address, or within a second after. With the
// chart value ipam.endpoints=statefulset, ordinary pods have no SpiderEndpoint, so their addresses do not
// count. The pool's status is not used, because it lags behind. All addresses of an invalid IPBlock count as
// in use.
//
// An address that another pool has does not count for the scope's pool.
//
// The cost depends on the number of addresses, not on the size of a pool or a namespace. findHolders fetches
// the blocks of the addresses. Then it lists, by field selector, the endpoints of each node that leases an
// unpinned address among them.
func (r apiReader) findHolders(ctx context.Context, addrs *netipx.IPSet, scope holder.PoolScope) (map[netip.Addr][]addressHolder, error) {
	scope.Addresses = addrs
	blocks, err := r.fetchBlocks(ctx, scope)
	if err != nil {
		return nil, err
	}
	records := holder.ClusterObjects{Blocks: blocks}
	unpinned := modifiedCopyOfSet(addrs, func(b *netipx.IPSetBuilder) {
		for addr := range holder.Find(records, holder.PolicyForWebhookAddressCheck(scope)).Holders() {
			b.Remove(addr)
		}
	})
	releasing := map[netip.Addr]bool{}
	for _, b := range records.Blocks {
		for _, p := range b.Block.Pins {
			releasing[p.Addr] = p.Releasing
		}
	}
	records.Endpoints, err = r.listEndpointsOnNodes(ctx, lesseesOf(unpinned, blocks), scope)
	all := map[netip.Addr][]addressHolder{}
	table := holder.Find(records, holder.PolicyForWebhookAddressCheck(scope))
	for addr := range table.Holders() {
		for _, e := range table.RankedHolders(addr) {
			all[addr] = append(all[addr], addressHolder{Evidence: e, releasing: e.Pinned && releasing[addr]})
		}
	}
	return all, err
}

// lesseesOf returns the sorted names of the nodes that lease some of the addresses.
func lesseesOf(addrs *netipx.IPSet, blocks []*ipblock.Object) []string {
	nodes := map[string]bool{}
	for _, b := range blocks {
		for _, l := range b.Block.Leases {
			for offset := range l.Addrs.Offsets() {
				if addrs.Contains(b.Block.Addr(offset)) {
					nodes[l.Node.Name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(nodes))
}

// holderByAddress maps each address to the record that shows which pod or virtual machine has it.
type holderByAddress = map[netip.Addr]holder.Evidence

// usersOfPool returns the pods that use an address of the pool, according to pins and SpiderEndpoints. others
// are the other pools of its subnet. It lists the endpoints of the whole cluster only if the leases may miss a user.
func (r apiReader) usersOfPool(ctx context.Context, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (holderByAddress, error) {
	scope := newPoolScope(pool.Name, others)
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		addrs = &netipx.IPSet{} // An invalid pool assigns no address.
	}
	scope.Addresses = addrs
	blocks, err := r.fetchBlocks(ctx, scope)
	if err != nil {
		return nil, err
	}
	records := holder.ClusterObjects{Blocks: blocks}
	if leasesShowAllUsers(pool, addrs, blocks) {
		records.Endpoints, err = r.listEndpointsOnNodes(ctx, lesseesOf(addrs, blocks), scope)
	} else {
		records.Endpoints, err = r.listEndpoints(ctx, "", scope)
	}
	users := maps.Collect(holder.Find(records, holder.PolicyForPoolDeletionWarning(scope)).Holders())
	maps.DeleteFunc(users, func(_ netip.Addr, c holder.Evidence) bool { return !isHeldByWorkload(&c) })
	return users, err
}

// leasesShowAllUsers reports whether each pod of a pool is in a lasting pin, or on a node that leases one of addrs. A pod
// from before the survey is not, and neither is one whose address the pool has lost, which only the status shows. A large
// cluster's status has no list. Such a pod is then missing from the warning, which a list of all endpoints would lose whole.
func leasesShowAllUsers(pool *v2beta1.SpiderIPPool, addrs *netipx.IPSet, blocks []*ipblock.Object) bool {
	listed, _ := v2beta1.DecodeAllocations(pool.Status.AllocatedIPs) // An invalid list shows nothing either.
	hasLostOne := slices.ContainsFunc(slices.Collect(maps.Keys(listed)), func(addr netip.Addr) bool { return !addrs.Contains(addr) })
	hasEarlierPod := slices.ContainsFunc(blocks, func(b *ipblock.Object) bool {
		return slices.ContainsFunc(b.Block.Pins, func(p lease.Pin) bool { return p.Holder().EndsWithPod() && addrs.Contains(p.Addr) })
	})
	return survey.HasCurrentCondition(pool) && !hasLostOne && !hasEarlierPod
}

// isHeldByWorkload reports whether the holder of an address is a pod or a virtual machine, rather than a node
// or a host outside the cluster.
func isHeldByWorkload(c *holder.Evidence) bool { return !c.Holder.EndsWithLease() }

// removedAddressInUseErrors returns the error for a pool update that drops the addresses of users, if there are any.
func removedAddressInUseErrors(pool *v2beta1.SpiderIPPool, users holderByAddress) field.ErrorList {
	if len(users) == 0 {
		return nil
	}
	lowest := slices.MinFunc(slices.Collect(maps.Keys(users)), netip.Addr.Compare)
	at := field.NewPath("spec", "ips")
	if still, err := addressesBeforeExclusion(pool); err == nil && still.Contains(lowest) {
		at = field.NewPath("spec", "excludeIPs")
	}
	return field.ErrorList{field.Forbidden(at, fmt.Sprintf(
		"pool %q would lose addresses in use: %s: keep them, apply the pool that is to have them first, or delete these pods first%s; spec.disable stops further assignments",
		pool.Name, formatHolders(users), adviseRenumbering(users)))}
}

// adviseRenumbering names the command that replaces the first few addresses that outlive their pods. It returns
// "" if there are none.
func adviseRenumbering(users holderByAddress) string {
	kept := slices.DeleteFunc(slices.SortedFunc(maps.Keys(users), netip.Addr.Compare), func(a netip.Addr) bool { return !users[a].Holder.OutlivesPod() })
	if len(kept) == 0 {
		return ""
	}
	return " (a pod that keeps its address gets another one at its restart, once it names another, or else after: " +
		selection.RenumberCommand(users[kept[0]].Holder.Namespace, kept[:min(len(kept), maxNamesPerMessage)]...) + ")"
}

// formatHolders formats the first few addresses, each with its holder, for a message.
func formatHolders(users holderByAddress) string {
	var named []string
	for _, addr := range slices.SortedFunc(maps.Keys(users), netip.Addr.Compare) {
		c := users[addr]
		named = append(named, fmt.Sprintf("%s (%s)", addr, &c))
	}
	return joinFirstNames(named)
}

func (r apiReader) listReservedAddresses(ctx context.Context) (*netipx.IPSet, error) {
	list, err := r.kinds.ReservedIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list SpiderReservedIPs: %w", err)
	}
	return modifiedCopyOfSet(nil, func(b *netipx.IPSetBuilder) {
		for i := range list.Items {
			if addrs, _ := list.Items[i].Spec.Addresses(); list.Items[i].DeletionTimestamp == nil {
				b.AddSet(addrs)
			}
		}
	}), nil
}

// fetchBlocks returns the existing blocks that contain an address of the scope.
func (r apiReader) fetchBlocks(ctx context.Context, scope holder.PoolScope) ([]*ipblock.Object, error) {
	var prefixes []netip.Prefix
	for p := range ipblock.BlocksOverlapping(scope.Addresses) {
		if prefixes = append(prefixes, p); prefersClusterWideList(scope, len(prefixes)) {
			return r.listBlocks(ctx, scope.Addresses)
		}
	}
	blocks := make([]*ipblock.Object, len(prefixes))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for i, p := range prefixes {
		group.Go(panics.AsError(ctx, "read a block", p, func() error {
			b, err := r.kinds.IPBlocks().Get(ctx, lease.Name(p), metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil // Without a block, none of its addresses is leased.
			}
			if err != nil {
				return fmt.Errorf("read block %s: %w", lease.Name(p), err)
			}
			blocks[i] = ipblock.DecodeForCache(b)
			return nil
		}))
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(blocks, func(b *ipblock.Object) bool { return b == nil }), nil
}

func (r apiReader) listBlocks(ctx context.Context, addrs *netipx.IPSet) ([]*ipblock.Object, error) {
	var blocks []*ipblock.Object
	err := kube.ForEachListed(ctx, r.kinds.IPBlocks().List, metav1.ListOptions{}, func(b *v1alpha1.IPBlock) {
		if p, err := lease.ParseName(b.Name); err == nil && addrs.OverlapsPrefix(p) {
			blocks = append(blocks, ipblock.DecodeForCache(b))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks: %w", err)
	}
	return blocks, nil
}

// listEndpointsOnNodes is listEndpoints for the pods on the nodes. If there are too many nodes to query one by one, it
// lists the whole cluster.
func (r apiReader) listEndpointsOnNodes(ctx context.Context, nodes []string, scope holder.PoolScope) ([]*holder.Endpoint, error) {
	if prefersClusterWideList(scope, len(nodes)) {
		return r.listEndpoints(ctx, "", scope)
	}
	ofNodes := make([][]*holder.Endpoint, len(nodes))
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	for i, node := range nodes {
		group.Go(panics.AsError(ctx, "read the endpoints of a node", node, func() (err error) {
			ofNodes[i], err = r.listEndpoints(reading, fields.OneTermEqualSelector(v2beta1.FieldEndpointNode, node).String(), scope)
			return err
		}))
	}
	err := group.Wait()
	if apierrors.IsBadRequest(err) { // Spiderpool's CRD does not support this field selector.
		return r.listEndpoints(ctx, "", scope)
	}
	return slices.Concat(ofNodes...), err
}

// listEndpoints returns the selected SpiderEndpoints that have an address from the scope's pool or among the scope's
// addresses. Dropping all others saves memory when the whole cluster is listed.
func (r apiReader) listEndpoints(ctx context.Context, selector string, scope holder.PoolScope) (found []*holder.Endpoint, err error) {
	inScope := func(e holder.Evidence) bool { return e.Pool == scope.Pool || scope.Addresses.Contains(e.Addr) }
	err = kube.ForEachListed(ctx, r.kinds.Endpoints(metav1.NamespaceAll).List, metav1.ListOptions{FieldSelector: selector}, func(stored *v2beta1.SpiderEndpoint) {
		if e := holder.NewEndpoint(stored); slices.ContainsFunc(e.Evidence, inScope) {
			found = append(found, e)
		}
	})
	if err != nil {
		return found, fmt.Errorf("list endpoints (%s): %w", selector, err)
	}
	return found, nil
}
