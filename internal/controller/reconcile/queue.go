package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The delay before a queue key is retried starts at InitialRetryDelay and doubles up to maxBackoff. After
// maxFastRetries attempts it becomes slowRetryDelay. So a reconciler that waits for a pod to terminate
// notices the termination within seconds. A reconciler that waits for a pod on a dead node sends only two
// requests a minute.
const (
	InitialRetryDelay = 100 * time.Millisecond
	maxBackoff        = 5 * time.Second
	slowRetryDelay    = 30 * time.Second
	maxFastRetries    = 40
	// reconcileTimeout limits the processing of one key, in case the API server does not respond. Each page of a
	// list begins this time anew.
	reconcileTimeout = time.Minute
)

// Queue is a work queue. Each key is processed by one goroutine at a time, and retried with backoff until it
// succeeds.
type Queue[K comparable] struct {
	workqueue.TypedRateLimitingInterface[K]
	// MinRequeueDelay is the minimum delay before a key is retried because its reconciler returned again=true, to
	// wait for a change in the cluster. It does not apply to retries after errors.
	MinRequeueDelay time.Duration

	name    string
	limiter workqueue.TypedRateLimiter[K]
}

// NewQueue returns an empty queue that shuts down when ctx ends. name identifies the queue in the metrics of ctx.
func NewQueue[K comparable](ctx context.Context, name string) Queue[K] {
	limiter := workqueue.NewTypedMaxOfRateLimiter(
		workqueue.NewTypedItemExponentialFailureRateLimiter[K](InitialRetryDelay, maxBackoff),
		workqueue.NewTypedItemFastSlowRateLimiter[K](0, slowRetryDelay, maxFastRetries),
	)
	queue := workqueue.NewTypedRateLimitingQueueWithConfig(limiter, metrics.QueueConfig[K](ctx, name))
	context.AfterFunc(ctx, queue.ShutDown)
	return Queue[K]{TypedRateLimitingInterface: queue, name: name, limiter: limiter}
}

// Workers returns [Queue.RunWorkers] as the work of a [Duty].
func (q Queue[K]) Workers(n int, log *slog.Logger, reconcile func(context.Context, K) (again bool, err error)) []Loop {
	return []Loop{func(ctx context.Context) { q.RunWorkers(ctx, n, log, reconcile) }}
}

// RunWorkers processes keys in n goroutines until ctx ends. If reconcile returns an error or again=true, the
// key is retried after a delay. If it panics under a [panics.Guard], the key is dropped until it is added again.
func (q Queue[K]) RunWorkers(ctx context.Context, n int, log *slog.Logger, reconcile func(context.Context, K) (again bool, err error)) {
	stop := context.AfterFunc(ctx, q.ShutDown)
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for range n {
		wg.Go(func() {
			for q.processNextKey(ctx, log, reconcile) {
			}
		})
	}
}

// processNextKey processes one key. It returns false after the queue was shut down.
func (q Queue[K]) processNextKey(ctx context.Context, log *slog.Logger, reconcile func(context.Context, K) (bool, error)) bool {
	key, shutdown := q.Get()
	if shutdown {
		return false
	}
	defer q.Done(key)
	limited, cancel := bounded.WithStallTimeout(ctx, reconcileTimeout)
	defer cancel()
	var again bool
	var err error
	panics.Run(ctx, q.name, key, func() { again, err = reconcile(limited, key) })
	switch {
	case ctx.Err() != nil:
		return false
	case errors.Is(err, lease.ErrConflict):
		log.Debug("update conflict, retrying", "err", err)
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause): // The key may have further work, so it is retried.
		log.Debug("the namespace is being deleted, retrying", "err", err)
	case err != nil:
		log.Warn("failed, retrying", "err", err)
	}
	switch {
	case err != nil:
		q.AddRateLimited(key)
	case again:
		q.AddAfter(key, max(q.limiter.When(key), q.MinRequeueDelay))
	default:
		q.Forget(key)
	}
	return true
}

// WrapIfWriteConflict classifies the error of a write that was conditional on a resourceVersion. If the object has
// changed since it was read, the result wraps [lease.ErrConflict], and the caller should read it again.
func WrapIfWriteConflict(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) {
		return fmt.Errorf("%w: %w", lease.ErrConflict, err)
	}
	return err
}
