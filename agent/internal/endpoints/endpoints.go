// Package endpoints keeps the SpiderEndpoints of a node's pods in sync with the journal.
//
// What an endpoint should be is decided by [next], a pure function of [facts]. Start at its table of rules in next.go.
// write.go has the loop that fetches the facts that a rule lacks, and then writes once. endpoints.go has the queue, and
// burst.go delays it while many pods start or leave. view.go caches the API server's endpoints, and released.go tells a
// pod of each kept address that leaves its endpoint. progress.go and owner.go have what several rules share.
package endpoints

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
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
	// repairPeriod is how often the cached endpoints are compared with what they should be.
	repairPeriod = 30 * time.Second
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
	Lessee *lessee.Lessee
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
// pod with pinned addresses is the exception: its first ADD creates the SpiderEndpoint (package lessee), and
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
func (w *Writer) Enqueue(namespace, name string) { w.Queue.Add(namespace + "/" + name) }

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

// expectsFurtherAdd reports whether the pod with this queue key has an interface whose CNI ADD is still to come.
func (w *Writer) expectsFurtherAdd(key string) bool {
	pod, ok := w.Pods.Get(key)
	if !ok || pod.DeletionTimestamp != nil {
		return false
	}
	f := w.cachedFacts(subject{pod.Namespace, pod.Name, pod.Name, queued})
	return f.pod != nil && !f.addProgress(f.entries).allAddsDone()
}

// isRemovalDue reports whether the SpiderEndpoint with this queue key may list an address that a live pod has lost.
// A Service may publish that address, so the write does not wait for a burst of pod starts.
func (w *Writer) isRemovalDue(key string) bool {
	pod, ok := w.Pods.Get(key)
	if !ok || !cluster.WouldRecreateSandbox(pod) {
		return false
	}
	f := w.cachedFacts(subject{pod.Namespace, pod.Name, pod.Name, queued})
	return f.pod != nil && f.mayListLostAddress(&draft{Endpoint: f.stored})
}

// EnqueueForReleasedAddresses enqueues the endpoints of pods whose addresses were released. A stateless pod
// that is being deleted is enqueued by its last CNI DEL, and is part of a burst as a starting pod is. One that gets
// another sandbox is enqueued after half of the cool-down: it usually has its addresses again by then, and otherwise
// no other pod has them yet.
func (w *Writer) EnqueueForReleasedAddresses(entries []lessee.Entry) {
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
	cooling := w.Lessee.Where(func(e *lessee.Entry) bool { return e.Addr == addr && e.State == lessee.Cooling })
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
func (w *Writer) journalEntriesByName(namespace, name string) []lessee.Entry {
	return w.Lessee.Where(func(e *lessee.Entry) bool { return e.Namespace == namespace && e.Pod == name })
}

// EnqueueOutdated enqueues the SpiderEndpoints that [next] would change, or cannot judge without a request. It makes
// no request itself. It also enqueues each uncached SpiderEndpoint whose address this node retains for a later
// pod. Another node may have written such an object, so the write fetches it first.
func (w *Writer) EnqueueOutdated() {
	cached, isFilled := w.View.all()
	if !w.Pods.HasSynced() || !isFilled {
		return
	}
	for _, e := range w.Lessee.Where(func(e *lessee.Entry) bool { return e.State == lessee.Retained && e.Sticky }) {
		if !w.View.entry(types.NamespacedName{Namespace: e.Namespace, Name: e.Pod}).wasCached {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
	for _, e := range cached {
		if _, isHere := w.cachedPod(e.Namespace, e.Pod); !isHere && !e.Sticky {
			w.enqueueIfOutdated(e.Namespace, e.Pod)
		}
	}
	for _, pod := range w.Pods.All() {
		w.enqueueIfOutdated(pod.Namespace, pod.Name)
	}
}

func (w *Writer) enqueueIfOutdated(namespace, name string) {
	f := w.cachedFacts(subject{namespace, name, name, periodic})
	for _, s := range f.subjects() {
		// A rule that has to wait is asked again by the next check.
		if d, missing, _ := next(w.cachedFacts(s)); missing != nil || d.action != leave || f.needsLatePinning() {
			w.Enqueue(namespace, name)
		}
	}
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

func (w *Writer) cachedPod(namespace, name string) (*corev1.Pod, bool) {
	return w.Pods.Get(namespace + "/" + name)
}

// journalEntriesOfPod returns the journal entries that belong in the endpoint of a pod.
func (w *Writer) journalEntriesOfPod(pod *corev1.Pod) []lessee.Entry {
	uid := identity.RuntimePodUID(pod)
	return entriesForEndpoint(w.Lessee.Where(func(e *lessee.Entry) bool { return e.Owner.PodUID == uid && e.Namespace == pod.Namespace }))
}
