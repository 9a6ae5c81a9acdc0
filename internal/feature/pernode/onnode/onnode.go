// Package onnode looks after this node's part of each pool with spec.perNode. It leases ahead, frees what is kept
// there for absent pods when the part is full, and warns when the node's number changes.
package onnode

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Feature manages the node's parts.
type Feature struct {
	agentapi.NoFeature
	*agentapi.Parts
}

// New returns the feature.
func New(parts *agentapi.Parts) *Feature { return &Feature{Parts: parts} }

// Watch implements [agentapi.Feature].
func (f *Feature) Watch() error {
	return errors.Join(
		f.OwnNode.Informer.On(func(was, is *corev1.Node) {
			if was != nil && !maps.Equal(was.Labels, is.Labels) {
				f.startLeasingPerNodePools(is, f.Pools.All()...)
			}
			// The number may also have changed while the agent was down.
			if was == nil || was.Labels[v2beta1.LabelNodeNumber] != is.Labels[v2beta1.LabelNodeNumber] {
				f.warnIfRenumberedUnderPods(is)
			}
		}, nil),
		f.Pools.On(func(was, is *v2beta1.SpiderIPPool) {
			if was == nil || was.Generation != is.Generation || was.UID != is.UID {
				f.startLeasingPerNodePools(f.OwnNode.Cached(), is)
			}
		}, nil))
}

// Join implements [agentapi.Feature].
func (f *Feature) Join(context.Context, agentapi.Addition) (agentapi.Joined, error) {
	return agentapi.Joined{Part: &eviction{feature: f}}, nil
}

// eviction is the feature's part in one ADD.
type eviction struct {
	agentapi.NoPart
	feature     *Feature
	hasSearched bool
}

// MakeRoom frees an address that is retained for an absent pod, unless this pod can start with its old one.
func (x *eviction) MakeRoom(ctx context.Context, d agentapi.Decision, exhausted []string) {
	if d.In.Renumbering.Replacing {
		return
	}
	x.feature.evictLongestRetainedAddress(&d, exhausted)
	if !x.hasSearched {
		x.hasSearched = true
		x.feature.inheritAddressOfEarlierNode(ctx, &d, exhausted)
	}
}

// startLeasingPerNodePools makes the node lease addresses from its subnets of per-node pools before any pod
// requests an address. Otherwise nodes would contend for IPBlocks: the subnets of eight nodes may share an
// IPBlock, and a job starts on all nodes at once.
func (f *Feature) startLeasingPerNodePools(node *corev1.Node, pools ...*v2beta1.SpiderIPPool) {
	for _, pool := range pools {
		if pool.Spec.PerNode != nil && node != nil && selection.IsForNode(pool, node) {
			f.UsePool(pool.Name)
			f.ReconcileLeases()
		}
	}
}

// evictLongestRetainedAddress frees an address when this node's subnet of a per-node pool is exhausted. It
// picks the address that has been kept longest for a pod that is not on this node. Without this, two pods
// that swap nodes would each wait for the other's address. The absent pod also loses its addresses in this
// node's other exhausted subnets, because the CNI ADD for the next interface follows at once.
func (f *Feature) evictLongestRetainedAddress(of *agentapi.Decision, exhausted []string) {
	r := &of.Request
	if !slices.ContainsFunc(exhausted, func(name string) bool { pool, ok := f.Pools.Get(name); return ok && pool.Spec.PerNode != nil }) {
		return
	}
	var absent []lessee.Entry
	var oldest lessee.Entry
	free := f.Lessee.Free()
	for _, e := range f.Lessee.Entries() {
		d, err := cluster.DecodeAddressConfig(e.Detail)
		pool, ok := f.Pools.Get(d.Pool)
		freeSoon := e.State == lessee.Cooling || e.GivenUp()
		inExhaustedPool := func(p lessee.Pool) bool { return slices.Contains(exhausted, p.Name) && p.Ranges.Contains(e.Addr) }
		if freeSoon && slices.ContainsFunc(of.Plan.Pools(), inExhaustedPool) {
			return
		}
		if err != nil || !ok || pool.Spec.PerNode == nil || e.State != lessee.Retained || e.Traits().KeepsAddressesAnywhere || slices.ContainsFunc(free, d.Prefix.Contains) {
			continue
		}
		needed := slices.Contains(exhausted, d.Pool)
		// The requesting pod may have had the address on an interface that it no longer has.
		own := needed && e.Namespace == r.Namespace && e.Pod == r.Pod && e.Owner.PodUID != r.Owner.PodUID
		if _, here := f.Pods.Cached(e.Namespace, e.Pod); here && !own {
			continue
		}
		absent = append(absent, e)
		isOldest := !oldest.Addr.IsValid() || e.Since.Before(oldest.Since)
		if needed && isOldest {
			oldest = e
		}
	}
	for _, e := range absent {
		if e.Namespace == oldest.Namespace && e.Pod == oldest.Pod && f.Lessee.Evict(e) {
			f.Log.Info("a pod that is away loses its address in an exhausted part", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			f.ReconcileLeases()
		}
	}
}

// inheritAddressOfEarlierNode is called when this node's subnet of a per-node pool is exhausted. It leases an
// address of that subnet that an earlier Node had kept for an absent pod. The address is in no journal, so no
// agent could otherwise free it. After a failure, the requesting pod's next CNI ADD tries again.
func (f *Feature) inheritAddressOfEarlierNode(ctx context.Context, d *agentapi.Decision, exhausted []string) {
	for _, p := range d.Plan.Pools() {
		if pool, ok := f.Pools.Get(p.Name); !ok || pool.Spec.PerNode == nil || !slices.Contains(exhausted, p.Name) {
			continue
		}
		some, err := f.Lessee.Inherit(ctx, p, func(ctx context.Context, pin lease.Pin) (bool, error) {
			return f.isPinnedAddressUnneededHere(ctx, &d.Request, pin)
		})
		if err != nil && ctx.Err() == nil {
			f.Log.Warn("take over a retained address in an exhausted part", "pool", p.Name, "err", err)
		}
		if some && err == nil {
			f.evictLongestRetainedAddress(d, exhausted)
		}
	}
}

// isPinnedAddressUnneededHere reports whether a pinned address can be taken from its pod: the pod neither uses the
// address nor is about to request it from this node. It uses quorum reads.
func (f *Feature) isPinnedAddressUnneededHere(ctx context.Context, r *lessee.Request, pin lease.Pin) (bool, error) {
	id := pin.Identity
	pod, err := f.Cluster.Pod(ctx, id.Namespace, id.Pod)
	switch {
	case errors.Is(err, lease.ErrNotFound):
		return true, nil
	case err != nil:
		return false, err
	}
	at := cluster.PodAtOf(pod)
	if !at.Started {
		return at.Node != f.Node.Name || at.UID == r.Owner.PodUID, nil
	}
	e, err := f.Cluster.Endpoint(ctx, id.Namespace, id.Pod)
	if err != nil {
		return false, cluster.IgnoreNotFound(err)
	}
	isGivenUp := keep.Decide(pin, "", keep.Facts{Pod: &keep.Pod{PodAt: at}, Endpoint: &e}) == keep.Released
	return isGivenUp || at.Node != f.Node.Name && runsWithoutUnleasedAddress(pod, &e, pin.Addr), nil
}

// runsWithoutUnleasedAddress reports whether a running pod does not use an address that its endpoint lists and no node
// leases, as after a start without Multus. An address from Holdfast is leased while a pod uses it. One from another
// IPAM is not, and has no record of its network.
func runsWithoutUnleasedAddress(pod *corev1.Pod, e *lease.Endpoint, addr netip.Addr) bool {
	isFromHoldfast := slices.ContainsFunc(e.Addresses, func(a lease.EndpointAddress) bool {
		d, err := cluster.DecodeAddressConfig(a.Detail)
		return a.Addr == addr && err == nil && d.Network != ""
	})
	reported := lease.Endpoint{Addresses: cluster.ReportedAddresses(pod)}
	return isFromHoldfast && !reported.Has(addr) && !cluster.ReportsTooManyAddresses(pod)
}

// Resync frees addresses that this node keeps for absent pods in its former subnets of
// per-node pools. A node gets different subnets when its node number changes. The new owner of a subnet may
// need the addresses, and no pod of this node can use them.
func (f *Feature) Resync() {
	node := f.OwnNode.Cached()
	for _, e := range f.Lessee.Where(func(e *lessee.Entry) bool { return e.State == lessee.Retained && !e.Traits().KeepsAddressesAnywhere }) {
		name := agentapi.PoolOfEntry(&e)
		pool, ok := f.Pools.Get(name)
		if !ok || node == nil || f.Pods.HasLivePod(&e) {
			continue
		}
		if reason := selection.MayHave(&selection.Input{Node: node}, selection.Kept, pool, e.Addr); reason != "" && f.Lessee.Evict(e) {
			f.Log.Info("a pod that is away loses its address in a former part of this node", "address", e.Addr, "pod", e.Namespace+"/"+e.Pod)
			f.warnAboutEvictedAddress(&e, "pool "+name+" "+reason)
			f.ReconcileLeases()
		}
	}
}
