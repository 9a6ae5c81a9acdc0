// Package named keeps the addresses that workloads name, by recording each in its block ([lease.Naming]). Package naming
// has the rules. This file reconciles one block at a time, sources.go watches the workloads, and operators.go finds the
// lists of owners that are not watched.
//
// The caches decide, also that a record ends. That frees no address in use, and a record that an outdated leader has
// dropped is written again when the change of its block is seen.
package named

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const concurrentBlocks = 4

// Config holds the settings of the duty.
type Config struct {
	// WatchesAllKinds is unset if the controller may watch no workloads but StatefulSets.
	WatchesAllKinds bool
	// Machines is set if it may also watch virtual machines.
	Machines bool
}

type reconciler struct {
	reconcile.Term
	sources   *sources
	operators *operators
	queue     reconcile.Queue[netip.Prefix]
	events    *reconcile.LastingEvents
}

// Duty keeps the records of the blocks in step with the workloads. It makes no request for a block that is right, unless
// a pool selects namespaces by their labels.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{Term: t, queue: reconcile.NewQueue[netip.Prefix](ctx, "named"), events: reconcile.NewLastingEvents(t.Events)}
	r.sources = newSources(r.queue.Add, r.enqueueNamedBlocks)
	feeds, err := r.sources.watch(t, c)
	r.operators = &operators{Term: t, sources: r.sources, queue: reconcile.NewQueue[lease.Workload](ctx, "operators")}
	return reconcile.Duty{
		Feeds: feeds,
		Needs: []watch.Cache{t.Pools, t.Blocks, t.Endpoints},
		Begin: func() error {
			return errors.Join(err, r.operators.watch(), t.Pools.On(r.poolChanged, r.enqueueBlocksOfPool), t.Blocks.On(r.blockChanged, r.enqueueIfNamed))
		},
		Work: slices.Concat(r.queue.Workers(concurrentBlocks, t.Log, r.reconcile), r.operators.queue.Workers(1, t.Log, r.operators.read)),
	}
}

// poolChanged also acts on a resync, which follows the labels of namespaces.
func (r *reconciler) poolChanged(was, is *v2beta1.SpiderIPPool) {
	if was == nil || was.Generation != is.Generation || was.ResourceVersion == is.ResourceVersion || !maps.Equal(was.Labels, is.Labels) {
		r.enqueueBlocksOfPool(is)
	}
}

func (r *reconciler) enqueueBlocksOfPool(pool *v2beta1.SpiderIPPool) {
	for _, subnet := range reconcile.ParseNetwork(pool.Spec.Subnet) {
		for _, prefix := range r.sources.blocksWithin(subnet) {
			r.queue.Add(prefix)
		}
	}
}

func (r *reconciler) blockChanged(was, is *ipblock.Object) {
	if was == nil {
		r.enqueueIfNamed(is)
	} else if !slices.Equal(was.Block.Namings, is.Block.Namings) {
		r.queue.Add(is.Prefix())
	}
}

func (r *reconciler) enqueueIfNamed(b *ipblock.Object) {
	if len(b.Block.Namings)+len(r.sources.inBlock(b.Prefix())) > 0 {
		r.queue.Add(b.Prefix())
	}
}

// enqueueNamedBlocks looks at the records that have stayed because their workloads were not known yet.
func (r *reconciler) enqueueNamedBlocks() {
	for _, b := range r.Blocks.All() {
		if len(b.Block.Namings) > 0 {
			r.queue.Add(b.Prefix())
		}
	}
}

func (r *reconciler) reconcile(ctx context.Context, prefix netip.Prefix) (again bool, err error) {
	cached := lease.EmptyBlockOf(prefix.Addr())
	if b, ok := r.Blocks.Get(lease.Name(prefix)); ok && b.Err != nil {
		return false, nil
	} else if ok {
		cached = b.Block
	}
	facts, err := r.gather(ctx, prefix)
	if err != nil {
		return false, err
	}
	namings, events := r.decide(facts, &cached)
	if !slices.Equal(namings, cached.Namings) {
		err = cluster.UpdateBlock(ctx, r.Cluster, prefix, func(b *lease.Block) (changed bool) {
			namings, events = r.decide(facts, b)
			changed, b.Namings = !slices.Equal(namings, b.Namings), namings
			return changed
		})
	}
	r.events.Set(prefix.String(), events...)
	return false, err
}

// gather returns the facts about each address of a block, apart from what the block says.
func (r *reconciler) gather(ctx context.Context, prefix netip.Prefix) (all [lease.Size]naming.Facts, err error) {
	sources, pools := r.sources.inBlock(prefix), r.Pools.Overlapping(prefix)
	access, labels := holder.NamespaceAccessChecker{Cluster: r.Cluster}, map[string]map[string]string{}
	for i, addr := 0, prefix.Addr(); i < lease.Size; i, addr = i+1, addr.Next() {
		f := naming.Facts{Addr: addr, Pools: holder.PoolsContaining(pools, addr), Sources: sources, Labels: labels}
		for _, s := range sources {
			if namespace := s.Workload.Namespace; labels[namespace] == nil {
				if labels[namespace], err = access.LabelsFor(ctx, namespace, f.Pools); err != nil {
					return all, err
				}
			}
		}
		all[i] = f
	}
	for _, e := range r.Endpoints.By(reconcile.IndexEndpointsByBlock, lease.Name(prefix)) {
		for _, has := range e.Evidence {
			if f := &all[lease.Offset(has.Addr)]; f.Addr == has.Addr {
				f.Users = append(f.Users, naming.OwnerOf(&e.Record))
			}
		}
	}
	return all, nil
}

// decide returns the records that a block should have, and the events for the workloads that name an address in vain.
func (r *reconciler) decide(facts [lease.Size]naming.Facts, b *lease.Block) (namings []lease.Naming, events []reconcile.LastingEvent) {
	for _, f := range facts {
		var isNamed bool
		if f.Current, isNamed = b.NamedBy(f.Addr); isNamed {
			f.IsUnknown = r.sources.isUnread(f.Current.Kind) || r.operators.isUnread(f.Current)
		}
		winner, refusals := naming.Decide(&f)
		if winner != (lease.Workload{}) {
			namings = append(namings, lease.Naming{Addr: f.Addr, Workload: winner})
		}
		for _, refused := range refusals {
			events = append(events, notKept(refused.Source, fmt.Sprintf("%s is not kept for %s, and no new pod of it gets that address: %s. Name another one",
				f.Addr, refused.Source.Workload, refused.Reason)))
		}
	}
	for _, s := range facts[0].Sources {
		if s.TooMany != nil && b.Prefix().Contains(s.Addrs[0]) {
			events = append(events, notKept(s, fmt.Sprintf("only the lowest addresses are kept for %s while it has no pod for them, because %v", s.Workload, s.TooMany)))
		}
	}
	return namings, events
}

func notKept(s *naming.Source, message string) reconcile.LastingEvent {
	return reconcile.Warning(s.Object, "AddressNotKept", message)
}
