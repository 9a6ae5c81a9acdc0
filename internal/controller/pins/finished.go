package pins

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// finishedPods releases a surveyed address as soon as the kubelet reports that its pod has finished, so that the pod's
// successor need not wait. A deleted pod shows that only for a moment, and one that is deleted by force never does.
// So this takes a watch, which runs only while there are such addresses.
type finishedPods struct {
	reconcile.Term
	queue reconcile.Queue[pinsOfPod]
	// changed is signalled when the first block gets a surveyed address, and when the last one loses it.
	changed chan struct{}

	mu sync.Mutex
	// blocks has the names of the blocks with a surveyed address.
	blocks map[string]bool
}

// pinsOfPod names the pins that a pod, given as namespace/name, has in a block.
type pinsOfPod struct {
	block netip.Prefix
	pod   string
}

func newFinishedPods(ctx context.Context, t reconcile.Term) *finishedPods {
	return &finishedPods{Term: t, queue: reconcile.NewQueue[pinsOfPod](ctx, "pins"), changed: make(chan struct{}, 1), blocks: map[string]bool{}}
}

// surveyedPins returns the pins of single pods whose addresses no node leases, and so no agent releases.
func surveyedPins(b *ipblock.Object) []lease.Pin {
	return slices.DeleteFunc(slices.Clone(b.Block.Pins), func(p lease.Pin) bool {
		_, isLeased := b.Block.LesseeOf(p.Addr)
		return isLeased || !p.Holder().EndsWithPod()
	})
}

func (f *finishedPods) begin() error {
	return f.Blocks.On(func(_, is *ipblock.Object) { f.note(is.Name, len(surveyedPins(is)) > 0) }, func(was *ipblock.Object) { f.note(was.Name, false) })
}

func (f *finishedPods) note(block string, hasSurveyed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hadAny := len(f.blocks) > 0
	if delete(f.blocks, block); hasSurveyed {
		f.blocks[block] = true
	}
	if hadAny != (len(f.blocks) > 0) {
		select {
		case f.changed <- struct{}{}:
		default:
		}
	}
}

// await waits until there are surveyed addresses, or none. It returns false if ctx ends first.
func (f *finishedPods) await(ctx context.Context, wantsAny bool) bool {
	for ctx.Err() == nil {
		f.mu.Lock()
		hasAny := len(f.blocks) > 0
		f.mu.Unlock()
		if hasAny == wantsAny {
			return true
		}
		select {
		case <-f.changed:
		case <-ctx.Done():
		}
	}
	return false
}

// follow watches the pods in a terminal phase whenever there are surveyed addresses.
func (f *finishedPods) follow(ctx context.Context) {
	feed := watch.Feed[*corev1.Pod]{
		Narrow: func(o *metav1.ListOptions) { o.FieldSelector = "status.phase!=Pending,status.phase!=Running" },
		Slim:   bounded.SlimPod, Put: f.enqueue, Remove: f.enqueue,
		Replace: func(all []*corev1.Pod) {
			for _, pod := range all {
				f.enqueue(pod)
			}
		},
	}
	for f.await(ctx, true) {
		watching, stop := context.WithCancel(ctx)
		var stream sync.WaitGroup
		stream.Go(func() { watch.StreamToFeed(watching, f.Cluster.Kube().Pods(metav1.NamespaceAll), &corev1.Pod{}, feed) })
		f.await(ctx, false)
		stop()
		stream.Wait()
	}
}

func (f *finishedPods) enqueue(pod *corev1.Pod) {
	key := pod.Namespace + "/" + pod.Name
	for _, b := range f.Blocks.By(reconcile.IndexBlocksByPod, key) {
		if cluster.AllContainersFinished(pod) && slices.ContainsFunc(surveyedPins(b), func(p lease.Pin) bool { return p.Holder().Key() == key }) {
			f.queue.Add(pinsOfPod{b.Prefix(), key})
		}
	}
}

func (f *finishedPods) release(ctx context.Context, pins pinsOfPod) (again bool, _ error) {
	released, err := releaseUnused(ctx, f.Cluster, pins.block, func(h lease.Holder) bool { return h.EndsWithPod() && h.Key() == pins.pod })
	for _, p := range released {
		assignment.LogRemovedPin(f.Log, p, nil, f.PoolOf)
	}
	return false, err
}
