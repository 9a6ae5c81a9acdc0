// Package reconcile provides what the controller's duties share: their runner (duty.go), a work queue, the caches, and
// the classification of errors from conditional writes.
package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// Term is what the duties share while a controller is the leader.
type Term struct {
	*Caches
	Cluster  *cluster.Client
	Surveyor *survey.Surveyor
	Metrics  *metrics.Cluster
	// Log has the name of the duty.
	Log *slog.Logger
}

// Loop runs until its context ends.
type Loop = func(context.Context)

// Every returns a loop that calls step at once, and again after each pause. name identifies the step after a panic.
func Every(pause time.Duration, name string, step func(context.Context)) Loop {
	return func(ctx context.Context) {
		for ctx.Err() == nil {
			panics.Run(ctx, name, "all", func() { step(ctx) })
			clock.Sleep(ctx, pause, nil)
		}
	}
}

// Duty is one job of the leader. [Duty.Run] goes through the fields in their order. Each may be empty.
type Duty struct {
	// Feeds fill the caches that only this duty runs.
	Feeds []Loop
	// Needs are the caches that have to be filled before the duty begins.
	Needs []watch.Cache
	// Begin registers the event handlers.
	Begin func() error
	// Work is usually [Queue.Workers].
	Work []Loop
}

// ErrEnded means that a loop has returned although its context had not ended.
var ErrEnded = errors.New("a duty of the controller has ended early: report it with the log")

// Run does the duty until ctx ends, and returns nil then. It returns an error at once if the duty cannot begin, or
// if one of its loops ends.
func (d Duty) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	start := func(all []Loop) {
		for _, loop := range all {
			loops.Go(func() { loop(running); stop() })
		}
	}
	start(d.Feeds)
	if watch.WaitForCacheSync(running, d.Needs...) {
		if d.Begin != nil {
			if err := d.Begin(); err != nil && ctx.Err() == nil {
				return err
			}
		}
		start(d.Work)
	}
	if <-running.Done(); ctx.Err() == nil {
		return ErrEnded
	}
	return nil
}
