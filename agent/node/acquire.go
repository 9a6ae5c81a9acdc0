package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// freeAddressWaitTimeout is how long a CNI ADD waits for a free address. Then the ADD fails, and the runtime
	// retries. The value is well below the plugin's timeout ([cni.AddTimeout]). It is also several times as
	// long as an address needs to move here after its release on another node: to cool down, be yielded
	// there, and be leased here.
	freeAddressWaitTimeout = 20 * time.Second
	// The mean pause between two attempts to get an address grows from firstAcquirePause to maxAcquirePause.
	// A freed address cuts a pause short, but not below a tenth of its length. The pauses are random, so that
	// waiting pods do not all retry at once.
	firstAcquirePause = 250 * time.Millisecond
	maxAcquirePause   = time.Second
)

// acquireAddressesAfterSurvey calls [Agent.acquireAddresses]. If necessary, it waits for the survey of a new
// pool: the search for pods that already use the pool's addresses.
func (a *Agent) acquireAddressesAfterSurvey(ctx context.Context, r lease.Request, selected selection.SelectedPools,
	mayFallBack bool) (entries []lease.Entry, err error) {
	err = a.surveys.retryAfterSurvey(ctx, &r, selected, func() (err error) {
		entries, err = a.acquireAddresses(ctx, r, &selected, mayFallBack)
		return err
	})
	return entries, err
}

// acquireAddresses gets addresses for a pod's interface from this node's leases. If the pools are exhausted,
// it waits for other nodes to yield the leases that they do not need. It retries as soon as an address is
// freed on this node, and otherwise after a pause. It also waits for a static address that is taken, unless
// an external host uses that address. mayFallBack is set if the pod can start with its old addresses instead. The
// wait is shorter then, and no retained address is given up for the pod.
func (a *Agent) acquireAddresses(ctx context.Context, r lease.Request, selected *selection.SelectedPools, mayFallBack bool) ([]lease.Entry, error) {
	defer a.demand.markPodWaiting(r.Owner.PodUID, r.Families)()
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(firstAcquirePause),
		backoff.WithMaxInterval(maxAcquirePause), backoff.WithMaxElapsedTime(freeAddressWaitTimeout))
	if len(r.Chosen) > 0 {
		pauses.MaxElapsedTime = staticAddressWaitTimeout
	}
	if mayFallBack {
		pauses.MaxElapsedTime = replacementWaitTimeout
	}
	queued, searched := false, false
	for {
		// 1. Try to get the addresses.
		freed := a.lessee.Freed()
		entries, err := a.lessee.Acquire(ctx, r)
		var exhausted *lease.ExhaustedError
		taken, isTaken := errors.AsType[*lease.TakenError](err)
		mayWait := isTaken || errors.As(err, &exhausted) || errors.Is(err, lease.ErrSearching)
		usedByExternalHost := isTaken && taken.InConflict()
		if !mayWait || usedByExternalHost {
			return entries, err
		}
		pools := awaitedPools(exhausted, r.Families)
		if exhausted != nil && !anyPoolHasAddresses(pools, r.Families) {
			return nil, err // Waiting cannot help.
		}
		// 2. Queue for the next free address, once.
		if !queued && !isTaken {
			queued = true
			defer a.lessee.Await(r.Owner, pools)()
		}
		// 3. Yield the unused leases of the exhausted pools. In per-node pools, also free an address that is
		// retained for an absent pod.
		if exhausted != nil && a.demand.markPoolsExhausted(pools) {
			a.leaseLoop.triggerReconcile()
		}
		mayEvict := exhausted != nil && !mayFallBack
		if mayEvict {
			a.evictLongestRetainedAddress(&r, pools)
		}
		if mayEvict && !searched {
			searched = true
			a.inheritAddressOfEarlierNode(ctx, &r, pools)
		}
		// 4. Wait. A freed address ends the pause early, but not during its first tenth.
		pause := pauses.NextBackOff()
		if pause == backoff.Stop || !clock.Sleep(ctx, pause/10, nil) || !clock.Sleep(ctx, pause-pause/10, freed) {
			return nil, err
		}
		if exhausted != nil && a.pools.hasAutomaticPoolChanged(selected) {
			return nil, err // The caller selects the pool again.
		}
	}
}

// awaitedPools returns the names of the pools that an ADD waits for: the exhausted pools or, while the search
// for free addresses is still running, all requested pools.
func awaitedPools(exhausted *lease.ExhaustedError, families [][]lease.Pool) (pools []string) {
	if exhausted != nil {
		return exhausted.Pools
	}
	for _, family := range families {
		for _, p := range family {
			pools = append(pools, p.Name)
		}
	}
	return pools
}

// anyPoolHasAddresses reports whether any of the named pools contains an address, free or not. A pool is
// empty if its spec lists no addresses, or if all are reserved.
func anyPoolHasAddresses(names []string, families [][]lease.Pool) bool {
	return slices.ContainsFunc(slices.Concat(families...), func(p lease.Pool) bool {
		return slices.Contains(names, p.Name) && len(p.Ranges.Ranges()) > 0
	})
}
