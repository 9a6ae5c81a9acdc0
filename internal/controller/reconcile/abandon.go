package reconcile

import (
	"context"
	"log/slog"
)

type stopKey struct{}

// WithStop returns a context in which [Abandon] calls stop.
func WithStop(ctx context.Context, stop func()) context.Context {
	return context.WithValue(ctx, stopKey{}, stop)
}

// Abandon stops the controller for a duty that cannot go on, unless ctx has ended anyway. A leader without one of its
// duties would look healthy, and keep every other controller from doing that work.
func Abandon(ctx context.Context, log *slog.Logger, err error) {
	if ctx.Err() != nil {
		return
	}
	log.Error("a duty has ended, so the controller stops", "err", err)
	if stop, ok := ctx.Value(stopKey{}).(func()); ok {
		stop()
	}
}
