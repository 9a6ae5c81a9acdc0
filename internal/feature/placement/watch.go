package placement

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const (
	// settleDelay is the time from a change to the check of a pod. Most pods start within it, and cost no request.
	// Meanwhile Helm creates its other objects, and the webhook of each controller learns of them.
	settleDelay = 5 * time.Second
	// idleCheckInterval is how often the reconciler asks whether it still needs its watches.
	idleCheckInterval = time.Minute

	indexByOwner   = "owner"
	indexByNetwork = "network"
)

// Config holds the dependencies and settings of the duty.
type Config struct {
	// Reader is the one of the webhook.
	Reader Reader
	// Namespace is Holdfast's own, whose pods get no affinity.
	Namespace string
	// ClusterNetwork is the NetworkAttachmentDefinition for eth0 of pods that name none.
	ClusterNetwork string
}

// reconciler checks the waiting pods. The keys of its queue are their namespace/name.
type reconciler struct {
	Config
	Kube   *kube.Clients
	Caches *reconcile.Caches
	log    *slog.Logger
	queue  reconcile.Queue[string]
	events *reconcile.LastingEvents
	// pods is nil while no pods are watched.
	pods atomic.Pointer[watch.Informer[*pendingPod]]
	// nodesAreCurrent is cleared by each change of a Node that matters to placement.
	nodesAreCurrent atomic.Bool
	// rounds and nodes belong to the only worker.
	rounds rounds
	nodes  []*corev1.Node
}

// pendingPod is the form in which a Pending pod is cached.
type pendingPod struct {
	metav1.PartialObjectMetadata
	// isPlaced is set for a pod that has never started, and whose node or added affinity may be wrong. The other
	// fields are set only then.
	isPlaced, isBound bool
	// owner is namespace/UID, so that a tenant cannot pose as the owner of another's pods.
	owner    string
	networks []string
}

// DeepCopyObject implements [runtime.Object].
func (p *pendingPod) DeepCopyObject() runtime.Object {
	c := *p
	c.PartialObjectMetadata, c.networks = *p.DeepCopy(), slices.Clone(p.networks)
	return &c
}

func (r *reconciler) decodePod(stored *corev1.Pod) *pendingPod {
	p := &pendingPod{isPlaced: r.isPlaced(stored)}
	if p.ObjectMeta = bounded.Meta(&stored.ObjectMeta); p.isPlaced {
		p.isBound, p.owner, p.networks = stored.Spec.NodeName != "", ownerKeyOf(stored), affinity.NetworkNames(stored, r.ClusterNetwork)
	}
	return p
}

// isPlaced is the value of [pendingPod.isPlaced]. A pod with a scheduling gate waits for another program.
func (r *reconciler) isPlaced(pod *corev1.Pod) bool {
	isConfined := pod.Spec.NodeName != "" || affinity.HasAdded(pod)
	return isConfined && pod.Namespace != r.Namespace && len(pod.Spec.SchedulingGates) == 0 && affinity.AwaitsFirstStart(pod)
}

func ownerKeyOf(pod *corev1.Pod) string {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return pod.Namespace + "/" + bounded.Name(string(owner.UID))
	}
	return ""
}

// Duty replaces misplaced pods. It watches pods only while a pool is limited to some nodes, or a pod
// still waits with the affinity for such a pool.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{
		Config: c, Kube: t.Cluster.Kube(), Caches: t.Caches, log: t.Log,
		queue: reconcile.NewQueue[string](ctx, "placement"), events: reconcile.NewLastingEvents(t.Events), rounds: rounds{latest: map[demand]*round{}},
	}
	limited := make(chan struct{}, 1)
	check := func(ctx context.Context, key string) (bool, error) { return false, r.checkPod(ctx, key) }
	watchPods := func(ctx context.Context) {
		for ctx.Err() == nil {
			if err := r.watchPodsWhileNeeded(ctx); err != nil {
				t.Log.Error("cannot watch pods", "err", err)
				return
			}
			select {
			case <-limited:
			case <-ctx.Done():
			}
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Pools, t.Nodes},
		Begin: func() error { return r.addEventHandlers(limited) },
		Work:  append(r.queue.Workers(1, t.Log, check), watchPods),
	}
}

// addEventHandlers has the waiting pods checked again when a pool, a network or the labels of a node change. It
// signals to limited when a pool has a limit on nodes.
func (r *reconciler) addEventHandlers(limited chan<- struct{}) error {
	poolChanged := func(was, is *v2beta1.SpiderIPPool) {
		if was != nil && was.UID == is.UID && was.Generation == is.Generation {
			return
		}
		if forecast.LimitsNodes(is) {
			clock.Wake(limited)
		}
		if pods := r.pods.Load(); pods != nil && !application.IsAutomatic(is) { // A tenant can resize those at will.
			r.enqueuePlaced(pods.All()...)
		}
	}
	nodeChanged := func(was, is *corev1.Node) {
		relabeled := was == nil || !maps.Equal(was.Labels, is.Labels)
		if relabeled || was.Spec.Unschedulable != is.Spec.Unschedulable {
			r.nodesAreCurrent.Store(false)
		}
		if relabeled {
			r.enqueue(r.events.Topics()...)
		}
	}
	networkChanged := func(was, is *reconcile.Network) {
		if pods := r.pods.Load(); pods != nil && (was == nil || was.ResourceVersion != is.ResourceVersion) {
			r.enqueuePlaced(pods.By(indexByNetwork, is.Namespace+"/"+is.Name)...)
		}
	}
	return errors.Join(
		r.Caches.Networks.On(networkChanged, nil),
		r.Caches.Pools.On(poolChanged, func(was *v2beta1.SpiderIPPool) { poolChanged(nil, was) }),
		r.Caches.Nodes.On(nodeChanged, func(*corev1.Node) { r.nodesAreCurrent.Store(false) }))
}

// allNodes returns the cached Nodes. It copies the cache once for each change, and not for each pod.
func (r *reconciler) allNodes() []*corev1.Node {
	if !r.nodesAreCurrent.Swap(true) {
		r.nodes = r.Caches.Nodes.All()
	}
	return r.nodes
}

func (r *reconciler) enqueue(keys ...string) {
	for _, key := range keys {
		r.queue.AddAfter(key, settleDelay)
	}
}

func (r *reconciler) enqueuePlaced(pods ...*pendingPod) {
	for _, p := range pods {
		if p.isPlaced {
			r.enqueue(p.Namespace + "/" + p.Name)
		}
	}
}

// watchPodsWhileNeeded watches Pending pods, until no pod can be misplaced or ctx ends.
func (r *reconciler) watchPodsWhileNeeded(ctx context.Context) error {
	pods := watch.NewDecodingInformer(r.Kube.Pods(metav1.NamespaceAll), &corev1.Pod{}, r.decodePod, watch.Options[*pendingPod]{
		Narrow: func(o *metav1.ListOptions) { o.FieldSelector = "status.phase=Pending,spec.hostNetwork=false" },
		Indexers: cache.TypedIndexers[*pendingPod]{
			indexByOwner:   func(p *pendingPod) ([]string, error) { return []string{p.owner}, nil },
			indexByNetwork: func(p *pendingPod) ([]string, error) { return p.networks, nil },
		},
	})
	if err := pods.On(func(_, is *pendingPod) { r.enqueuePlaced(is) }, func(was *pendingPod) { r.enqueuePlaced(was) }); err != nil {
		return err
	}
	r.pods.Store(&pods)
	defer r.pods.Store(nil)
	var watches sync.WaitGroup
	defer watches.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	watches.Go(func() { pods.RunWithContext(ctx) })
	isNeeded := func() bool {
		somePoolLimitsNodes := slices.ContainsFunc(r.Caches.Pools.All(), forecast.LimitsNodes)
		return somePoolLimitsNodes || slices.ContainsFunc(pods.All(), func(p *pendingPod) bool { return p.isPlaced && !p.isBound })
	}
	if !watch.WaitForCacheSync(ctx, pods) {
		return nil
	}
	for isNeeded() && clock.Sleep(ctx, idleCheckInterval, nil) {
	}
	return nil
}
