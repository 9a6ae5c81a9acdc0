// Package gc releases the addresses that no pod will use again. It watches the replica count of each StatefulSet, and
// releases what lies above. This file has these steps from top to bottom:
//
//	reconciler.statefulSetChanged  spec.replicas is lowered, and the blocks with the StatefulSet's pins are looked at
//	reconciler.enqueueBlock        the caches show a pin whose ordinal is not wanted, so its block is queued
//	checkBlock.do                  calls the next two
//	[Collector.RemoveUnneededPins] reads pod, StatefulSet and endpoint, marks the pin, reads again, and removes the
//	                               pin (collector.go, lookup.go, [keep.Decide])
//	[Collector.CleanUpEndpoints]   removes the address from the pod's endpoint (endpoint.go)
//
// The lessee's agent then sees the block without the pin, lets the address cool down, and assigns it again or yields
// it (package lease).
//
// The informer caches only select what to check. The decision to release an address depends on quorum reads
// alone: an error, an empty list or a cache does not prove that the address is unused.
//
// Each other file has one further case:
//
//	set.go        a StatefulSet is deleted
//	retention.go  a StatefulSet asks to retain its addresses
//	owner.go      the owner of a pod is not a StatefulSet
//	kinds.go      an address belongs to an object, such as a virtual machine
//	request.go    an endpoint still awaits its first pod
//	former.go     a block has remembered the holder of a released address for long enough
//	restore.go    an endpoint is deleted although its addresses are in use
//
// finalizer.go has a small duty of its own for endpoints.
package gc

import (
	"context"
	"errors"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// queueWorkerCount is how many items of the queue are processed in parallel.
	queueWorkerCount = 4
	// unneededAddressCheckDelay is how long the controller waits before it checks an address that seems
	// unneeded. The wait is needed because an agent pins a new address shortly before it writes the pod's
	// SpiderEndpoint.
	unneededAddressCheckDelay = 3 * time.Second
	// deletedBlockCheckDelay is how long the agents get to write the pins of a deleted block again, before the
	// endpoints lose these addresses.
	deletedBlockCheckDelay = 5 * time.Minute
	// statusChangeBatchDelay is how long a StatefulSet's status changes are collected before the blocks with
	// its pods' addresses are read.
	statusChangeBatchDelay = time.Second
)

// task is an entry of the work queue. Each kind of task has its own delays, so the tasks for one name cannot share a
// key: the queue would run them all after the shortest delay.
type task interface {
	do(context.Context, *reconciler) (again bool, err error)
}

// reconciler watches the informer caches, and queues the objects that the [Collector] has to check.
type reconciler struct {
	reconcile.Term
	identityRules identity.AddressKeepingRules
	collector     Collector
	queue         reconcile.Queue[task]
	policies      policyMemory
}

// Config holds the settings of the duty.
type Config struct {
	// Identities decides which pods and virtual machines keep their addresses.
	Identities identity.AddressKeepingRules
	// Kinds is [Collector.Kinds].
	Kinds []OwnerKind
}

// Duty removes unneeded pins, SpiderEndpoints and IPBlocks.
func (conf Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	c, owners := t.Cluster, conf.Identities
	r := &reconciler{Term: t, identityRules: owners, queue: reconcile.NewQueue[task](ctx, "gc")}
	r.collector = Collector{
		Cluster:     c,
		StatefulSet: r.fetchStatefulSet,
		Kinds:       conf.Kinds,
		Owner:       NewWantedPodsLookup(c.Kube().REST(), owners),
		Pod:         NewPodLookup(c, owners),
		HasPins:     r.hasPins,
		Stateless:   !owners.StatefulSets,
		Surveyed:    t.Surveyor.FetchNeedsNoFirstSurvey,
	}
	r.queue.MinRequeueDelay = statusChangeBatchDelay
	followErr := r.followDeletionsOfStatefulSets()
	return reconcile.Duty{
		Needs: []watch.Cache{r.Blocks, r.Endpoints, r.StatefulSets}, // Incomplete caches would make every pin seem unneeded.
		Begin: func() error {
			for _, e := range r.Endpoints.All() {
				panics.Run(ctx, "gc", e, func() { r.rememberMissedOrphaning(e) })
			}
			return errors.Join(followErr,
				r.Blocks.On(r.blockChanged, r.blockDeleted),
				r.StatefulSets.On(r.statefulSetChanged, nil),
				r.Endpoints.On(r.endpointChanged, r.endpointDeleted))
		},
		Work: r.queue.Workers(queueWorkerCount, t.Log, func(ctx context.Context, next task) (bool, error) { return next.do(ctx, r) }),
	}
}

// statefulSetChanged looks at the blocks with the pins of a StatefulSet. Its status changes when one of its pods
// ends, so this also notices the end of a pod above the replica count. Many pods often end together, so status
// changes are batched.
func (r *reconciler) statefulSetChanged(was, is *reconcile.StatefulSet) {
	r.enqueueRetentionPolicy(was, is)
	r.enqueueRequestsOf(is)
	var after time.Duration
	if was != nil && was.UID == is.UID && was.Generation == is.Generation && was.ResourceVersion != is.ResourceVersion {
		after = statusChangeBatchDelay
	}
	r.enqueueBlocksOfObject(reconcile.IndexBlocksByStatefulSet, is, after)
}

// enqueueBlocksOfObject looks at each block that the index lists under the object's namespace/name.
func (r *reconciler) enqueueBlocksOfObject(index string, object metav1.Object, after time.Duration) {
	for _, b := range r.Blocks.By(index, object.GetNamespace()+"/"+object.GetName()) {
		r.enqueueBlock(b, after)
	}
}

// enqueueBlock queues an IPBlock that is empty or invalid, or that seems from the caches to have an unneeded
// pin. after delays the check of a pin whose pod was dropped by its StatefulSet.
func (r *reconciler) enqueueBlock(b *ipblock.Object, after time.Duration) {
	switch {
	case b.Empty():
		r.queue.AddAfter(checkBlock{name: b.Name, emptiedVersion: b.ResourceVersion}, lessee.EmptyFor)
		return
	case b.Err != nil:
		r.queue.AddAfter(checkBlock{name: b.Name}, unneededAddressCheckDelay) // Reading the invalid block logs its error.
		return
	}
	for _, p := range b.Block.Pins {
		f := r.cachedFacts(p.Identity)
		unwanted := p.Holder().Kind == lease.HolderPodName && !f.IsWanted(p.Identity.Pod) && !keep.Decide(p, "", f).Lasts()
		switch {
		case !p.Holder().OutlivesPod(): // Package pins removes such a pin.
		case p.Releasing || unwanted:
			r.queue.AddAfter(checkBlock{name: b.Name}, after)
			return
		case !f.Lists(p):
			r.queue.AddAfter(checkBlock{name: b.Name}, unneededAddressCheckDelay)
		}
	}
}

// cachedFacts returns what the informer caches know about a pod name or virtual machine. They contain no pods, and
// no owners but StatefulSets.
func (r *reconciler) cachedFacts(id lease.Identity) (f keep.Facts) {
	if e, ok := r.Endpoints.Get(id.Namespace + "/" + id.Pod); ok && e.Err == nil {
		f.Endpoint = &e.Record
	}
	if id.Holder().Kind != lease.HolderPodName {
		return f
	}
	f.OwnerWants = keep.HasOwner(f.Endpoint)
	if name, _, ok := identity.SplitStatefulSetPodName(id.Pod); ok && !r.collector.Stateless {
		f.Set = new(r.cachedStatefulSet(id.Namespace + "/" + name))
	}
	return f
}

// checkBlock is the task that removes the unneeded pins of an IPBlock, or the block if it is empty.
type checkBlock struct {
	name string
	// emptiedVersion is the resourceVersion at which the block became empty. It is set only if the block was
	// queued for being empty.
	emptiedVersion string
}

func (b checkBlock) do(ctx context.Context, r *reconciler) (again bool, err error) {
	if cached, _ := r.Blocks.Get(b.name); !b.isDue(cached) {
		return false, nil
	}
	done, err := r.collector.RemoveUnneededPins(ctx, b.name, r.pinMayBeUnneeded)
	r.Metrics.CountReleasedPins(len(done.Removed))
	var pods []Pod
	for _, p := range done.Removed {
		endpoint, _ := r.Endpoints.Get(p.Holder().Key())
		assignment.LogRemovedPin(r.Log, p, endpoint, r.PoolOf)
		if pod := (Pod{p.Identity.Namespace, p.Identity.Pod}); !slices.Contains(pods, pod) {
			pods = append(pods, pod)
		}
	}
	// One call handles all pods, because their endpoints refer to the same blocks.
	waiting, failed, unread := r.collector.CleanUpEndpoints(ctx, pods)
	for _, p := range slices.Concat(waiting, failed) {
		r.queue.AddAfter(checkEndpoint(p), reconcile.InitialRetryDelay)
	}
	if unread != nil {
		r.Log.Debug("some endpoints are left for another time", "block", b.name, "err", unread)
	}
	if done.Deleted {
		r.Log.Debug("deleted an empty block", "block", b.name)
	}
	return len(done.Waiting) > 0, err
}

// isDue reports whether the block still has to be checked. cached may be nil. The check deletes an empty block. So an
// empty block is checked only if it was queued for being empty and has not changed since.
func (b checkBlock) isDue(cached *ipblock.Object) bool {
	if cached != nil && cached.Empty() {
		return b.emptiedVersion == cached.ResourceVersion
	}
	return b.emptiedVersion == ""
}

// pinMayBeUnneeded reports whether a pin has to be checked by quorum reads. It returns false only if the
// informer caches show that the pin is still needed.
func (r *reconciler) pinMayBeUnneeded(p lease.Pin) bool {
	return p.Releasing || p.Holder().Kind != lease.HolderPodName || r.ownerListsPods(p.Identity) || !keep.Decide(p, "", r.cachedFacts(p.Identity)).Lasts()
}

// The caches fill in any order, so a change of a block or an endpoint leads to the same look at the pins.

func (r *reconciler) blockChanged(was, is *ipblock.Object) {
	r.enqueueBlock(is, 0)
	r.enqueueExpiry(is)
	for _, p := range is.Block.Pins { // A pin may reach the cache later than its endpoint.
		if e, ok := r.Endpoints.Get(p.Holder().Key()); ok && p.Holder().Kind == lease.HolderPodName {
			r.enqueueIfRetentionOutdated(e)
		}
	}
	if was != nil && was.UID == is.UID {
		r.enqueueEndpointsOfRemovedPins(&was.Block, &is.Block)
	}
	if was == nil || was.ResourceVersion == is.ResourceVersion {
		r.enqueueIfOwnerUnwatched(is, "")
	}
}

func (r *reconciler) blockDeleted(was *ipblock.Object) {
	for _, p := range was.Block.Pins {
		r.queue.AddAfter(checkEndpoint{p.Identity.Namespace, p.Identity.Pod}, deletedBlockCheckDelay)
	}
}

func (r *reconciler) endpointChanged(_, is *holder.Endpoint) {
	r.enqueueBlocksOfObject(reconcile.IndexBlocksByPod, is, 0)
	r.enqueueEndpoint(is)
	r.enqueueRequest(is)
	r.enqueueIfRetentionOutdated(is)
	for _, b := range r.Blocks.By(reconcile.IndexBlocksByPod, is.Namespace+"/"+is.Name) {
		r.enqueueIfOwnerUnwatched(b, is.Namespace+"/"+is.Name)
	}
}

func (r *reconciler) endpointDeleted(was *holder.Endpoint) {
	r.enqueueBlocksOfObject(reconcile.IndexBlocksByPod, was, 0)
	r.enqueueRestore(was)
}
