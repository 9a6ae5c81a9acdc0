package dns

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilcache "k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const (
	// workerCount is how many Services are processed in parallel.
	workerCount = 8
	// indexByService indexes this package's slices by namespace/name of their Service.
	indexByService = "service"
	// maxRecentPods and recentPodLifetime bound the reads of pods that sources share.
	maxRecentPods     = 4096
	recentPodLifetime = 10 * time.Minute
)

// Config holds the dependencies and settings of [Run].
type Config struct {
	Kube     *kube.Clients
	Metadata metadata.Interface
	Caches   *reconcile.Caches
	// OnlyKeptAreRecorded is set if only the pods that keep their addresses get a SpiderEndpoint.
	OnlyKeptAreRecorded bool
}

// reconciler keeps the slices of all annotated Services up to date. The keys of its queue are their namespace/name.
type reconciler struct {
	Config
	queue     reconcile.Queue[string]
	ownSlices watch.Informer[*writtenSlice]
	// recentMachines maps the pods that were read lately to the names of their virtual machines.
	recentMachines *utilcache.LRUExpireCache
	// recentInterfaces maps the interfaces whose networks were read lately to their problems.
	recentInterfaces *utilcache.LRUExpireCache
	// watches counts the goroutines of all watches.
	watches sync.WaitGroup

	mu         sync.Mutex
	namespaces map[string]*trackedNamespace
}

// Run writes the EndpointSlices of annotated Services until ctx ends.
func Run(ctx context.Context, c Config, log *slog.Logger) {
	newReconciler(ctx, c).run(ctx, log)
}

func newReconciler(ctx context.Context, c Config) *reconciler {
	return &reconciler{
		Config: c, queue: reconcile.NewQueue[string](ctx, "dns"), namespaces: map[string]*trackedNamespace{},
		recentMachines: utilcache.NewLRUExpireCache(maxRecentPods), recentInterfaces: utilcache.NewLRUExpireCache(maxRecentPods),
		ownSlices: watch.NewDecodingInformer(c.Kube.EndpointSlices(metav1.NamespaceAll), &discoveryv1.EndpointSlice{}, decodeWrittenSlice, watch.Options[*writtenSlice]{
			Narrow: func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelManagedBy + "=" + managerName },
			Indexers: cache.TypedIndexers[*writtenSlice]{
				indexByService: func(s *writtenSlice) ([]string, error) { return []string{serviceKeyOfSlice(s)}, nil },
			},
		}),
	}
}

func (r *reconciler) run(ctx context.Context, log *slog.Logger) {
	defer r.watches.Wait()
	defer r.stopSourceWatches()
	defer r.queue.ShutDown()
	r.watches.Go(func() { r.ownSlices.RunWithContext(ctx) })
	r.watches.Go(func() { r.watchMirroredSlices(ctx) })
	listed := make(chan struct{})
	r.watches.Go(func() { r.watchServices(ctx, sync.OnceFunc(func() { close(listed) })) })
	select {
	case <-ctx.Done():
	case <-listed: // A Service that was fetched before the first list would be fetched again.
	}
	// An incomplete cache of SpiderEndpoints or IPBlocks would remove addresses from the slices.
	if !watch.WaitForCacheSync(ctx, r.ownSlices, r.Caches.Endpoints, r.Caches.Blocks) {
		return
	}
	enqueueOwner := func(s *writtenSlice) { r.queue.Add(serviceKeyOfSlice(s)) }
	err := errors.Join(
		r.ownSlices.On(func(_, is *writtenSlice) { enqueueOwner(is) }, enqueueOwner),
		r.Caches.Blocks.On(func(_, is *ipblock.Object) { r.enqueueUsersOfBlock(is) }, r.enqueueUsersOfBlock),
		r.Caches.Endpoints.On(func(_, is *holder.Endpoint) { r.enqueueUsersOfRecord(is) }, r.enqueueUsersOfRecord))
	if err != nil {
		reconcile.Abandon(ctx, log, err)
		return
	}
	r.queue.RunWorkers(ctx, workerCount, log, func(ctx context.Context, key string) (bool, error) { return false, r.syncService(ctx, key) })
}

// stopSourceWatches stops the watches that the workers have started. The workers must have ended.
func (r *reconciler) stopSourceWatches() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.namespaces {
		for _, s := range n.sources {
			s.stopWatch()
		}
	}
}
