// Package gc gives addresses back that no pod will use again: those of StatefulSet pods
// above the replica count, of deleted StatefulSets, and of deleted virtual machines. owner.go has
// the pods of other owners.
//
// A replica count becomes a free address in these steps:
//
//	spec.replicas            of a StatefulSet is lowered, or the StatefulSet is deleted
//	[identity.Window].Wants  the ordinal of the pod is outside of the window, and the
//	                         StatefulSet does not retain its addresses (retention.go)
//	reconciler.enqueue       the block of the pod's pin goes into the queue (gc.go)
//	[Collector.Block]        reads pod, StatefulSet and endpoint, marks the pin, reads
//	                         again, removes the pin (collector.go, lookup.go, verdict.go)
//	[Collector.Pointers]     removes the address from the pod's endpoint (endpoint.go)
//	the lessee's agent       sees the block without the pin, lets the address cool down
//	                         and assigns it again, or yields it (package lease)
//
// Caches only say where to look. An address is given up on the word of quorum reads
// alone: an error, an empty list or a cache is no evidence that it is not used.
package gc

import (
	"context"
	"log/slog"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/controller/pins"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// workers is how many blocks and endpoints are processed at a time.
	workers = 4
	// settling is how long an address that seems unneeded is left alone before it
	// costs quorum reads: while a pod gets its address, the pin is there before the
	// endpoint.
	settling = 3 * time.Second
	// gathering is how long the ends of a StatefulSet's pods are collected before its
	// blocks are read.
	gathering = time.Second
)

// item is an entry of the queue: a block, the endpoint of a pod, a deleted endpoint that may have to
// be restored, or a StatefulSet.
type item struct {
	block string
	// emptied is the version in which the block became empty, if that is why it is in
	// the queue.
	emptied        string
	namespace, pod string
	deleted        *holder.Endpoint
	// set is a StatefulSet, namespace/name, with a policy for its addresses that its endpoints do
	// not have, or that is faulty.
	set    string
	faulty bool
}

// reconciler finds out from caches where the [Collector] has to look.
type reconciler struct {
	*reconcile.Caches
	cluster   *cluster.Client
	owners    identity.Rules
	collector Collector
	queue     reconcile.Queue[item]
	events    record.EventRecorder
	metrics   *metrics.Cluster
	former    formerSets
	log       *slog.Logger
}

// Run removes unneeded pins, endpoints and blocks until ctx ends. owners says which
// identities own their addresses, and metrics counts the addresses that are given back.
func Run(ctx context.Context, c *cluster.Client, owners identity.Rules, surveyor *survey.Surveyor, holder *pins.ClaimHolder, metrics *metrics.Cluster, caches *reconcile.Caches, log *slog.Logger) {
	r := &reconciler{
		Caches: caches, cluster: c, owners: owners,
		queue:  reconcile.NewQueue[item]("gc"),
		events: caches.Events, metrics: metrics,
		former: formerSets{sets: map[string]identity.Retention{}},
		log:    log,
	}
	r.collector = Collector{
		Cluster:     c,
		StatefulSet: r.findSet,
		Machine:     FindMachine(c.Kube().REST(), owners.Machines),
		IPAMClaims:  holder.Naming,
		Owner:       FindOwner(c.Kube().REST(), owners),
		Interfaces:  FindInterfaces(c.Kube()),
		HasPins:     r.hasPins,
		Stateless:   !owners.StatefulSets,
		Surveyed:    surveyor.Settled,
	}
	r.queue.MinPause = gathering
	// Incomplete caches would make every pin seem unneeded.
	if !watch.Synced(ctx, r.Blocks, r.Endpoints, r.StatefulSets) {
		return
	}
	if err := r.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	r.queue.Work(ctx, workers, log, r.reconcile)
}

func (r *reconciler) watch() error {
	err := r.Blocks.On(
		func(was, is *ipblock.Object) {
			r.enqueue(is, 0)
			r.enqueueNotes(is)
			if was == nil || was.ResourceVersion == is.ResourceVersion {
				r.enqueueMachines(is, "")
			}
		},
		func(*ipblock.Object) {})
	if err != nil {
		return err
	}
	// The status of a StatefulSet changes when one of its pods ends, so the end of a
	// pod above the replica count is noticed here. Many pods end together, each with a
	// change of its own, so these are collected for a moment.
	err = r.StatefulSets.On(
		func(was, is *appsv1.StatefulSet) {
			r.enqueuePolicy(was, is)
			if was != nil && was.UID == is.UID && was.Generation == is.Generation && was.ResourceVersion != is.ResourceVersion {
				r.enqueueIndexed(reconcile.IndexStatefulSet, is, gathering)
				return
			}
			r.enqueueIndexed(reconcile.IndexStatefulSet, is, 0)
		},
		func(was *appsv1.StatefulSet) {
			r.remember(was)
			r.enqueueIndexed(reconcile.IndexStatefulSet, was, 0)
		})
	if err != nil {
		return err
	}
	return r.Endpoints.On(
		func(_, is *holder.Endpoint) {
			r.enqueueIndexed(reconcile.IndexPod, is, 0)
			r.enqueueEndpoint(is)
			r.enqueueNote(is)
			for _, b := range r.Blocks.By(reconcile.IndexPod, is.Namespace+"/"+is.Name) {
				r.enqueueMachines(b, is.Namespace+"/"+is.Name)
			}
		},
		func(was *holder.Endpoint) {
			r.enqueueIndexed(reconcile.IndexPod, was, 0)
			if was.Err == nil {
				r.queue.AddAfter(item{deleted: was}, settling) // it may have ended with its pod
			}
		})
}

// isDue reports whether the item of a block still has a reason. cached is the block in
// the cache, nil for none. An empty block is deleted only if it has been empty since the
// item was queued, and not because something else had to be removed from it.
func isDue(i item, cached *ipblock.Object) bool {
	if cached != nil && cached.Empty() {
		return i.emptied == cached.ResourceVersion
	}
	return i.emptied == ""
}

// enqueueIndexed is enqueue for the blocks that the index has under the object's name.
func (r *reconciler) enqueueIndexed(index string, object metav1.Object, after time.Duration) {
	for _, b := range r.Blocks.By(index, object.GetNamespace()+"/"+object.GetName()) {
		r.enqueue(b, after)
	}
}

// enqueue queues a block if it is empty, invalid, or has a pin that seems unneeded
// by the caches. after is the delay for a pin whose pod is not wanted.
func (r *reconciler) enqueue(b *ipblock.Object, after time.Duration) {
	switch {
	case b.Empty():
		r.queue.AddAfter(item{block: b.Name, emptied: b.ResourceVersion}, lease.EmptyFor)
		return
	case b.Err != nil:
		r.queue.AddAfter(item{block: b.Name}, settling) // the read says in the log what is wrong
		return
	}
	for _, p := range b.Block.Pins {
		s := r.cachedState(p.Identity)
		switch {
		case !p.Identity.Lasts(): // package pins removes it
		case p.Releasing || p.Identity.Kind == "" && !s.wanted && !s.retains(p.Addr):
			r.queue.AddAfter(item{block: b.Name}, after)
			return
		case !s.hasAddress(p.Addr):
			r.queue.AddAfter(item{block: b.Name}, settling)
		}
	}
}

// enqueueMachines queues a block if it has addresses of virtual machines or of pods whose owner
// counts them, or of the one with the name namespace/name. These owners are not watched: they are
// looked up when a term begins, at each resync, and when an agent writes the endpoint, as it does
// after the end of a pod.
func (r *reconciler) enqueueMachines(b *ipblock.Object, name string) {
	for _, p := range b.Block.Pins {
		if (p.Identity.Kind != "" && p.Identity.Lasts() || r.isCounted(p.Identity)) && (name == "" || p.Identity.Namespace+"/"+p.Identity.Pod == name) {
			r.queue.AddAfter(item{block: b.Name}, settling)
		}
	}
}

// isSuspect reports whether a pin of a block that was just read seems unneeded by the caches.
func (r *reconciler) isSuspect(p lease.Pin) bool {
	return p.Releasing || p.Identity.Kind != "" || r.isCounted(p.Identity) || judge(p, "", r.cachedState(p.Identity)) != keep
}

// cachedState returns the state of an identity by the caches, which have no pods: whether a StatefulSet wants
// the pod, or the identity ends with another owner.
func (r *reconciler) cachedState(id lease.Identity) ownerState {
	var s ownerState
	if e, ok := r.Endpoints.Get(id.Namespace + "/" + id.Pod); ok && e.Err == nil {
		s.endpoint = &e.Record
		s.wanted = id.Kind == "" && e.Record.EndsWith != lease.Reference{}
	}
	if name, ordinal, ok := identity.SplitPodName(id.Pod); ok && !r.collector.Stateless {
		set := r.cachedSet(id.Namespace + "/" + name)
		s.named, s.others, s.wanted = true, set.Others, s.wanted || set.Wants(ordinal)
	}
	return s
}

// enqueueEndpoint queues a sticky endpoint if it has an address that is not pinned for
// it by the caches, or none at all.
func (r *reconciler) enqueueEndpoint(e *holder.Endpoint) {
	unpinned := func(c holder.Claim) bool { return !r.isPinned(&c) }
	if e.Record.Sticky && (len(e.Claims) == 0 || slices.ContainsFunc(e.Claims, unpinned)) {
		r.queue.AddAfter(item{namespace: e.Namespace, pod: e.Name}, settling)
	}
}

// hasPins reports whether the identity of a name has pins by the caches.
func (r *reconciler) hasPins(namespace, name string) bool {
	return len(r.Blocks.By(reconcile.IndexPod, namespace+"/"+name)) > 0
}

// isPinned reports whether the address of an endpoint is pinned for it by the caches.
func (r *reconciler) isPinned(c *holder.Claim) bool {
	b, ok := r.Blocks.Get(lease.Name(lease.BlockOf(c.Addr)))
	if !ok || b.Err != nil {
		return ok // unknown means taken
	}
	p, ok := b.Block.PinAt(c.Addr)
	return ok && p.Identity.Same(c.By)
}

// restore restores a deleted endpoint if the caches still have pins of its identity, and
// no other endpoint. That of a pod that neither exists nor is wanted stays deleted: this is how its
// addresses are given up by hand.
func (r *reconciler) restore(ctx context.Context, deleted *holder.Endpoint) error {
	name := deleted.Namespace + "/" + deleted.Name
	if _, ok := r.Endpoints.Get(name); ok {
		return nil
	}
	if !deleted.Record.Sticky {
		return r.restoreOfPod(ctx, deleted.Record)
	}
	if !r.hasPins(deleted.Namespace, deleted.Name) {
		return nil
	}
	if id := identity.OfEndpoint(&deleted.Record, ""); id.Kind == "" && deleted.Record.EndsWith == (lease.Reference{}) && !r.cachedState(id).wanted {
		if stays, err := r.podStays(ctx, &deleted.Record); err != nil || !stays {
			return err
		}
	}
	return r.collector.Restore(ctx, deleted.Record)
}

func (r *reconciler) reconcile(ctx context.Context, i item) (again bool, err error) {
	if i.deleted != nil {
		return false, r.restore(ctx, i.deleted)
	}
	if i.faulty {
		r.complain(i.set)
		return false, nil
	}
	if i.set != "" {
		return r.note(ctx, i.set)
	}
	if i.block == "" {
		return r.collector.Pointer(ctx, i.namespace, i.pod)
	}
	if cached, _ := r.Blocks.Get(i.block); !isDue(i, cached) {
		return false, nil
	}
	done, err := r.collector.Block(ctx, i.block, r.isSuspect)
	r.metrics.Unwanted(len(done.Removed))
	var pods []Pod
	for _, p := range done.Removed {
		r.log.Info("gave an address back", "block", i.block, "addr", p.Addr, "pod", p.Identity.Namespace+"/"+p.Identity.Pod, "interface", p.Identity.Interface)
		if pod := (Pod{p.Identity.Namespace, p.Identity.Pod}); !slices.Contains(pods, pod) {
			pods = append(pods, pod)
		}
	}
	// All in one call, because their endpoints refer to the same blocks.
	waiting, failed, unread := r.collector.Pointers(ctx, pods)
	for _, p := range slices.Concat(waiting, failed) {
		r.queue.AddAfter(item{namespace: p.Namespace, pod: p.Name}, reconcile.FirstPause)
	}
	if unread != nil {
		r.log.Debug("some endpoints are left for another time", "block", i.block, "err", unread)
	}
	if done.Deleted {
		r.log.Debug("deleted an empty block", "block", i.block)
	}
	return len(done.Waiting) > 0, err
}
