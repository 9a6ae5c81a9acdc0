// Package endpoints keeps the SpiderEndpoints of a node's pods in sync with the journal. endpoints.go writes
// an endpoint, desired.go computes its content, and machine.go chooses among the pods of a virtual machine.
// repair.go finds outdated endpoints, and replay.go rewrites endpoints after a restore of etcd. view.go
// caches the API server's endpoints, and burst.go delays writes while many pods start.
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
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// firstRetry and maxRetry bound the exponential backoff between attempts to write an endpoint. They are
	// short, so that all endpoints are written soon after the API server is back.
	firstRetry = 50 * time.Millisecond
	maxRetry   = 30 * time.Second
	// listPeriod is the shortest time between two lists of this node's endpoints; jitter makes it up to twice
	// as long. A list finds deleted endpoints. It can be rare, because the controller restores them within
	// seconds.
	listPeriod = time.Hour
	// listKey is the queue key that requests a list. All other keys are the namespace/name of an endpoint.
	listKey = ""
)

// Config holds the dependencies and settings of a [Writer].
type Config struct {
	Node    lease.Node
	Cluster *cluster.Client
	// View caches endpoints. The Lessee must use the same View as its Cluster.
	View   *View
	Lessee *lease.Lessee
	// Pods are the pods of the node.
	Pods watch.Informer[*corev1.Pod]
	// DetailOf returns the encoded prefix, gateway and routes of an address, or nil if no pool contains it.
	DetailOf func(netip.Addr) json.RawMessage
	// NamespaceMayUse reports whether pods of a namespace may use an address; nil allows every address.
	// HasNetworkGroup reports whether a namespace is annotated with a group of networks; nil means that none
	// is.
	NamespaceMayUse func(namespace string, addr netip.Addr) bool
	HasNetworkGroup func(namespace string) bool
	Identities      identity.Rules
	// StickyOnly is set if only pods that keep their addresses (pods with an identity) get an endpoint.
	StickyOnly bool
	Now        func() time.Time
	Log        *slog.Logger
	// Queue is the work queue, from [NewQueue].
	Queue workqueue.TypedRateLimitingInterface[string]
}

// Writer writes the SpiderEndpoints of a node's pods in the background, after their ADDs were answered. The
// exception is the first endpoint of an identity: the ADD itself creates it (package lease), and the Writer
// only updates it.
type Writer struct {
	Config
	burst burst
}

// New returns a Writer. [Writer.Run] processes its queue.
func New(c Config) *Writer { return &Writer{Config: c} }

// NewQueue returns the queue of endpoints that are to be written.
func NewQueue() workqueue.TypedRateLimitingInterface[string] {
	return workqueue.NewTypedRateLimitingQueueWithConfig(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](firstRetry, maxRetry),
		workqueue.TypedRateLimitingQueueConfig[string]{Name: "endpoints"})
}

// EnqueueAll enqueues the endpoints of all pods in the journal. It enqueues a list first, which saves one
// read per endpoint.
func (w *Writer) EnqueueAll() {
	w.ListSoon()
	for _, e := range w.Lessee.Entries() {
		w.Enqueue(e.Namespace, e.Pod)
	}
}

// ListSoon enqueues a list of the node's endpoints.
func (w *Writer) ListSoon() { w.Queue.Add(listKey) }

// Enqueue schedules a write of the endpoint with the name of a pod or virtual machine.
func (w *Writer) Enqueue(namespace, name string) {
	w.Queue.Add(namespace + "/" + name)
}

// InvalidateAndEnqueue drops an endpoint from the cache and enqueues it. Call it when another node has
// written the endpoint.
func (w *Writer) InvalidateAndEnqueue(namespace, name string) {
	w.View.forget(types.NamespacedName{Namespace: namespace, Name: name})
	w.Enqueue(namespace, name)
}

// EnqueueStarted enqueues the endpoint of a starting pod. If many pods start at once, the write waits for the
// end of the burst.
func (w *Writer) EnqueueStarted(namespace, pod string) {
	w.burst.recordStart(w.Now())
	w.Enqueue(namespace, pod)
}

// EnqueueReleased enqueues the endpoints of pods whose addresses were released. It skips pods that still
// exist and have not ended: such a pod gets another sandbox, or is about to be deleted.
func (w *Writer) EnqueueReleased(entries []lease.Entry) {
	for _, e := range entries {
		pod, ok := w.cachedPod(e.Namespace, e.PodName())
		if !ok || identity.UID(pod) != e.Owner.PodUID || cluster.Ended(pod) {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
}

// Run writes the queued endpoints until ctx ends, and periodically enqueues outdated ones.
func (w *Writer) Run(ctx context.Context) {
	var repairs sync.WaitGroup
	defer repairs.Wait()
	repairs.Go(func() { wait.UntilWithContext(ctx, func(context.Context) { w.RepairAll() }, repairPeriod) })
	stop := context.AfterFunc(ctx, w.Queue.ShutDown)
	defer stop()
	for {
		key, shutdown := w.Queue.Get()
		if shutdown {
			return
		}
		if left := w.burst.remainingDelay(w.Now()); left > 0 {
			w.Queue.AddAfter(key, left)
			w.Queue.Done(key)
			continue
		}
		err := w.Write(ctx, key)
		switch {
		case err == nil:
			w.Queue.Forget(key)
			if key == listKey {
				w.Queue.AddAfter(key, wait.Jitter(listPeriod, 1))
			}
		case ctx.Err() == nil:
			w.Log.Debug("write endpoint", "outcome", "retry", "endpoint", key, "pod", w.PodOf(key), "err", err)
			w.Queue.AddRateLimited(key)
		}
		w.Queue.Done(key)
		clock.Sleep(ctx, w.burst.pauseAfterWrite(w.Now(), w.Queue.Len()), nil)
	}
}

// PodOf returns the namespace/name of the pod for an endpoint's queue key. The two differ only for a virtual
// machine.
func (w *Writer) PodOf(key string) string {
	namespace, name, _ := strings.Cut(key, "/")
	if entries := w.entriesByName(namespace, name); len(entries) > 0 {
		return namespace + "/" + entries[0].PodName()
	}
	return key
}

// entriesByName returns the journal entries of the pod or virtual machine with the given name.
func (w *Writer) entriesByName(namespace, name string) []lease.Entry {
	return w.Lessee.Where(func(e *lease.Entry) bool { return e.Namespace == namespace && e.Pod == name })
}

// Write reconciles the endpoint for a queue key with the journal.
func (w *Writer) Write(ctx context.Context, key string) error {
	if key == listKey {
		return w.List(ctx)
	}
	namespace, name, err := cache.SplitMetaNamespaceKey(key)
	if err != nil {
		return err
	}
	pod, entries := w.findPodAndEntries(namespace, name)
	if w.needsAdoption(pod, entries) {
		if err := w.Lessee.Adopt(ctx, identity.UID(pod)); err != nil {
			return err
		}
		entries = w.entriesOf(pod)
	}
	if len(entries) == 0 {
		if err := w.checkNoUnseenPod(namespace, name); err != nil {
			return err
		}
		return errors.Join(w.dropUnused(ctx, pod), w.repair(ctx, namespace, name, pod))
	}
	if !entries[0].Sticky && w.skipsEndpoint(entries) {
		return nil
	}
	return w.createOrUpdate(ctx, pod, entries)
}

// skipsEndpoint reports whether a pod without an identity gets no endpoint. A pod with DRANET NICs always
// gets one, because its status does not list their addresses.
func (w *Writer) skipsEndpoint(entries []lease.Entry) bool {
	return w.StickyOnly && !slices.ContainsFunc(entries, func(e lease.Entry) bool { return dranet.IsNIC(e.Owner.Interface) })
}

// needsAdoption reports whether the pod got these addresses before it had an identity: a StatefulSet has
// since become its owner, or stable addresses were disabled at the time.
func (w *Writer) needsAdoption(pod *corev1.Pod, entries []lease.Entry) bool {
	if !slices.ContainsFunc(entries, func(e lease.Entry) bool { return e.Adoptable() }) {
		return false
	}
	id := w.Identities.Of(pod)
	return id.IsPodName()
}

// List fills the View with this node's endpoints from the API server's watch cache, and enqueues the outdated
// ones.
func (w *Writer) List(ctx context.Context) error {
	list, err := cluster.EndpointsOn(ctx, w.Cluster.Kinds(), w.Node.Name, metav1.ListOptions{ResourceVersion: "0"})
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
	w.View.replace(listed, list.ResourceVersion)
	w.RepairAll()
	return nil
}

// findPodAndEntries returns this node's pod for an endpoint name, or nil, and the journal entries that belong
// in the endpoint. The name may be a virtual machine's.
func (w *Writer) findPodAndEntries(namespace, name string) (*corev1.Pod, []lease.Entry) {
	if pod, ok := w.cachedPod(namespace, name); ok {
		return pod, w.entriesOf(pod)
	}
	for _, e := range w.entriesByName(namespace, name) {
		if e.State != lease.Assigned || !e.IsOfMachine() {
			continue
		}
		if pod, ok := w.cachedPod(namespace, e.Bearer); ok && identity.UID(pod) == e.Owner.PodUID {
			return pod, w.entriesOf(pod)
		}
	}
	return nil, nil
}

// cachedPod returns a pod of this node from the informer's cache.
func (w *Writer) cachedPod(namespace, name string) (*corev1.Pod, bool) {
	return w.Pods.Get(namespace + "/" + name)
}

// errPodNotSeen means that a pod has addresses in the journal but is not in the informer's cache yet.
var errPodNotSeen = errors.New("the watch does not show the pod yet")

// checkNoUnseenPod returns errPodNotSeen if the journal has assigned addresses for a pod with this name. The
// informer may lag, and still have an earlier pod with the name, or none.
func (w *Writer) checkNoUnseenPod(namespace, name string) error {
	assigned := w.Lessee.Where(func(e *lease.Entry) bool {
		hasName := e.Pod == name || e.Bearer == name
		return e.State == lease.Assigned && e.Namespace == namespace && hasName && e.PoolKnown()
	})
	if len(assigned) > 0 {
		return errPodNotSeen
	}
	return nil
}

// createOrUpdate writes the endpoint of a pod with these entries. It starts from the cached endpoint, and
// fetches the endpoint only after a cache miss or a conflict. A non-sticky endpoint belongs to this node, or
// to an earlier pod whose name is rarely reused, so once the cache is filled, a missing one is created
// without a fetch.
func (w *Writer) createOrUpdate(ctx context.Context, pod *corev1.Pod, entries []lease.Entry) error {
	old, known := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: entries[0].Pod})
	presumedMissing := !known && !entries[0].Sticky && w.View.hasListed()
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

// writeIfChanged turns old into the endpoint of a pod with these entries; old is the zero value if no
// endpoint exists. Nothing is written if the endpoint is up to date and no earlier write is in doubt.
func (w *Writer) writeIfChanged(ctx context.Context, pod *corev1.Pod, entries []lease.Entry, old lease.Endpoint) error {
	next := w.desiredEndpoint(old, pod, entries)
	if w.isUpToDate(&old, &next) {
		return nil
	}
	if old.Version != "" && old.PodUID != next.PodUID {
		// A newer pod with the same name may run on another node, whose agent then writes the endpoint.
		at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name)
		if err != nil || at.UID != string(pod.UID) {
			return cluster.IgnoreNotFound(err)
		}
		// During a live migration, the virtual machine's newer pod is on the node that has the lease.
		if entries[0].IsOfMachine() {
			if held, err := w.isLeasedAndPinned(ctx, &entries[0]); err != nil || !held {
				return err
			}
			if err := w.checkNoNewerPod(ctx, pod, &old); err != nil {
				return err
			}
		}
	}
	next.OwnerKind, next.OwnerName = identity.TopOwner(pod)
	return w.putEndpoint(ctx, next)
}

// isUpToDate reports whether an endpoint already has the wanted content, and no earlier write is in doubt.
func (w *Writer) isUpToDate(is, want *lease.Endpoint) bool {
	if !sameEndpoint(is, want) || !w.View.isSettled(nameOf(want)) {
		return false
	}
	return !w.View.storesNetworks() || slices.Equal(networksOf(is), networksOf(want))
}

func (w *Writer) putEndpoint(ctx context.Context, e lease.Endpoint) error {
	if _, err := w.View.PutEndpoint(ctx, e); err != nil {
		return fmt.Errorf("write the endpoint: %w", err)
	}
	return nil
}

// entriesOf returns the journal entries that belong in the endpoint of a pod.
func (w *Writer) entriesOf(pod *corev1.Pod) []lease.Entry {
	uid := identity.UID(pod)
	return entriesForEndpoint(w.Lessee.Where(func(e *lease.Entry) bool { return e.Owner.PodUID == uid && e.Namespace == pod.Namespace }))
}
