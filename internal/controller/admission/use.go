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
	// maxReads is up to how many blocks, and the endpoints of how many nodes, are read one by one for a
	// pool. A pool that loses more has all blocks or all endpoints listed.
	maxReads = 256
	// readsAtOnce is how many of these reads are under way at a time.
	readsAtOnce = 8
	// poolPage is how many pools a list brings at a time: the status of each may be a megabyte.
	poolPage = 50
)

// records reads from the API server which pods use which addresses. All reads
// are quorum reads.
type records struct{ kinds *crds.Clients }

// source says which addresses pods have from a pool.
type source struct {
	pool string
	// others has the names of the other pools, and elsewhere their addresses.
	others    map[string]bool
	elsewhere *netipx.IPSet
}

// newSource returns the source for a pool. all are the pools of the cluster, and may include it.
func newSource(pool string, all []v2beta1.SpiderIPPool) source {
	s := source{pool: pool, others: map[string]bool{}}
	s.elsewhere = combined(nil, func(b *netipx.IPSetBuilder) {
		for i := range all {
			if all[i].Name == pool {
				continue
			}
			s.others[all[i].Name] = true
			if addrs, err := all[i].Spec.Addresses(); err == nil {
				b.AddSet(addrs)
			}
		}
	})
	return s
}

// is reports whether an address of the pool that a pod has from the named pool counts for this
// one. If there is no pool of that name any more, it does: a pool may have been created anew under
// another name.
func (s *source) is(named string) bool { return !s.others[named] }

// tooMany reports whether one list of the whole cluster takes the place of n reads. It never does for the static
// addresses of a workload, which has no pool and names each of them.
func (s *source) tooMany(n int) bool { return s.pool != "" && n > maxReads }

// holdersOf returns the pods that use an address, or for which it is kept, in the order of [holder.Compare].
// An address is in use while
//
//   - it is pinned for a StatefulSet's pod or a virtual machine, running or not, or
//   - it is leased to a node, and the endpoint of a pod on this node has it.
//
// Both are written before the pod gets the address, or within a second of it. With the chart's value
// ipam.endpoints=statefulset, other pods have no endpoint, and their addresses do not count. The status
// of the pool is not read, because it is late. All addresses of an invalid block count as in use.
//
// A pin on an address of another pool counts unless the pod's endpoint has the address from that one. So
// an overlap can be removed while the other pool is in use.
//
// The cost depends on the number of addresses and not on the size of a pool or a namespace: their blocks are
// read, and then the endpoints of each node that leases one without a pin, which the API server selects.
func (r records) holdersOf(ctx context.Context, addrs *netipx.IPSet, of source) (map[netip.Addr][]user, error) {
	blocks, err := r.blocks(ctx, addrs, of)
	if err != nil {
		return nil, err
	}
	pins, err := r.pinned(ctx, of, blocks, addrs)
	if err != nil {
		return nil, err
	}
	all := map[netip.Addr][]user{}
	unpinned := combined(addrs, func(b *netipx.IPSetBuilder) {
		for addr, c := range pins.Holders() {
			all[addr] = []user{{Claim: c}}
			b.Remove(addr)
		}
	})
	nodes := map[string]bool{}
	for _, b := range blocks {
		for _, node := range lessees(&b.Block, unpinned) {
			nodes[node] = true
		}
		for _, p := range b.Block.Pins {
			if h := all[p.Addr]; len(h) > 0 {
				h[0].releasing = p.Releasing
			}
		}
	}
	err = r.endpoints(ctx, slices.Sorted(maps.Keys(nodes)), of, func(e *v2beta1.SpiderEndpoint) {
		for _, c := range holder.NewEndpoint(e).Claims {
			if unpinned.Contains(c.Addr) && of.is(c.Pool) {
				all[c.Addr] = append(all[c.Addr], user{Claim: c})
			}
		}
	})
	for _, list := range all {
		slices.SortFunc(list, func(x, y user) int { return holder.Compare(x.Claim, y.Claim) })
	}
	return all, err
}

// users are the pods and machines that have addresses.
type users = map[netip.Addr]holder.Claim

// pinned returns the claims by pins. The endpoint of a single pod says whether it has the address.
func (r records) pinned(ctx context.Context, of source, blocks []*ipblock.Object, addrs *netipx.IPSet) (*holder.Table, error) {
	var has holder.Table
	for _, b := range blocks {
		if b.Err != nil {
			addUnknown(&has, b.Name, addrs)
		}
		for _, c := range holder.OfBlock(&b.Block) {
			if !addrs.Contains(c.Addr) || c.By.Kind == lease.KindPod {
				continue
			}
			ours := true
			if of.elsewhere != nil && of.elsewhere.Contains(c.Addr) && c.By.Lasts() {
				var err error
				if ours, err = r.from(ctx, of, &c); err != nil {
					return nil, err
				}
			}
			if ours {
				has.Add(c)
			}
		}
	}
	return &has, nil
}

// addUnknown adds the addresses of an invalid block, whose pods are not known.
func addUnknown(has *holder.Table, block string, addrs *netipx.IPSet) {
	prefix, err := lease.ParseName(block)
	if err != nil {
		return // no address is in it
	}
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if addrs.Contains(addr) {
			has.Add(holder.Claim{Addr: addr, Unknown: "IPBlock " + block + " is invalid", Pinned: true})
		}
	}
}

// usersOfPool returns the pods that use an address of the pool: those with a pin, and those whose endpoint
// has the address. others are the other pools of its subnet. It lists all endpoints, so it is only for the
// deletion of a pool.
func (r records) usersOfPool(ctx context.Context, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (users, error) {
	of := newSource(pool.Name, others)
	addrs, err := pool.Spec.Addresses()
	if err != nil {
		addrs = &netipx.IPSet{} // an invalid pool gives out nothing
	}
	blocks, err := r.blocks(ctx, addrs, of)
	if err != nil {
		return nil, err
	}
	has, err := r.pinned(ctx, of, blocks, addrs)
	if err != nil {
		return nil, err
	}
	err = r.listEndpoints(ctx, "", func(e *v2beta1.SpiderEndpoint) {
		for _, c := range holder.NewEndpoint(e).Claims {
			if c.Pool == pool.Name || addrs.Contains(c.Addr) && of.is(c.Pool) {
				has.Add(c)
			}
		}
	})
	return ofPods(maps.Collect(has.Holders())), err
}

// ofPods leaves out the addresses of nodes and of external hosts.
func ofPods(all users) users {
	maps.DeleteFunc(all, func(_ netip.Addr, c holder.Claim) bool { return !isOfPod(&c) })
	return all
}

// isOfPod reports whether a claim is that of a pod or a virtual machine.
func isOfPod(c *holder.Claim) bool { return c.By.Lasts() || c.By.Kind == lease.KindPod }

// Users returns the pods that use an address of the pool. others are the other pools of its subnet.
//
// Deprecated: nothing in Holdfast needs it.
func Users(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (map[netip.Addr]string, error) {
	all, err := records{kinds}.usersOfPool(ctx, pool, others)
	names := map[netip.Addr]string{}
	for addr, c := range all {
		names[addr] = c.Name()
	}
	return names, err
}

// inUse returns the error for an update that drops addresses in use, if it does.
func inUse(is *v2beta1.SpiderIPPool, users users) field.ErrorList {
	if len(users) == 0 {
		return nil
	}
	lowest := slices.MinFunc(slices.Collect(maps.Keys(users)), netip.Addr.Compare)
	at := field.NewPath("spec", "ips")
	if still, err := listedIn(is); err == nil && still.Contains(lowest) {
		at = field.NewPath("spec", "excludeIPs")
	}
	return field.ErrorList{field.Forbidden(at, fmt.Sprintf(
		"pool %q would lose addresses in use: %s: keep them, or delete these pods (scale their StatefulSets down) first; spec.disable stops further assignments",
		is.Name, withUsers(users)))}
}

// withUsers names the first addresses, each with its pod, for a message.
func withUsers(users users) string {
	var named []string
	for _, addr := range slices.SortedFunc(maps.Keys(users), netip.Addr.Compare) {
		c := users[addr]
		named = append(named, fmt.Sprintf("%s (%s)", addr, &c))
	}
	return holder.Few(named, shown)
}

// pools returns all pools, without their status.
func (r records) pools(ctx context.Context) ([]v2beta1.SpiderIPPool, error) {
	var pools []v2beta1.SpiderIPPool
	err := kube.Each(ctx, r.kinds.IPPools().List, metav1.ListOptions{Limit: poolPage}, func(p *v2beta1.SpiderIPPool) {
		slim := *p
		slim.Status = v2beta1.IPPoolStatus{}
		pools = append(pools, slim)
	})
	if err != nil {
		return nil, fmt.Errorf("list pools: %w", err)
	}
	return pools, nil
}

// reserved returns the addresses of all SpiderReservedIPs.
func (r records) reserved(ctx context.Context) (*netipx.IPSet, error) {
	list, err := r.kinds.ReservedIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list SpiderReservedIPs: %w", err)
	}
	return combined(nil, func(b *netipx.IPSetBuilder) {
		for i := range list.Items {
			if addrs, _ := list.Items[i].Spec.Addresses(); addrs != nil && list.Items[i].DeletionTimestamp == nil {
				b.AddSet(addrs)
			}
		}
	}), nil
}

// blocks returns the blocks with dropped addresses.
func (r records) blocks(ctx context.Context, dropped *netipx.IPSet, of source) ([]*ipblock.Object, error) {
	var prefixes []netip.Prefix
	for p := range ipblock.Prefixes(dropped) {
		if prefixes = append(prefixes, p); of.tooMany(len(prefixes)) {
			return r.listBlocks(ctx, dropped)
		}
	}
	blocks := make([]*ipblock.Object, len(prefixes))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readsAtOnce)
	for i, p := range prefixes {
		group.Go(func() error {
			b, err := r.kinds.IPBlocks().Get(ctx, lease.Name(p), metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil // nothing is leased there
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

func (r records) listBlocks(ctx context.Context, dropped *netipx.IPSet) ([]*ipblock.Object, error) {
	var blocks []*ipblock.Object
	err := kube.Each(ctx, r.kinds.IPBlocks().List, metav1.ListOptions{}, func(b *v1alpha1.IPBlock) {
		if p, err := lease.ParseName(b.Name); err == nil && dropped.OverlapsPrefix(p) {
			blocks = append(blocks, ipblock.NewObject(b))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks: %w", err)
	}
	return blocks, nil
}

// lessees returns the names of the nodes that lease an address in the set.
func lessees(b *lease.Block, set *netipx.IPSet) []string {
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

// from reports whether a pinned address may be from the pool: it is from another one
// if the endpoint of its pod says so.
func (r records) from(ctx context.Context, of source, pin *holder.Claim) (bool, error) {
	e, err := r.kinds.Endpoints(pin.By.Namespace).Get(ctx, pin.By.Pod, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("read endpoint %s: %w", pin.Name(), err)
	}
	its, ok := e.Addresses()[pin.Addr]
	return !ok || of.is(its), nil
}

// endpoints calls f for the endpoints of the nodes, or for all if there are too many nodes. The calls come one
// at a time, and an endpoint may come twice.
func (r records) endpoints(ctx context.Context, nodes []string, of source, f func(*v2beta1.SpiderEndpoint)) error {
	if of.tooMany(len(nodes)) {
		return r.listEndpoints(ctx, "", f)
	}
	var mu sync.Mutex
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(readsAtOnce)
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
	if apierrors.IsBadRequest(err) { // Spiderpool's CustomResourceDefinition has no such field
		return r.listEndpoints(ctx, "", f)
	}
	return err
}

func (r records) listEndpoints(ctx context.Context, selector string, f func(*v2beta1.SpiderEndpoint)) error {
	if err := kube.Each(ctx, r.kinds.Endpoints(metav1.NamespaceAll).List, metav1.ListOptions{FieldSelector: selector}, f); err != nil {
		return fmt.Errorf("list endpoints (%s): %w", selector, err)
	}
	return nil
}
