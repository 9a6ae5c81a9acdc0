// Package reconcile has what the duties of the controller share: a work queue,
// the caches that several of them read, and the error of a guarded write.
package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/lease"
)

// The pause before a key is processed again doubles from FirstPause to longPause, and
// is idlePause after that many attempts (patience). So a key that waits for the end of
// a pod is done within seconds of it, and one that waits for a pod on a dead node costs
// two requests a minute.
const (
	FirstPause = 100 * time.Millisecond
	longPause  = 5 * time.Second
	idlePause  = 30 * time.Second
	patience   = 40
	// timeout bounds the processing of a key, in case the API server does not answer.
	timeout = time.Minute
)

// Queue is a work queue. Each key is processed by one goroutine at a time, and again
// after a pause until that succeeds.
type Queue[K comparable] struct {
	workqueue.TypedRateLimitingInterface[K]
	// MinPause is the shortest pause before a key is processed again that has to wait
	// for a change in the cluster. It does not apply to errors.
	MinPause time.Duration

	limiter workqueue.TypedRateLimiter[K]
}

// NewQueue returns an empty queue. The name is that in client-go's metrics.
func NewQueue[K comparable](name string) Queue[K] {
	limiter := workqueue.NewTypedMaxOfRateLimiter(
		workqueue.NewTypedItemExponentialFailureRateLimiter[K](FirstPause, longPause),
		workqueue.NewTypedItemFastSlowRateLimiter[K](0, idlePause, patience),
	)
	return Queue[K]{
		TypedRateLimitingInterface: workqueue.NewTypedRateLimitingQueueWithConfig(limiter, workqueue.TypedRateLimitingQueueConfig[K]{Name: name}),
		limiter:                    limiter,
	}
}

// Work processes keys in n goroutines until ctx ends. A key for which reconcile returns
// an error, or again, is processed again after a pause.
func (q Queue[K]) Work(ctx context.Context, n int, log *slog.Logger, reconcile func(context.Context, K) (again bool, err error)) {
	stop := context.AfterFunc(ctx, q.ShutDown)
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	for range n {
		wg.Go(func() {
			for q.next(ctx, log, reconcile) {
			}
		})
	}
}

// next processes one key. It returns false after the queue was shut down.
func (q Queue[K]) next(ctx context.Context, log *slog.Logger, reconcile func(context.Context, K) (bool, error)) bool {
	key, shutdown := q.Get()
	if shutdown {
		return false
	}
	defer q.Done(key)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	again, err := reconcile(limited, key)
	switch {
	case ctx.Err() != nil:
		return false
	case errors.Is(err, lease.ErrConflict):
		log.Debug("update conflict, retrying", "err", err)
	case err != nil:
		log.Warn("failed, retrying", "err", err)
	}
	switch {
	case err != nil:
		q.AddRateLimited(key)
	case again:
		q.AddAfter(key, max(q.limiter.When(key), q.MinPause))
	default:
		q.Forget(key)
	}
	return true
}
