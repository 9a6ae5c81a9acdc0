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
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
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

// Config holds the dependencies and settings of the duty.
type Config struct {
	Metadata metadata.Interface
	// OnlyKeptAreRecorded is set if only the pods that keep their addresses get a SpiderEndpoint.
	OnlyKeptAreRecorded bool
}

// reconciler keeps the slices of all annotated Services up to date. The keys of its queue are their namespace/name.
type reconciler struct {
	Config
	Kube      *kube.Clients
	Caches    *reconcile.Caches
	queue     reconcile.Queue[string]
	ownSlices watch.Informer[*writtenSlice]
	// recentMachines maps the pods that were read lately to the names of their virtual machines.
	recentMachines *utilcache.LRUExpireCache
	// recentInterfaces maps the interfaces whose networks were read lately to their problems.
	recentInterfaces *utilcache.LRUExpireCache
	// watches counts the goroutines of the watches that the workers have started.
	watches sync.WaitGroup

	mu         sync.Mutex
	namespaces map[string]*trackedNamespace
}

// Duty writes the EndpointSlices of annotated Services.
func (c Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	return newReconciler(ctx, c, t).duty(t.Log)
}

func newReconciler(ctx context.Context, c Config, t reconcile.Term) *reconciler {
	return &reconciler{
		Config: c, Kube: t.Cluster.Kube(), Caches: t.Caches, queue: reconcile.NewQueue[string](ctx, "dns"), namespaces: map[string]*trackedNamespace{},
		recentMachines: utilcache.NewLRUExpireCache(maxRecentPods), recentInterfaces: utilcache.NewLRUExpireCache(maxRecentPods),
		ownSlices: watch.NewDecodingInformer(t.Cluster.Kube().EndpointSlices(metav1.NamespaceAll), &discoveryv1.EndpointSlice{}, decodeWrittenSlice, watch.Options[*writtenSlice]{
			Narrow: func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelManagedBy + "=" + managerName },
			Indexers: cache.TypedIndexers[*writtenSlice]{
				indexByService: func(s *writtenSlice) ([]string, error) { return []string{serviceKeyOfSlice(s)}, nil },
			},
		}),
	}
}

func (r *reconciler) duty(log *slog.Logger) reconcile.Duty {
	listed := make(chan struct{})
	watchServices := func(ctx context.Context) { r.watchServices(ctx, sync.OnceFunc(func() { close(listed) })) }
	enqueueOwner := func(s *writtenSlice) { r.queue.Add(serviceKeyOfSlice(s)) }
	work := func(ctx context.Context) {
		defer r.watches.Wait()
		defer r.stopSourceWatches()
		select {
		case <-ctx.Done():
		case <-listed: // A Service that was fetched before the first list would be fetched again.
			r.queue.RunWorkers(ctx, workerCount, log, func(ctx context.Context, key string) (bool, error) { return false, r.syncService(ctx, key) })
		}
	}
	return reconcile.Duty{
		Feeds: []reconcile.Loop{r.ownSlices.RunWithContext, r.watchMirroredSlices, watchServices},
		// An incomplete cache of SpiderEndpoints or IPBlocks would remove addresses from the slices.
		Needs: []watch.Cache{r.ownSlices, r.Caches.Endpoints, r.Caches.Blocks},
		Begin: func() error {
			return errors.Join(
				r.ownSlices.On(func(_, is *writtenSlice) { enqueueOwner(is) }, enqueueOwner),
				r.Caches.Blocks.On(func(_, is *ipblock.Object) { r.enqueueUsersOfBlock(is) }, r.enqueueUsersOfBlock),
				r.Caches.Endpoints.On(func(_, is *holder.Endpoint) { r.enqueueUsersOfRecord(is) }, r.enqueueUsersOfRecord))
		},
		Work: []reconcile.Loop{work},
	}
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
