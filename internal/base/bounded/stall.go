package bounded

import (
	"context"
	"time"
)

type progressKey struct{}

// WithStallTimeout returns a context that ends after a time in which [List] has got no page. So work that lists a
// large cluster takes as long as it needs, and work that waits for a silent API server ends.
func WithStallTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return context.WithValue(ctx, progressKey{}, func() { timer.Reset(timeout) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

func noteProgress(ctx context.Context) {
	if postpone, ok := ctx.Value(progressKey{}).(func()); ok && ctx.Err() == nil {
		postpone()
	}
}
