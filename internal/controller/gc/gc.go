// Package gc releases the addresses that no pod will use again: the addresses of StatefulSet pods above the
// replica count, of deleted StatefulSets, and of deleted virtual machines. owner.go handles the pods of other
// owners.
//
// Scaling a StatefulSet down frees an address in these steps:
//
//	spec.replicas            of a StatefulSet is lowered, or the StatefulSet is deleted
//	[identity.StatefulSetOrdinals].Wants  the ordinal of the pod is outside of the window, and the
//	                         StatefulSet does not retain its addresses (retention.go)
//	reconciler.enqueueBlock  the block of the pod's pin goes into the queue (gc.go)
//	[Collector.RemoveUnneededPins]        reads pod, StatefulSet and endpoint, marks the pin, reads
//	                         again, removes the pin (collector.go, lookup.go, [keep.Decide])
//	[Collector.CleanUpEndpoints]     removes the address from the pod's endpoint (endpoint.go)
//	the lessee's agent       sees the block without the pin, lets the address cool down
//	                         and assigns it again, or yields it (package lease)
//
// The informer caches only select what to check. The decision to release an address depends on quorum reads
// alone: an error, an empty list or a cache does not prove that the address is unused.
package gc

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/assignment"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/panics"
	"github.com/holdfast-ipam/holdfast/lease"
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

// cleanupTask is an entry of the work queue. It names a block, the endpoint of a pod, a deleted endpoint that
// may have to be restored, or a StatefulSet.
type cleanupTask struct {
	block string
	// emptiedVersion is the resourceVersion at which the block became empty. It is set only if the block was
	// queued for being empty.
	emptiedVersion  string
	namespace, pod  string
	deletedEndpoint *holder.Endpoint
	// statefulSet is the namespace/name of a StatefulSet with a policy for retaining addresses. The policy
	// has to be copied to the SpiderEndpoints of its pods. If invalidPolicy is set, a warning has to be
	// recorded instead.
	statefulSet   string
	invalidPolicy bool
	// request is the namespace/name of an endpoint that awaits its first pod.
	request string
}

// reconciler watches the informer caches, and queues the objects that the [Collector] has to check.
type reconciler struct {
	reconcile.Term
	identityRules identity.AddressKeepingRules
	collector     Collector
	queue         reconcile.Queue[cleanupTask]
	policies      policyMemory
}

// Config holds the settings of the duty.
type Config struct {
	// Identities decides which pods and virtual machines keep their addresses.
	Identities identity.AddressKeepingRules
	// IPAMClaims is [Collector.IPAMClaims].
	IPAMClaims func(ctx context.Context, namespace string, addr netip.Addr) (lease.Holder, bool, error)
}

// Duty removes unneeded pins, SpiderEndpoints and IPBlocks.
func (conf Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	c, owners := t.Cluster, conf.Identities
	r := &reconciler{
		Term: t, identityRules: owners, queue: reconcile.NewQueue[cleanupTask](ctx, "gc"),
		policies: policyMemory{policies: map[string]rememberedPolicy{}},
	}
	r.collector = Collector{
		Cluster:     c,
		StatefulSet: r.fetchStatefulSet,
		Machine:     NewVirtualMachineLookup(c.Kube().REST(), owners.Machines),
		IPAMClaims:  conf.IPAMClaims,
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
			return errors.Join(followErr, r.addEventHandlers())
		},
		Work: r.queue.Workers(queueWorkerCount, t.Log, r.reconcile),
	}
}

func (r *reconciler) addEventHandlers() error {
	err := r.Blocks.On(
		func(was, is *ipblock.Object) {
			r.enqueueBlock(is, 0)
			r.enqueueRetentionUpdatesForBlock(is)
			if was != nil && was.UID == is.UID {
				r.enqueueEndpointsOfRemovedPins(&was.Block, &is.Block)
			}
			if was == nil || was.ResourceVersion == is.ResourceVersion {
				r.enqueueIfOwnerUnwatched(is, "")
			}
		},
		func(was *ipblock.Object) {
			for _, p := range was.Block.Pins {
				r.queue.AddAfter(cleanupTask{namespace: p.Identity.Namespace, pod: p.Identity.Pod}, deletedBlockCheckDelay)
			}
		})
	if err != nil {
		return err
	}
	// The status of a StatefulSet changes when one of its pods ends, so this handler notices the end of a pod
	// above the replica count. Many pods often end together, so status changes are batched.
	err = r.StatefulSets.On(
		func(was, is *reconcile.StatefulSet) {
			r.enqueueRetentionPolicy(was, is)
			r.enqueueRequestsOf(is)
			if was != nil && was.UID == is.UID && was.Generation == is.Generation && was.ResourceVersion != is.ResourceVersion {
				r.enqueueBlocksOfObject(reconcile.IndexBlocksByStatefulSet, is, statusChangeBatchDelay)
				return
			}
			r.enqueueBlocksOfObject(reconcile.IndexBlocksByStatefulSet, is, 0)
		}, nil)
	if err != nil {
		return err
	}
	return r.Endpoints.On(
		func(_, is *holder.Endpoint) {
			r.enqueueBlocksOfObject(reconcile.IndexBlocksByPod, is, 0)
			r.enqueueEndpoint(is)
			r.enqueueRequest(is)
			r.enqueueIfRetentionOutdated(is)
			for _, b := range r.Blocks.By(reconcile.IndexBlocksByPod, is.Namespace+"/"+is.Name) {
				r.enqueueIfOwnerUnwatched(b, is.Namespace+"/"+is.Name)
			}
		},
		func(was *holder.Endpoint) {
			r.enqueueBlocksOfObject(reconcile.IndexBlocksByPod, was, 0)
			if f := r.cachedFacts(identity.OfEndpoint(&was.Record, "")); was.Record.Sticky && f.IsWanted(was.Name) {
				r.queue.Add(cleanupTask{deletedEndpoint: was}) // The next pod may start at any moment.
			}
			if was.Err == nil {
				// The endpoint may have been deleted together with its pod. The delay lets the pod's deletion
				// finish.
				r.queue.AddAfter(cleanupTask{deletedEndpoint: was}, unneededAddressCheckDelay)
			}
		})
}

// shouldProcessQueuedBlock reports whether a queued IPBlock still has to be processed. cached is the block in
// the cache, or nil. Processing an empty block deletes it. So an empty block is processed only if it was
// queued for being empty and has not changed since.
func shouldProcessQueuedBlock(i cleanupTask, cached *ipblock.Object) bool {
	if cached != nil && cached.Empty() {
		return i.emptiedVersion == cached.ResourceVersion
	}
	return i.emptiedVersion == ""
}

// enqueueBlocksOfObject calls enqueueBlock for each block that the index lists under the object's
// namespace/name.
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
		r.queue.AddAfter(cleanupTask{block: b.Name, emptiedVersion: b.ResourceVersion}, lease.EmptyFor)
		return
	case b.Err != nil:
		r.queue.AddAfter(cleanupTask{block: b.Name}, unneededAddressCheckDelay) // Reading the invalid block logs its error.
		return
	}
	for _, p := range b.Block.Pins {
		f := r.cachedFacts(p.Identity)
		unwanted := p.Holder().Kind == lease.HolderPodName && !f.IsWanted(p.Identity.Pod) && !keep.Decide(p, "", f).Lasts()
		switch {
		case !p.Holder().OutlivesPod(): // Package pins removes such a pin.
		case p.Releasing || unwanted:
			r.queue.AddAfter(cleanupTask{block: b.Name}, after)
			return
		case !f.Lists(p):
			r.queue.AddAfter(cleanupTask{block: b.Name}, unneededAddressCheckDelay)
		}
	}
}

// enqueueIfOwnerUnwatched queues an IPBlock if no informer watches the owner of one of its pins. Such owners
// are virtual machines, and custom resources that list or count their pods. If name is not empty, only the
// pins of that namespace/name count.
//
// These owners are looked up when a controller becomes the leader, and at each resync. They are also looked
// up when an agent writes the pod's SpiderEndpoint, as it does after the pod has ended.
func (r *reconciler) enqueueIfOwnerUnwatched(b *ipblock.Object, name string) {
	for _, p := range b.Block.Pins {
		unwatched := p.Holder().IsObject() || r.ownerListsPods(p.Identity)
		selected := name == "" || p.Identity.Namespace+"/"+p.Identity.Pod == name
		if unwatched && selected {
			r.queue.AddAfter(cleanupTask{block: b.Name}, unneededAddressCheckDelay)
		}
	}
}

// pinMayBeUnneeded reports whether a pin has to be checked by quorum reads. It returns false only if the
// informer caches show that the pin is still needed.
func (r *reconciler) pinMayBeUnneeded(p lease.Pin) bool {
	return p.Releasing || p.Holder().Kind != lease.HolderPodName || r.ownerListsPods(p.Identity) || !keep.Decide(p, "", r.cachedFacts(p.Identity)).Lasts()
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

// enqueueEndpoint queues a SpiderEndpoint that outlives its pod and may need a clean-up. That is so if the
// endpoint lists no address, or lists an address that the cached blocks do not pin.
func (r *reconciler) enqueueEndpoint(e *holder.Endpoint) {
	unpinned := func(evidence holder.Evidence) bool { return !r.isPinned(&evidence) }
	if !e.Record.Sticky {
		return
	}
	if len(e.Evidence) == 0 || slices.ContainsFunc(e.Evidence, unpinned) {
		r.queue.AddAfter(cleanupTask{namespace: e.Namespace, pod: e.Name}, unneededAddressCheckDelay)
	}
}

// enqueueEndpointsOfRemovedPins queues the SpiderEndpoints that may list an address whose pin is gone. The worker that
// removed the pin may not have learned of its success, or may have been another leader's.
func (r *reconciler) enqueueEndpointsOfRemovedPins(was, is *lease.Block) {
	for _, p := range was.Pins {
		now, _ := is.PinAt(p.Addr)
		if e, ok := r.Endpoints.Get(p.Holder().Key()); ok && !now.Identity.Same(p.Identity) {
			r.enqueueEndpoint(e)
		}
	}
}

// hasPins reports whether the cached IPBlocks pin any address to the named pod or virtual machine.
func (r *reconciler) hasPins(namespace, name string) bool {
	return len(r.Blocks.By(reconcile.IndexBlocksByPod, namespace+"/"+name)) > 0
}

// isPinned reports whether the cached IPBlock pins the address in evidence to the pod name or virtual machine
// that evidence names.
func (r *reconciler) isPinned(evidence *holder.Evidence) bool {
	b, ok := r.Blocks.Get(lease.Name(lease.BlockOf(evidence.Addr)))
	if !ok || b.Err != nil {
		return ok // An address in an invalid block counts as pinned.
	}
	p, ok := b.Block.PinAt(evidence.Addr)
	return ok && p.Identity.Same(evidence.Holder.Identity())
}

// restoreEndpoint recreates a deleted SpiderEndpoint if addresses are still pinned to its pod name or virtual
// machine, and no newer endpoint is cached. The endpoint stays deleted if the pod is gone and its StatefulSet
// will not recreate it. Deleting such an endpoint is how a user releases retained addresses by hand.
func (r *reconciler) restoreEndpoint(ctx context.Context, deleted *holder.Endpoint) error {
	name := deleted.Namespace + "/" + deleted.Name
	if _, ok := r.Endpoints.Get(name); ok {
		return nil
	}
	if !deleted.Record.Sticky {
		return r.restoreRunningPodEndpoint(ctx, deleted.Record)
	}
	if !r.hasPins(deleted.Namespace, deleted.Name) || omitsPinnedAddress(r.Caches, &deleted.Record) {
		return nil // The lessees write a missing endpoint from their journals.
	}
	f := r.cachedFacts(identity.OfEndpoint(&deleted.Record, ""))
	if !identity.IsMachineEndpoint(&deleted.Record) && deleted.Record.EndsWith == (lease.Reference{}) && !f.IsWanted(deleted.Name) {
		if stays, err := isPodAlive(ctx, r.Cluster, &deleted.Record); err != nil || !stays {
			return err
		}
	}
	return r.collector.RecreateEndpoint(ctx, deleted.Record)
}

func (r *reconciler) reconcile(ctx context.Context, i cleanupTask) (again bool, err error) {
	if i.deletedEndpoint != nil {
		return false, r.restoreEndpoint(ctx, i.deletedEndpoint)
	}
	if i.request != "" {
		return r.followRequest(ctx, i.request)
	}
	if i.invalidPolicy {
		r.warnOfInvalidRetentionPolicy(i.statefulSet)
		return false, nil
	}
	if i.statefulSet != "" {
		return r.copyRetentionPolicyToEndpoints(ctx, i.statefulSet)
	}
	if i.block == "" {
		if _, cached := r.Endpoints.Get(i.namespace + "/" + i.pod); !cached {
			return false, nil // The endpoint is gone, or its arrival will queue it again.
		}
		return r.collector.CleanUpEndpoint(ctx, i.namespace, i.pod)
	}
	if cached, _ := r.Blocks.Get(i.block); !shouldProcessQueuedBlock(i, cached) {
		return false, nil
	}
	done, err := r.collector.RemoveUnneededPins(ctx, i.block, r.pinMayBeUnneeded)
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
		r.queue.AddAfter(cleanupTask{namespace: p.Namespace, pod: p.Name}, reconcile.InitialRetryDelay)
	}
	if unread != nil {
		r.Log.Debug("some endpoints are left for another time", "block", i.block, "err", unread)
	}
	if done.Deleted {
		r.Log.Debug("deleted an empty block", "block", i.block)
	}
	return len(done.Waiting) > 0, err
}
