// Package endpoints keeps the SpiderEndpoints of a node's pods in sync with the journal. endpoints.go writes
// an endpoint, desired.go computes its content, owner.go its owner, and machine.go chooses among a machine's pods.
// repair.go finds outdated endpoints, lost.go removes addresses that a pod has lost, and replay.go rewrites
// endpoints after a restore of etcd. view.go caches the API server's endpoints, requests.go keeps an export's
// requests out of them until they are granted, and burst.go delays writes while many pods start or leave. released.go
// tells a pod of each kept address that leaves its endpoint.
package endpoints

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// firstWriteRetryPause and [maxWriteRetryPause] bound the exponential backoff between attempts to write a
	// SpiderEndpoint. They are short, so that all SpiderEndpoints are written soon after an outage of the API
	// server ends.
	firstWriteRetryPause = 50 * time.Millisecond
	maxWriteRetryPause   = 30 * time.Second
	// relistPeriod is the shortest time between two list requests for this node's SpiderEndpoints; jitter makes
	// it up to twice as long. Listing detects deleted SpiderEndpoints. It need not be frequent, because the
	// controller recreates a deleted SpiderEndpoint within seconds.
	relistPeriod = time.Hour
	// relistQueueKey is the work queue key that makes the Writer list this node's SpiderEndpoints. Every other key
	// is the namespace/name of a SpiderEndpoint.
	relistQueueKey = ""
)

// Config holds the dependencies and settings of a [Writer].
type Config struct {
	Node    lease.Node
	Cluster *cluster.Client
	// View caches SpiderEndpoints. The Lessee's configuration must have this same object in its Cluster
	// field.
	View   *CachingClient
	Lessee *lease.Lessee
	// Pods are the pods of the node.
	Pods watch.Informer[*corev1.Pod]
	// DetailOf returns the encoded prefix, gateway and routes of an address, or nil if no pool contains it.
	DetailOf func(netip.Addr) json.RawMessage
	// IsSurveyed reports whether a surveyed pool contains an address. Only then do the blocks show who has it.
	IsSurveyed func(netip.Addr) bool
	// NamespaceMayUse reports whether pods of a namespace may use an address. A nil function allows every
	// address. HasNetworkGroup reports whether a namespace is annotated with a group of networks for its
	// pods. A nil function means that no namespace is.
	NamespaceMayUse func(namespace string, addr netip.Addr) bool
	HasNetworkGroup func(namespace string) bool
	Identities      identity.AddressKeepingRules
	// FindInSandboxes returns those of the addresses that a sandbox of the node has. It may be nil.
	FindInSandboxes func(context.Context, []netip.Addr) ([]netip.Addr, error)
	// StickyOnly is set if a SpiderEndpoint is written only for pods that keep their addresses, such as a
	// StatefulSet's pods.
	StickyOnly bool
	Now        func() time.Time
	Log        *slog.Logger
	Events     record.EventRecorder
	// Queue is the work queue, from [NewQueue].
	Queue workqueue.TypedRateLimitingInterface[string]
}

// Writer writes the SpiderEndpoints of a node's pods in the background, after their CNI ADDs were answered. A
// pod with pinned addresses is the exception: its first ADD creates the SpiderEndpoint (package lease), and
// the Writer only updates the object.
type Writer struct {
	Config
	burst podBurst
}

// New returns a Writer. [Writer.Run] processes its queue.
func New(c Config) *Writer { return &Writer{Config: c} }

// NewQueue returns the queue of endpoints that are to be written.
func NewQueue(ctx context.Context) workqueue.TypedRateLimitingInterface[string] {
	return workqueue.NewTypedRateLimitingQueueWithConfig(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](firstWriteRetryPause, maxWriteRetryPause),
		metrics.QueueConfig[string](ctx, "endpoints"))
}

// EnqueueAll enqueues the SpiderEndpoints of all pods in the journal. It first enqueues a list request, which
// fills the cache and so saves one read per SpiderEndpoint.
func (w *Writer) EnqueueAll() {
	w.EnqueueRelist()
	for _, e := range w.Lessee.Entries() {
		w.Enqueue(e.Namespace, e.Pod)
	}
}

// EnqueueRelist makes the Writer list this node's SpiderEndpoints from the API server, in the background.
func (w *Writer) EnqueueRelist() { w.Queue.Add(relistQueueKey) }

// Enqueue schedules a write of a SpiderEndpoint. name is the name of its pod or virtual machine.
func (w *Writer) Enqueue(namespace, name string) {
	w.Queue.Add(namespace + "/" + name)
}

// InvalidateAndEnqueue drops an endpoint from the cache and enqueues it. Call it when another node has
// written the endpoint.
func (w *Writer) InvalidateAndEnqueue(namespace, name string) {
	w.View.forget(types.NamespacedName{Namespace: namespace, Name: name})
	w.Enqueue(namespace, name)
}

// EnqueueStartingPod enqueues the SpiderEndpoint of a starting pod. If many pods start in quick succession, the
// write waits until these starts have ended.
func (w *Writer) EnqueueStartingPod(namespace, pod string) {
	key := namespace + "/" + pod
	w.burst.recordPod(w.Now(), key)
	w.Queue.Add(key)
}

// expectsFurtherAdd reports whether the pod with this queue key has an interface whose CNI ADD is still to
// come.
func (w *Writer) expectsFurtherAdd(key string) bool {
	pod, ok := w.Pods.Get(key)
	return ok && pod.DeletionTimestamp == nil && !w.cniAddProgressOf(pod, w.journalEntriesOfPod(pod)).allAddsDone()
}

// EnqueueForReleasedAddresses enqueues the endpoints of pods whose addresses were released. A stateless pod
// that is being deleted is enqueued by its last CNI DEL, and is part of a burst as a starting pod is. One that gets
// another sandbox is enqueued after half of the cool-down: it usually has its addresses again by then, and otherwise
// no other pod has them yet.
func (w *Writer) EnqueueForReleasedAddresses(entries []lease.Entry) {
	for _, e := range entries {
		pod, ok := w.cachedPod(e.Namespace, e.PodName())
		ended := !ok || identity.RuntimePodUID(pod) != e.Owner.PodUID || cluster.HasTerminalPhase(pod)
		leaving := !ended && pod.DeletionTimestamp != nil && !e.Sticky && len(w.journalEntriesOfPod(pod)) == 0
		if leaving {
			w.burst.recordPod(w.Now(), e.Namespace+"/"+e.Pod)
		}
		if ended || leaving {
			w.Enqueue(e.Namespace, e.Pod)
		} else if pod.DeletionTimestamp == nil && !e.Sticky {
			w.Queue.AddAfter(e.Namespace+"/"+e.Pod, w.remainingCoolDown(e.Addr)/2)
		}
	}
}

// remainingCoolDown returns how long an address still cools down. The result is not positive if it does not.
func (w *Writer) remainingCoolDown(addr netip.Addr) time.Duration {
	cooling := w.Lessee.Where(func(e *lease.Entry) bool { return e.Addr == addr && e.State == lease.Cooling })
	if len(cooling) == 0 {
		return 0
	}
	return w.Lessee.FreeAt(&cooling[0]).Sub(w.Now())
}

// Run writes the queued endpoints until ctx ends, and periodically enqueues outdated ones.
func (w *Writer) Run(ctx context.Context) {
	var repairs sync.WaitGroup
	defer repairs.Wait()
	repairs.Go(func() { wait.UntilWithContext(ctx, func(context.Context) { w.EnqueueOutdated() }, repairPeriod) })
	stop := context.AfterFunc(ctx, w.Queue.ShutDown)
	defer stop()
	for {
		key, shutdown := w.Queue.Get()
		if shutdown {
			return
		}
		if left := w.burst.remainingWriteDelay(w.Now(), key, w.expectsFurtherAdd); left > 0 && !w.isRemovalDue(key) {
			w.Queue.AddAfter(key, left)
			w.Queue.Done(key)
			continue
		}
		err := w.Write(ctx, key)
		switch {
		case err == nil:
			w.Queue.Forget(key)
			if key == relistQueueKey {
				w.Queue.AddAfter(key, wait.Jitter(relistPeriod, 1))
			}
		case ctx.Err() == nil:
			w.Log.Debug("write endpoint", "outcome", "retry", "endpoint", key, "pod", w.PodNameForQueueKey(key), "err", err)
			w.Queue.AddRateLimited(key)
		}
		w.Queue.Done(key)
		clock.Sleep(ctx, w.burst.pauseAfterWrite(w.Now(), w.Queue.Len()), nil)
	}
}

// PodNameForQueueKey returns the namespace/name of the pod whose SpiderEndpoint has this work queue key. The
// result equals the key, unless the SpiderEndpoint is named after a virtual machine.
func (w *Writer) PodNameForQueueKey(key string) string {
	namespace, name, _ := strings.Cut(key, "/")
	if entries := w.journalEntriesByName(namespace, name); len(entries) > 0 {
		return namespace + "/" + entries[0].PodName()
	}
	return key
}

// journalEntriesByName returns the journal entries of the pod or virtual machine with the given name.
func (w *Writer) journalEntriesByName(namespace, name string) []lease.Entry {
	return w.Lessee.Where(func(e *lease.Entry) bool { return e.Namespace == namespace && e.Pod == name })
}

// Write reconciles the endpoint for a queue key with the journal.
func (w *Writer) Write(ctx context.Context, key string) error {
	if key == relistQueueKey {
		return w.RefillCacheFromList(ctx)
	}
	namespace, name, err := cache.SplitMetaNamespaceKey(key)
	if err != nil {
		return err
	}
	return errors.Join(w.writeFromJournal(ctx, namespace, name), w.dropAssumedAddresses(ctx, namespace, name), w.dropLostAddresses(ctx, namespace, name))
}

// writeFromJournal gives the endpoint of a pod or virtual machine the addresses that the journal has for it.
func (w *Writer) writeFromJournal(ctx context.Context, namespace, name string) error {
	pod, entries := w.findPodAndJournalEntries(namespace, name)
	if w.addressesNeedLatePinning(pod, entries) {
		if err := w.Lessee.Adopt(ctx, identity.RuntimePodUID(pod)); err != nil {
			return err
		}
		entries = w.journalEntriesOfPod(pod)
	}
	if len(entries) == 0 {
		if err := w.checkNoPodMissingFromInformer(namespace, name); err != nil {
			return err
		}
		return errors.Join(w.giveUpDeclinedAddresses(ctx, pod, nil), w.dropUnusedAddresses(ctx, pod), w.reconcileWithoutAssignedAddresses(ctx, namespace, name, pod))
	}
	if !entries[0].Sticky && w.statelessPodGetsNoEndpoint(entries) {
		return w.giveUpDeclinedAddresses(ctx, pod, entries)
	}
	return w.createOrUpdate(ctx, pod, entries)
}

// statelessPodGetsNoEndpoint reports whether the configuration omits the SpiderEndpoint of a stateless pod
// with these journal entries. A pod with DRANET NICs always gets a SpiderEndpoint, because the pod's status
// does not list the NICs' addresses.
func (w *Writer) statelessPodGetsNoEndpoint(entries []lease.Entry) bool {
	return w.StickyOnly && !slices.ContainsFunc(entries, func(e lease.Entry) bool { return dranet.IsDRAInterfaceName(e.Owner.Interface) })
}

// addressesNeedLatePinning reports whether the pod's addresses were assigned without a pin, but should now be
// pinned to the pod's name. That happens if a StatefulSet has since become the pod's owner, or if stable
// addresses were disabled when the pod started.
func (w *Writer) addressesNeedLatePinning(pod *corev1.Pod, entries []lease.Entry) bool {
	if !slices.ContainsFunc(entries, func(e lease.Entry) bool { return e.Adoptable() }) {
		return false
	}
	id := w.Identities.IdentityOf(pod)
	return id.KeepsAddressesByPodName()
}

// RefillCacheFromList fills the cache with this node's SpiderEndpoints, read from the API server's watch
// cache. It then enqueues the outdated SpiderEndpoints.
func (w *Writer) RefillCacheFromList(ctx context.Context) error {
	list, err := cluster.ListEndpointsOnNode(ctx, w.Cluster.Kinds(), w.Node.Name, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return fmt.Errorf("list this node's endpoints: %w", err)
	}
	var listed []lease.Endpoint
	for i := range list.Items {
		// An invalid endpoint counts as missing, so that it is rewritten.
		if e, err := cluster.FromSpiderEndpoint(&list.Items[i]); err == nil {
			listed = append(listed, e)
		}
	}
	w.View.replaceCacheFromList(listed, list.ResourceVersion)
	w.EnqueueOutdated()
	for _, pod := range w.Pods.All() {
		// Another node may have written the endpoint of a pod that runs without any address of Holdfast.
		if pod.Status.PodIP != "" && w.Identities.IdentityOf(pod).Sticky && len(w.journalEntriesOfPod(pod)) == 0 {
			w.Enqueue(pod.Namespace, pod.Name)
		}
	}
	return nil
}

// findPodAndJournalEntries returns the pod on this node that the named SpiderEndpoint describes, or nil. It also
// returns the journal entries that belong in the SpiderEndpoint. name is the name of a pod or of a virtual
// machine.
func (w *Writer) findPodAndJournalEntries(namespace, name string) (*corev1.Pod, []lease.Entry) {
	if pod, ok := w.cachedPod(namespace, name); ok {
		return pod, w.journalEntriesOfPod(pod)
	}
	for _, e := range w.journalEntriesByName(namespace, name) {
		if e.State != lease.Assigned || !e.BelongsToVirtualMachine() {
			continue
		}
		if pod, ok := w.cachedPod(namespace, e.Bearer); ok && identity.RuntimePodUID(pod) == e.Owner.PodUID {
			return pod, w.journalEntriesOfPod(pod)
		}
	}
	return nil, nil
}

// cachedPod returns a pod of this node from the informer's cache.
func (w *Writer) cachedPod(namespace, name string) (*corev1.Pod, bool) {
	return w.Pods.Get(namespace + "/" + name)
}

// errPodNotInInformerYet means that a pod has addresses in the journal but is not in the informer's cache yet.
var errPodNotInInformerYet = errors.New("the watch does not show the pod yet")

// checkNoPodMissingFromInformer returns [errPodNotInInformerYet] if the journal has assigned addresses for a
// pod with this name. The caller has found no such pod in the informer, but the informer may lag: it may
// still have an earlier pod with the name, or no pod.
func (w *Writer) checkNoPodMissingFromInformer(namespace, name string) error {
	assigned := w.Lessee.Where(func(e *lease.Entry) bool {
		hasName := e.Pod == name || e.Bearer == name
		return e.State == lease.Assigned && e.Namespace == namespace && hasName && e.PoolKnown()
	})
	if len(assigned) > 0 {
		return errPodNotInInformerYet
	}
	return nil
}

// createOrUpdate writes the SpiderEndpoint of a pod with these journal entries. It starts from the cached
// object, and fetches the object only after a cache miss or a write conflict. For a stateless pod, a cache
// miss needs no fetch once the cache is filled: only this node writes that pod's SpiderEndpoint, and the name
// of an earlier pod is rarely reused.
func (w *Writer) createOrUpdate(ctx context.Context, pod *corev1.Pod, entries []lease.Entry) error {
	old, known := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: entries[0].Pod})
	presumedMissing := !known && !entries[0].Sticky && w.View.isCacheFilled()
	if known || presumedMissing {
		err := w.writeIfChanged(ctx, pod, entries, old)
		if !errors.Is(err, lease.ErrConflict) {
			return err
		}
	}
	old, err := w.View.Endpoint(ctx, pod.Namespace, entries[0].Pod)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return fmt.Errorf("read the endpoint: %w", err)
	}
	return w.writeIfChanged(ctx, pod, entries, old)
}

// writeIfChanged updates the SpiderEndpoint old to match a pod's journal entries. old is the zero value if
// the object does not exist. An up-to-date object is not written, unless an earlier update got no response
// and could still change it.
func (w *Writer) writeIfChanged(ctx context.Context, pod *corev1.Pod, entries []lease.Entry, old lease.Endpoint) error {
	next := w.desiredEndpoint(old, pod, entries)
	if w.isUpToDate(&old, &next) {
		return nil
	}
	if old.Version != "" && old.PodUID != next.PodUID {
		// A newer pod with the same name may run on another node. That node's agent then writes the endpoint.
		at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name)
		if err != nil || at.UID != string(pod.UID) {
			return cluster.IgnoreNotFound(err)
		}
		// During a live migration, the virtual machine's newer pod is on the node that has the lease.
		if entries[0].BelongsToVirtualMachine() {
			if held, err := w.isLeasedAndPinned(ctx, &entries[0]); err != nil || !held {
				return err
			}
			if err := w.checkNoNewerVirtualMachinePod(ctx, pod, &old); err != nil {
				return err
			}
		}
	}
	owner := w.ownerOf(pod, &entries[0])
	next.OwnerKind, next.OwnerName = owner.kind, owner.name
	return w.putEndpoint(ctx, next)
}

// isUpToDate reports whether a SpiderEndpoint has the wanted content, and no unanswered update could still
// change it.
func (w *Writer) isUpToDate(is, want *lease.Endpoint) bool {
	if !samePodOwnerAndAddresses(is, want) || !w.View.hasNoUnansweredUpdate(nameOf(want)) {
		return false
	}
	return !w.View.crdStoresNetworkFields() || slices.Equal(networksOf(is), networksOf(want))
}

// putEndpoint writes an endpoint in the name of this node. Even the endpoint of the same pod can name another one, if
// the pod was bound again after a restore of etcd.
func (w *Writer) putEndpoint(ctx context.Context, e lease.Endpoint) error {
	e.Node = w.Node.Name
	if _, err := w.View.PutEndpoint(ctx, e); err != nil {
		return fmt.Errorf("write the endpoint: %w", err)
	}
	return nil
}

// journalEntriesOfPod returns the journal entries that belong in the endpoint of a pod.
func (w *Writer) journalEntriesOfPod(pod *corev1.Pod) []lease.Entry {
	uid := identity.RuntimePodUID(pod)
	return entriesForEndpoint(w.Lessee.Where(func(e *lease.Entry) bool { return e.Owner.PodUID == uid && e.Namespace == pod.Namespace }))
}
