package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// freeAddressWaitTimeout is how long a CNI ADD waits for a free address. Then the ADD fails, and the runtime
	// retries. The value is several times as long as an address needs to move here after its release on another
	// node: to cool down, be yielded there, and be leased here.
	freeAddressWaitTimeout = 20 * time.Second
	// StaticAddressWaitTimeout is how long it waits for one particular address. The wait covers the second or two
	// in which another node yields an unused address, and the cool-down of an address that was just released.
	StaticAddressWaitTimeout = 10 * time.Second
	// replacementWaitTimeout is how long it waits for a new address before a renumbered pod starts with its old one.
	replacementWaitTimeout = 8 * time.Second
	// totalWaitTimeout ends the waits for all candidates before the plugin gives up ([cni.AddTimeout]), so that the
	// pod's event says what the pod waits for.
	totalWaitTimeout = freeAddressWaitTimeout + 5*time.Second
	// The mean pause between two attempts to get an address grows from firstAcquirePause to MaxAcquirePause.
	// A freed address cuts a pause short, but not below a tenth of its length. The pauses are random, so that
	// waiting pods do not all retry at once.
	firstAcquirePause = 250 * time.Millisecond
	MaxAcquirePause   = time.Second
)

// assign gets an interface its addresses, in rounds (round.go). After a failure, the ADD waits if that can help.
// Otherwise a feature may drop the wish or offer that has failed, and the ADD goes on without it.
func (a *Agent) assign(ctx context.Context, x *addition) ([]lessee.Entry, error) {
	w := addressWait{agent: a, began: time.Now()}
	defer w.end()
	for {
		entries, err := a.playRounds(ctx, x, &w)
		if err == nil {
			return entries, nil
		}
		if a.retryQuarantined(ctx, x, err) {
			continue
		}
		if err = w.awaitRemedy(ctx, x, err); err == nil {
			continue
		}
		failure := a.explainPoolExhaustion(x.decision, err)
		drops := func(p agentapi.Part) bool { return p.Drop(*x.decision, failure) }
		if w.end(); w.isOverdue(ctx) || !slices.ContainsFunc(x.parts, drops) {
			return nil, a.explainAssignmentFailure(ctx, x.decision, failure)
		}
	}
}

// addressWait is the state of a CNI ADD that waits for its candidates.
type addressWait struct {
	agent *Agent
	began time.Time
	// pauses is nil until the first wait for the present candidates.
	pauses *backoff.ExponentialBackOff
	// freed is closed when an address has become free since the attempt began.
	freed <-chan struct{}
	// unmark and leaveQueue end the pod's demand and its place in the queue. Each may be nil.
	unmark, leaveQueue func()
}

// beginAttempt counts the pod as waiting for the pools of a decision, if that may give it a new address. Otherwise
// [leaseLoop] would at once yield a newly leased address of a scarce pool.
func (w *addressWait) beginAttempt(d *agentapi.Decision) {
	if d.PoolsErr != nil || d.Request.IsEarly() && !d.Plan.PlaceAhead {
		return
	}
	if w.unmark != nil {
		defer w.unmark()
	}
	w.agent.leaseLoop.endCoolDownsEarly(d.Plan.Pools())
	w.unmark, w.freed = w.agent.demand.markPodWaiting(d.Request.Owner.PodUID, d.Plan.Families), w.agent.lessee.Freed()
}

// end ends the wait for the present candidates.
func (w *addressWait) end() {
	for _, done := range []func(){w.leaveQueue, w.unmark} {
		if done != nil {
			done()
		}
	}
	*w = addressWait{agent: w.agent, began: w.began}
}

func (w *addressWait) isOverdue(ctx context.Context) bool {
	return ctx.Err() != nil || time.Since(w.began) > totalWaitTimeout
}

// awaitRemedy waits until the cause of a failure may have gone, and then returns nil. It returns an error if waiting
// cannot help, or has taken too long.
func (w *addressWait) awaitRemedy(ctx context.Context, x *addition, failure error) error {
	exhausted, isExhausted := errors.AsType[*lessee.ExhaustedError](failure)
	taken, isTaken := errors.AsType[*lessee.TakenError](failure)
	lacksPool := errors.Is(failure, selection.ErrPoolAwaited)
	_, mayPass := errors.AsType[agentapi.NotYetError](failure)
	isEmpty := isExhausted && !anyPoolHasAddresses(exhausted.Pools, x.decision.Plan.Pools())
	helps := false
	switch {
	case errors.Is(failure, lessee.ErrUnsurveyed):
		return w.agent.surveys.awaitSurveys(ctx, x, failure)
	case lacksPool, isEmpty && slices.ContainsFunc(x.decision.Pools(), application.IsAutomatic):
		helps = w.awaitAutomaticPool(ctx, x)
	case isTaken:
		helps = !taken.InConflict() && w.pause(ctx, x)
	case mayPass, errors.Is(failure, lessee.ErrJustReleased):
		helps = w.pause(ctx, x)
	case isExhausted && !isEmpty, !isExhausted && errors.Is(failure, lessee.ErrSearching):
		w.askForFreeAddress(ctx, x, exhausted)
		helps = w.pause(ctx, x)
	}
	if helps {
		return nil
	}
	return failure
}

// askForFreeAddress puts the pod in the queue, and lets the node yield the leases that it does not need.
func (w *addressWait) askForFreeAddress(ctx context.Context, x *addition, exhausted *lessee.ExhaustedError) {
	a, pools := w.agent, awaitedPools(exhausted, x.decision.Plan.Pools())
	if w.leaveQueue == nil {
		w.leaveQueue = a.lessee.Await(x.Request.Owner, pools)
	}
	if exhausted != nil && a.demand.markPoolsExhausted(pools) {
		a.leaseLoop.triggerReconcile()
	}
	if exhausted != nil {
		for _, part := range x.parts {
			part.MakeRoom(ctx, *x.decision, pools)
		}
	}
}

// pause sleeps before the next attempt, and reports whether there is time for one.
func (w *addressWait) pause(ctx context.Context, x *addition) bool {
	if !w.hasTime(ctx, x) {
		return false
	}
	pause := w.pauses.NextBackOff()
	return clock.Sleep(ctx, pause/10, nil) && clock.Sleep(ctx, pause-pause/10, w.freed)
}

// hasTime reports whether the ADD may go on waiting for the present candidates.
func (w *addressWait) hasTime(ctx context.Context, x *addition) bool {
	if w.pauses == nil {
		w.pauses = backoff.NewExponentialBackOff(backoff.WithInitialInterval(firstAcquirePause), backoff.WithMaxInterval(MaxAcquirePause))
	}
	patience := freeAddressWaitTimeout
	switch {
	case x.decision.In.Renumbering.Replacing:
		patience = replacementWaitTimeout
	case len(x.decision.Plan.Chosen) > 0:
		patience = StaticAddressWaitTimeout
	}
	return w.pauses.GetElapsedTime()+MaxAcquirePause < patience && !w.isOverdue(ctx)
}

// awaitedPools returns the names of the pools that an ADD waits for: the exhausted pools or, while the search
// for free addresses is still running, all requested pools.
func awaitedPools(exhausted *lessee.ExhaustedError, requested []lessee.Pool) (pools []string) {
	if exhausted != nil {
		return exhausted.Pools
	}
	for _, p := range requested {
		pools = append(pools, p.Name)
	}
	return pools
}

// anyPoolHasAddresses reports whether any of the named pools contains an address, free or not. A pool is
// empty if its spec lists no addresses, or if all are reserved.
func anyPoolHasAddresses(names []string, pools []lessee.Pool) bool {
	return slices.ContainsFunc(pools, func(p lessee.Pool) bool {
		return slices.Contains(names, p.Name) && len(p.Ranges.Ranges()) > 0
	})
}
