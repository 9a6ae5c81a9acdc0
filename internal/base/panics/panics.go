// Package panics keeps a bug in the work on one object from ending the controller.
//
// The program puts a [Guard] into its context. Each place that calls code for an object does so through the
// context's Guard: queues, informers, periodic loops, the webhook, and the goroutines that they start. A context
// without a Guard recovers nothing, so a panic fails a test and ends an agent.
//
// Code that runs under a Guard follows two rules. A lock is released by defer, unless it covers only assignments.
// The result of work that has panicked is unknown, and so never shows that an address is free.
package panics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"runtime/debug"
	"sync/atomic"
)

// LogMessage is the message of the log line for a recovered panic.
const LogMessage = "recovered from a panic: the object is skipped"

// ErrRecovered is the result of work that has panicked.
var ErrRecovered = errors.New("the controller has a bug: report the panic in its log")

// Guard recovers from panics, logs them and counts them. A nil Guard lets them pass.
type Guard struct {
	log   *slog.Logger
	count atomic.Uint64
}

// NewGuard returns a Guard that has counted nothing yet.
func NewGuard(log *slog.Logger) *Guard { return &Guard{log: log} }

type contextKey struct{}

// WithGuard returns a context that has the Guard, which may be nil.
func WithGuard(ctx context.Context, g *Guard) context.Context {
	return context.WithValue(ctx, contextKey{}, g)
}

// GuardOf returns the Guard of a context, or nil.
func GuardOf(ctx context.Context) *Guard {
	g, _ := ctx.Value(contextKey{}).(*Guard)
	return g
}

// Count returns the number of panics that the Guard has recovered from.
func (g *Guard) Count() uint64 { return g.count.Load() }

// Run calls f, and reports whether it has returned. The log names the work and its object, which is an API
// object or a key.
func (g *Guard) Run(work string, object any, f func()) (returned bool) {
	if g != nil {
		defer func() {
			if cause := recover(); cause != nil {
				g.count.Add(1)
				g.log.Error(LogMessage, "work", work, "object", describe(object), "cause", fmt.Sprintf("%.1000s", fmt.Sprint(cause)), "stack", string(debug.Stack()))
			}
		}()
	}
	f()
	return true
}

// Run is [Guard.Run] with the context's Guard.
func Run(ctx context.Context, work string, object any, f func()) (returned bool) {
	return GuardOf(ctx).Run(work, object, f)
}

// AsError returns a function that calls f under the context's Guard, and returns [ErrRecovered] after a panic.
func AsError(ctx context.Context, work string, object any, f func() error) func() error {
	return func() error {
		err := ErrRecovered
		Run(ctx, work, object, func() { err = f() })
		return err
	}
}

// describe returns only the type and name of an API object, because its content may be large or secret.
func describe(object any) string {
	if named, ok := object.(interface {
		GetNamespace() string
		GetName() string
	}); ok {
		return fmt.Sprintf("%T %s", object, path.Join(named.GetNamespace(), named.GetName()))
	}
	return fmt.Sprintf("%+v", object)
}
