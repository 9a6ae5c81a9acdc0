package dns

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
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
	ownSlices watch.Informer[*discoveryv1.EndpointSlice]
	// watches counts the goroutines of all watches.
	watches sync.WaitGroup

	mu sync.Mutex
	// tracked holds the Services that ask for slices or still have some, by namespace and name.
	tracked map[string]map[string]*trackedService
}

// trackedService is the state of one Service between two reconciles.
type trackedService struct {
	// The reconciler's mutex guards the first four fields. outdated is set if the Service or its source may have
	// changed since they were fetched. The other three name the source, SpiderEndpoints and IPBlocks whose
	// changes queue the Service.
	outdated                bool
	sourceName              string
	recordNames, blockNames map[string]bool

	// Only the worker that processes the Service uses the other fields. service and source are nil if the
	// objects do not exist.
	service, source *corev1.Service
	sourceWatch     *sliceWatch
	machines        machinesByPod
	events          eventSchedule
}

// Run writes the EndpointSlices of annotated Services until ctx ends.
func Run(ctx context.Context, c Config, log *slog.Logger) {
	newReconciler(c).run(ctx, log)
}

func newReconciler(c Config) *reconciler {
	return &reconciler{
		Config: c, queue: reconcile.NewQueue[string]("dns"), tracked: map[string]map[string]*trackedService{},
		ownSlices: watch.New(c.Kube.EndpointSlices(metav1.NamespaceAll), &discoveryv1.EndpointSlice{}, watch.Options[*discoveryv1.EndpointSlice]{
			Narrow: func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelManagedBy + "=" + managerName },
			Indexers: cache.TypedIndexers[*discoveryv1.EndpointSlice]{
				indexByService: func(s *discoveryv1.EndpointSlice) ([]string, error) { return []string{serviceKeyOfSlice(s)}, nil },
			},
		}),
	}
}

func (r *reconciler) run(ctx context.Context, log *slog.Logger) {
	defer r.watches.Wait()
	defer r.stopSourceWatches()
	defer r.queue.ShutDown()
	r.watches.Go(func() { r.ownSlices.RunWithContext(ctx) })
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
	enqueueOwner := func(s *discoveryv1.EndpointSlice) { r.queue.Add(serviceKeyOfSlice(s)) }
	err := errors.Join(
		r.ownSlices.On(func(_, is *discoveryv1.EndpointSlice) { enqueueOwner(is) }, enqueueOwner),
		r.Caches.Blocks.On(func(_, is *ipblock.Object) { r.enqueueUsersOfBlock(is) }, r.enqueueUsersOfBlock),
		r.Caches.Endpoints.On(func(_, is *holder.Endpoint) { r.enqueueUsersOfRecord(is) }, r.enqueueUsersOfRecord))
	if err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	r.queue.RunWorkers(ctx, workerCount, log, func(ctx context.Context, key string) (bool, error) { return false, r.syncService(ctx, key) })
}

// stopSourceWatches stops the watches that the workers have started. The workers must have ended.
func (r *reconciler) stopSourceWatches() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, services := range r.tracked {
		for _, t := range services {
			t.stopWatch()
		}
	}
}

// watchServices follows the metadata of all Services until ctx ends, and caches none of it. The API server cannot
// select objects by an annotation. listed is called after each complete list.
func (r *reconciler) watchServices(ctx context.Context, listed func()) {
	client := r.Metadata.Resource(corev1.SchemeGroupVersion.WithResource("services"))
	watch.StreamToFeed(ctx, client, &metav1.PartialObjectMetadata{}, watch.Feed[*metav1.PartialObjectMetadata]{
		Put: r.noticeService, Remove: r.noticeService,
		Replace: func(all []*metav1.PartialObjectMetadata) {
			for _, service := range all {
				r.noticeService(service)
			}
			r.refetchAll() // The list does not show the Services that were deleted meanwhile.
			listed()
		},
		Slim: func(service *metav1.PartialObjectMetadata) {
			if !asksForSlices(service) {
				service.ObjectMeta = metav1.ObjectMeta{Namespace: service.Namespace, Name: service.Name}
			}
		},
	})
}

// noticeService queues a changed or deleted Service if it is tracked or has to be, and the Services whose source it is.
func (r *reconciler) noticeService(changed *metav1.PartialObjectMetadata) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if asksForSlices(changed) {
		r.trackLocked(changed.Namespace, changed.Name).sourceName = sourceNameOf(changed)
	}
	for name, t := range r.tracked[changed.Namespace] {
		if name == changed.Name || t.sourceName == changed.Name {
			t.outdated = true
			r.queue.Add(changed.Namespace + "/" + name)
		}
	}
}

// refetchAll queues all tracked Services, and has them fetched again.
func (r *reconciler) refetchAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for namespace, services := range r.tracked {
		for name, t := range services {
			t.outdated = true
			r.queue.Add(namespace + "/" + name)
		}
	}
}

// enqueueUsersOfRecord queues the Services that publish the pod or virtual machine of a SpiderEndpoint.
func (r *reconciler) enqueueUsersOfRecord(record *holder.Endpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, t := range r.tracked[record.Namespace] {
		if t.recordNames[record.Name] {
			r.queue.Add(record.Namespace + "/" + name)
		}
	}
}

// enqueueUsersOfBlock queues the Services whose pods have an address of an IPBlock.
func (r *reconciler) enqueueUsersOfBlock(block *ipblock.Object) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for namespace, services := range r.tracked {
		for name, t := range services {
			if t.blockNames[block.Name] {
				r.queue.Add(namespace + "/" + name)
			}
		}
	}
}

// trackLocked returns the state of a Service, which it creates if needed. The caller holds the mutex.
func (r *reconciler) trackLocked(namespace, name string) *trackedService {
	if r.tracked[namespace] == nil {
		r.tracked[namespace] = map[string]*trackedService{}
	}
	if r.tracked[namespace][name] == nil {
		r.tracked[namespace][name] = &trackedService{outdated: true}
	}
	return r.tracked[namespace][name]
}

// untrack forgets a Service, unless it has changed again since it was fetched.
func (r *reconciler) untrack(namespace, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.tracked[namespace][name].outdated {
		delete(r.tracked[namespace], name)
	}
	if len(r.tracked[namespace]) == 0 {
		delete(r.tracked, namespace)
	}
}
