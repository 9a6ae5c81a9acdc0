package survey

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// Each listing of the cluster's pods is paid for with a pause of [pausePerListingDuration] times its duration.
// Otherwise, pools created one after another in a large cluster would flood the API server with list requests.
// [maxPause] caps the pause for a listing that a slow API server has delayed.
const (
	pausePerListingDuration = 4
	maxPause                = time.Minute
)

// controllerPatience is how long the controller's workers wait for a listing of pods that is not their own.
const controllerPatience = 5 * time.Second

// ErrBusy means that the listing of pods which a survey needs will take a while. The caller does other work, and
// asks again when [Surveyor.WhenReady] tells it to.
var ErrBusy = errors.New("the survey waits for a listing of the cluster's pods")

// listings lets concurrent surveys share the listings of the cluster's pods, and paces these. A listing waits for
// the pause of the last but one. So pools that are applied together wait for two listings and no pause, although
// the first listing began too early for all but the first pool.
type listings struct {
	// semaphore lets only one call list at a time.
	semaphore chan struct{}
	// patience is how long after a call took the semaphore the others get [ErrBusy]. It also limits the pause
	// that a call sleeps through.
	patience time.Duration

	mu   sync.Mutex
	last *AddressUsageSnapshot
	// next is the earliest time at which the next listing may begin, and paidAt is that of the one after it.
	next, paidAt time.Time
	// busySince is when the call that has the semaphore took it, or zero.
	busySince time.Time
	// waiting holds the functions that are called when the semaphore is released.
	waiting []func()
}

// WhenReady calls wake once, when a call that has returned [ErrBusy] is worth repeating. wake must not block.
func (s *Surveyor) WhenReady(wake func()) {
	l := s.listings
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.busySince.IsZero() {
		time.AfterFunc(time.Until(l.next), wake)
	} else {
		l.waiting = append(l.waiting, wake)
	}
}

// newerThan returns a listing that began after seen, and calls list if the last one is older. Concurrent callers
// wait for a running listing, and start another if it began too early for them.
func (l *listings) newerThan(ctx context.Context, seen time.Time, list func(context.Context) (*AddressUsageSnapshot, error)) (*AddressUsageSnapshot, error) {
	if err := l.takeTurn(ctx); err != nil {
		return nil, err
	}
	defer l.endTurn()
	l.mu.Lock()
	last, pause := l.last, time.Until(l.next)
	l.mu.Unlock()
	switch {
	case last != nil && last.startTime.After(seen):
		return last, nil
	case pause > l.patience:
		return nil, ErrBusy
	case !clock.Sleep(ctx, pause, nil):
		return nil, ctx.Err()
	}
	l.forget() // Otherwise two listings would be in memory.
	taken, err := list(ctx)
	if err != nil {
		return nil, err
	}
	took := time.Since(taken.startTime)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last, l.next = taken, l.paidAt; l.paidAt.Before(taken.startTime) {
		l.paidAt = taken.startTime
	}
	l.paidAt = l.paidAt.Add(took + min(pausePerListingDuration*took, maxPause))
	return taken, nil
}

func (l *listings) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = nil
}

// takeTurn waits for the semaphore, unless another call has had it for too long.
func (l *listings) takeTurn(ctx context.Context) error {
	l.mu.Lock()
	tooLong := time.NewTimer(time.Until(cmp.Or(l.busySince, time.Now()).Add(l.patience)))
	l.mu.Unlock()
	defer tooLong.Stop()
	select {
	case l.semaphore <- struct{}{}:
	case <-tooLong.C:
		return ErrBusy
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busySince = time.Now()
	return nil
}

func (l *listings) endTurn() {
	l.mu.Lock()
	waiting := l.waiting
	l.busySince, l.waiting = time.Time{}, nil
	l.mu.Unlock()
	<-l.semaphore
	for _, wake := range waiting {
		wake()
	}
}
