// Package endpoints keeps the SpiderEndpoints of a node's pods as the journal says: endpoints.go writes
// one, desired.go has its content, machine.go chooses the pod of a virtual machine, repair.go finds those that
// are not right, and restate.go writes them anew after the API server was set back.
// view.go caches what the API server has, and burst.go delays writes while pods start.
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
	// firstRetry and maxRetry are the pauses between two tries to write an
	// endpoint, doubled from the first to the second. They are short, so that all
	// endpoints are written soon after the API server is back.
	firstRetry = 50 * time.Millisecond
	maxRetry   = 30 * time.Second
	// listPeriod is the shortest time between two lists of this node's endpoints; the
	// longest is twice as long. A list finds endpoints that somebody has deleted. The
	// controller restores them within seconds.
	listPeriod = time.Hour
	// listKey is the queue's key for a list. All others are namespace/name of an endpoint.
	listKey = ""
)

// Config is what a [Writer] needs to know.
type Config struct {
	Node    lease.Node
	Cluster *cluster.Client
	// View is also the Cluster of the Lessee.
	View   *View
	Lessee *lease.Lessee
	// Pods are the pods of the node.
	Pods watch.Informer[*corev1.Pod]
	// DetailOf returns the detail of an address by the pool that has it, nil for none.
	DetailOf func(netip.Addr) json.RawMessage
	// Open reports whether the pods of a namespace may have an address, and InGroup whether a namespace names a group of
	// networks. With nil, all addresses are open, and no namespace does.
	Open       func(namespace string, addr netip.Addr) bool
	InGroup    func(namespace string) bool
	Identities identity.Rules
	// StickyOnly is set if pods without identity get no endpoint.
	StickyOnly bool
	Now        func() time.Time
	Log        *slog.Logger
	// Queue is made by [NewQueue].
	Queue workqueue.TypedRateLimitingInterface[string]
}

// Writer writes the SpiderEndpoints of a node's pods in the background, after their ADDs were
// answered. Only the first endpoint of an identity is written by the ADD itself (package lease); it is
// kept up to date here.
type Writer struct {
	Config
	burst burst
}

// New returns a Writer. [Writer.Run] writes what is in its queue.
func New(c Config) *Writer { return &Writer{Config: c} }

// NewQueue returns the queue of endpoints that are to be written.
func NewQueue() workqueue.TypedRateLimitingInterface[string] {
	return workqueue.NewTypedRateLimitingQueueWithConfig(
		workqueue.NewTypedItemExponentialFailureRateLimiter[string](firstRetry, maxRetry),
		workqueue.TypedRateLimitingQueueConfig[string]{Name: "endpoints"})
}

// Begin has the endpoints of all pods in the journal written, after a list that saves them a read.
func (w *Writer) Begin() {
	w.ListSoon()
	for _, e := range w.Lessee.Entries() {
		w.Enqueue(e.Namespace, e.Pod)
	}
}

// ListSoon has the endpoints of the node listed.
func (w *Writer) ListSoon() { w.Queue.Add(listKey) }

// Enqueue has the endpoint of a name written, which is a pod's or a virtual machine's.
func (w *Writer) Enqueue(namespace, name string) {
	w.Queue.Add(namespace + "/" + name)
}

// Reread is Enqueue for an endpoint that another node has written since.
func (w *Writer) Reread(namespace, name string) {
	w.View.forget(types.NamespacedName{Namespace: namespace, Name: name})
	w.Enqueue(namespace, name)
}

// Started enqueues the endpoint of a pod that starts. It is written after the burst of
// pods that start at the same time.
func (w *Writer) Started(namespace, pod string) {
	w.burst.start(w.Now())
	w.Enqueue(namespace, pod)
}

// Released enqueues the endpoints of pods whose addresses were released, except of pods
// that are still there: such a pod gets another sandbox, or its deletion follows.
func (w *Writer) Released(entries []lease.Entry) {
	for _, e := range entries {
		pod, ok := w.pod(e.Namespace, e.PodName())
		if !ok || identity.UID(pod) != e.Owner.PodUID || cluster.Ended(pod) {
			w.Enqueue(e.Namespace, e.Pod)
		}
	}
}

// Run writes the endpoints in the queue until ctx ends, and looks for others that are not right.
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
		if left := w.burst.left(w.Now()); left > 0 {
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
		clock.Sleep(ctx, w.burst.pause(w.Now(), w.Queue.Len()), nil)
	}
}

// PodOf returns namespace/name of the pod that the endpoint of a key shows. Only a virtual
// machine's endpoint has another name than its pod.
func (w *Writer) PodOf(key string) string {
	namespace, name, _ := strings.Cut(key, "/")
	if entries := w.named(namespace, name); len(entries) > 0 {
		return namespace + "/" + entries[0].PodName()
	}
	return key
}

// named returns the journal entries of the pods or the virtual machine of a name.
func (w *Writer) named(namespace, name string) []lease.Entry {
	return w.Lessee.Where(func(e *lease.Entry) bool { return e.Namespace == namespace && e.Pod == name })
}

// Write brings the endpoint of a key up to date with the journal.
func (w *Writer) Write(ctx context.Context, key string) error {
	if key == listKey {
		return w.List(ctx)
	}
	namespace, name, err := cache.SplitMetaNamespaceKey(key)
	if err != nil {
		return err
	}
	pod, entries := w.find(namespace, name)
	if w.isAdopted(pod, entries) {
		if err := w.Lessee.Adopt(ctx, identity.UID(pod)); err != nil {
			return err
		}
		entries = w.entriesOf(pod)
	}
	if len(entries) == 0 {
		if err := w.awaitPod(namespace, name); err != nil {
			return err
		}
		return errors.Join(w.dropUnused(ctx, pod), w.repair(ctx, namespace, name, pod))
	}
	if !entries[0].Sticky && w.omits(entries) {
		return nil
	}
	return w.put(ctx, pod, entries)
}

// omits reports whether a pod without identity gets no endpoint. One with cards does: its status does not have them.
func (w *Writer) omits(entries []lease.Entry) bool {
	return w.StickyOnly && !slices.ContainsFunc(entries, func(e lease.Entry) bool { return dranet.IsCard(e.Owner.Interface) })
}

// isAdopted reports whether a pod with these entries got its addresses before it had an
// identity: a StatefulSet became its owner since, or the setting was off.
func (w *Writer) isAdopted(pod *corev1.Pod, entries []lease.Entry) bool {
	if !slices.ContainsFunc(entries, func(e lease.Entry) bool { return e.Adoptable() }) {
		return false
	}
	id := w.Identities.Of(pod)
	return id.Sticky && id.Kind == ""
}

// List fills the view from the API server's cache, and enqueues the endpoints that need
// repair.
func (w *Writer) List(ctx context.Context) error {
	list, err := cluster.EndpointsOn(ctx, w.Cluster.Kinds(), w.Node.Name, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return fmt.Errorf("list this node's endpoints: %w", err)
	}
	var listed []lease.Endpoint
	for i := range list.Items {
		// An invalid endpoint counts as missing, so that it is written anew.
		if e, err := cluster.FromSpiderEndpoint(&list.Items[i]); err == nil {
			listed = append(listed, e)
		}
	}
	w.View.replace(listed, list.ResourceVersion)
	w.RepairAll()
	return nil
}

// find returns the pod of this node whose endpoint has the name, nil for none, and the
// journal entries that the endpoint shows. The name may be a virtual machine's.
func (w *Writer) find(namespace, name string) (*corev1.Pod, []lease.Entry) {
	if pod, ok := w.pod(namespace, name); ok {
		return pod, w.entriesOf(pod)
	}
	for _, e := range w.named(namespace, name) {
		if e.State != lease.Assigned || e.Kind == "" {
			continue
		}
		if pod, ok := w.pod(namespace, e.Bearer); ok && identity.UID(pod) == e.Owner.PodUID {
			return pod, w.entriesOf(pod)
		}
	}
	return nil, nil
}

// pod returns a pod of the node as the watch shows it.
func (w *Writer) pod(namespace, name string) (*corev1.Pod, bool) {
	return w.Pods.Get(namespace + "/" + name)
}

// errPodNotSeen is returned until the watch shows a pod that has addresses.
var errPodNotSeen = errors.New("the watch does not show the pod yet")

// awaitPod returns errPodNotSeen if the journal has addresses of a pod of the name. The
// watch may still show an earlier pod of the name, or none.
func (w *Writer) awaitPod(namespace, name string) error {
	assigned := w.Lessee.Where(func(e *lease.Entry) bool {
		return e.State == lease.Assigned && e.Namespace == namespace && (e.Pod == name || e.Bearer == name) && e.PoolKnown()
	})
	if len(assigned) > 0 {
		return errPodNotSeen
	}
	return nil
}

// put writes the endpoint of a pod with these entries. It starts from the endpoint in the
// view and reads it only if the view has none or an old version. An endpoint that is not
// sticky belongs to this node, or to an earlier pod of a name that is rarely reused: if
// the complete view has none, put creates it without a read.
func (w *Writer) put(ctx context.Context, pod *corev1.Pod, entries []lease.Entry) error {
	old, known := w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: entries[0].Pod})
	if known || !entries[0].Sticky && w.View.isComplete() {
		err := w.update(ctx, pod, entries, old)
		if !errors.Is(err, lease.ErrConflict) {
			return err
		}
	}
	old, err := w.View.Endpoint(ctx, pod.Namespace, entries[0].Pod)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return fmt.Errorf("read the endpoint: %w", err)
	}
	return w.update(ctx, pod, entries, old)
}

// update makes old, the zero endpoint if there is none, the endpoint of a pod with these
// entries. It writes nothing if the endpoint is right and settled.
func (w *Writer) update(ctx context.Context, pod *corev1.Pod, entries []lease.Entry, old lease.Endpoint) error {
	next := w.desired(old, pod, entries)
	if w.isRight(&old, &next) {
		return nil
	}
	if old.Version != "" && old.PodUID != next.PodUID {
		// A later pod of the name may run on another node, whose agent writes the endpoint.
		at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name)
		if err != nil || at.UID != string(pod.UID) {
			return cluster.IgnoreNotFound(err)
		}
		// Of the two pods of a virtual machine that migrates, the later one is on the node
		// that has the lease.
		if entries[0].Kind != "" {
			if held, err := w.holds(ctx, &entries[0]); err != nil || !held {
				return err
			}
			if err := w.awaitLater(ctx, pod, &old); err != nil {
				return err
			}
		}
	}
	next.OwnerKind, next.OwnerName = identity.TopOwner(pod)
	return w.send(ctx, next)
}

// isRight reports whether an endpoint need not be written.
func (w *Writer) isRight(is, want *lease.Endpoint) bool {
	return sameEndpoint(is, want) && w.View.settled(nameOf(want)) && (!w.View.storesNetworks() || slices.Equal(networksOf(is), networksOf(want)))
}

func (w *Writer) send(ctx context.Context, e lease.Endpoint) error {
	if _, err := w.View.PutEndpoint(ctx, e); err != nil {
		return fmt.Errorf("write the endpoint: %w", err)
	}
	return nil
}

// entriesOf returns the journal entries that the endpoint of a pod shows.
func (w *Writer) entriesOf(pod *corev1.Pod) []lease.Entry {
	uid := identity.UID(pod)
	return shownEntries(w.Lessee.Where(func(e *lease.Entry) bool { return e.Owner.PodUID == uid && e.Namespace == pod.Namespace }))
}
