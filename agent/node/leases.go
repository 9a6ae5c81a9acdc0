package node

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// activePeriod is the pause between two rounds of the lease loop while timed work is pending, such as a
	// cool-down. idlePeriod is the pause otherwise.
	activePeriod = time.Second
	idlePeriod   = time.Minute
	// minRoundPause is the shortest pause between two rounds. It applies while the node holds no spare
	// addresses of a pool in use: pods on any node may then be waiting for each address that becomes free.
	minRoundPause = 100 * time.Millisecond
	// minFreeTime is how long an address stays free before its lease is yielded, in case the next pod needs
	// it. It does not apply to a pool of which the node holds no spare addresses.
	minFreeTime = 2 * time.Second
	// maxBlocksPerClaim is the maximum number of blocks that one claim of spare addresses reads.
	maxBlocksPerClaim = 4
	// keptClaims limits the free addresses that a node keeps of a pool: this many times the size of a claim,
	// plus one for each waiting pod. The limit is above [demand.spareTarget]; otherwise spare addresses would
	// be yielded and claimed again.
	keptClaims = 2
)

// leaseLoop adapts the leases of this node to its demand in the background. Each round frees addresses that
// have cooled down, claims spare addresses of the pools in use, and yields surplus leases.
type leaseLoop struct {
	lessee        *lease.Lessee
	demand        *demand
	earlyCoolDown earlyCoolDown
	now           func() time.Time
	log           *slog.Logger

	wake chan struct{}
	// freeSince is when an address was first seen free.
	freeSince map[netip.Addr]time.Time
}

// trigger requests a round as soon as possible.
func (l *leaseLoop) trigger() { clock.Wake(l.wake) }

// triggerIfLow requests a round if the node has too few spare addresses of any of the pools.
func (l *leaseLoop) triggerIfLow(families [][]lease.Pool) {
	free := l.lessee.Free()
	low := func(p lease.Pool) bool { return l.spareShortfall(p, free) > 0 }
	if slices.ContainsFunc(slices.Concat(families...), low) {
		l.trigger()
	}
}

// watchPools triggers the lease loop when a pool in use is surveyed, shrinks or is deleted: the node may then
// lease spare addresses for the first time, or some of them may be surplus.
func (a *Agent) watchPools() error {
	err := a.ownNode.informer.On(func(was, is *corev1.Node) {
		if was != nil && !maps.Equal(was.Labels, is.Labels) {
			a.leasePartsAhead(is, a.pools.List()...)
		}
	}, func(*corev1.Node) {})
	if err != nil {
		return err
	}
	return a.pools.informer.On(
		func(was, is *v2beta1.SpiderIPPool) {
			if was == nil || was.Generation != is.Generation || was.UID != is.UID {
				a.leasePartsAhead(a.ownNode.cached(), is)
			}
			if was != nil && a.demand.affectsLeases(was, is) {
				a.leaseLoop.trigger()
			}
		},
		func(*v2beta1.SpiderIPPool) { a.leaseLoop.trigger() })
}

// run calls reconcile until ctx ends. It retries a failed round with a backoff that grows up to idlePeriod.
func (l *leaseLoop) run(ctx context.Context) error {
	retries := backoff.NewExponentialBackOff(backoff.WithInitialInterval(activePeriod),
		backoff.WithMaxInterval(idlePeriod), backoff.WithMaxElapsedTime(0))
	for pause := activePeriod; clock.Sleep(ctx, pause, l.wake); {
		err := l.reconcile(ctx)
		pause = l.nextPause()
		if err == nil {
			retries.Reset()
		} else if ctx.Err() == nil {
			l.log.Warn("adapt leases to demand", "outcome", "error", "err", err)
			pause = min(pause, retries.NextBackOff())
		}
	}
	return nil
}

// reconcile runs one round of the lease loop. An error in one step does not prevent the other steps.
func (l *leaseLoop) reconcile(ctx context.Context) error {
	recent := l.demand.recentPools()
	l.lessee.EndRest(l.earlyCoolDown.filterReusable(l.lessee.Where((*lease.Entry).AwaitsSandbox), recent))
	err := l.lessee.Tidy(ctx)
	for _, p := range recent { // Claims come before yields, because pods may soon wait for these addresses.
		err = errors.Join(err, l.claimSpares(ctx, p))
	}
	free := l.lessee.Free()
	l.recordFree(free)
	if surplus := surplusAddresses(free, recent, l.demand.countWaiting, l.wasJustFreed); len(surplus) > 0 {
		err = errors.Join(err, l.lessee.Yield(ctx, surplus))
	}
	return err
}

// claimSpares claims addresses of a pool until the node has enough spare ones, or a claim returns nothing.
func (l *leaseLoop) claimSpares(ctx context.Context, p lease.Pool) error {
	missing := l.spareShortfall(p, l.lessee.Free())
	for missing > 0 {
		claim := p
		claim.Plenty = max(p.Plenty, missing)
		err := l.lessee.ClaimAhead(ctx, claim, maxBlocksPerClaim)
		if errors.Is(err, lease.ErrSearching) {
			return nil
		}
		if err != nil {
			return err
		}
		before := missing
		if missing = l.spareShortfall(p, l.lessee.Free()); missing >= before {
			return nil
		}
	}
	return nil
}

// spareShortfall returns how many more free addresses of a pool the node wants to hold.
func (l *leaseLoop) spareShortfall(p lease.Pool, free []netip.Addr) int {
	missing := l.demand.spareTarget(p)
	// The node's part of the pool may be smaller than the target.
	if stored, ok := l.demand.pools.Get(p.Name); ok && isPerNode(stored) {
		missing = int(min(int64(missing), v2beta1.Count(p.Ranges)-int64(l.lessee.Used(p))))
	}
	for _, addr := range free {
		if missing > 0 && p.Ranges.Contains(addr) {
			missing--
		}
	}
	return missing
}

// recordFree updates freeSince from the current list of free addresses.
func (l *leaseLoop) recordFree(free []netip.Addr) {
	now := l.now()
	since := make(map[netip.Addr]time.Time, len(free))
	for _, addr := range free {
		since[addr] = now
		if before, ok := l.freeSince[addr]; ok {
			since[addr] = before
		}
	}
	l.freeSince = since
}

// wasJustFreed reports whether the address has been free for less than minFreeTime.
func (l *leaseLoop) wasJustFreed(addr netip.Addr) bool {
	return l.now().Sub(l.freeSince[addr]) < minFreeTime
}

// surplusAddresses returns the free addresses whose leases this node does not need. An address
// is kept
//
//   - for each pod that waits for its pool, so that what was claimed for a pod is not
//     yielded before the pod gets it;
//   - as a spare, up to keptClaims times the claim size of its pool, unless it is also in a pool of which
//     the node holds no spares (Plenty is 0);
//   - if it was just freed, with the same exception.
//
// recent lists the pools in use. An address counts for only one of them.
func surplusAddresses(free []netip.Addr, recent []lease.Pool, waiting func(pool string) int, justFreed func(netip.Addr) bool) []netip.Addr {
	kept, waits := make([]int, len(recent)), make([]int, len(recent))
	for i, p := range recent {
		waits[i] = waiting(p.Name)
	}
	var surplus []netip.Addr
	for _, addr := range free {
		keep, noReserve := poolToKeepFor(addr, recent, kept, waits)
		if keep >= 0 {
			kept[keep]++
		} else if noReserve || !justFreed(addr) {
			surplus = append(surplus, addr)
		}
	}
	return surplus
}

// poolToKeepFor returns the index of the pool for which a free address is kept, or -1. It also reports
// whether the address is in a pool of which the node holds no spare addresses. kept and waits count, for each
// pool, the addresses kept so far and the waiting pods.
func poolToKeepFor(addr netip.Addr, recent []lease.Pool, kept, waits []int) (keep int, noReserve bool) {
	forPod, forReserve := -1, -1
	for i, p := range recent {
		if !p.Ranges.Contains(addr) {
			continue
		}
		noReserve = noReserve || p.Plenty == 0
		if forPod < 0 && kept[i] < waits[i] {
			forPod = i
		}
		if forReserve < 0 && kept[i] < keptClaims*p.Plenty+waits[i] {
			forReserve = i
		}
	}
	if forPod >= 0 || noReserve {
		return forPod, noReserve
	}
	return forReserve, false
}

// nextPause returns the time until the next round.
func (l *leaseLoop) nextPause() time.Duration {
	due, ok := l.nextTimedWork()
	switch {
	case !ok:
		return idlePeriod
	case slices.ContainsFunc(l.demand.recentPools(), func(p lease.Pool) bool { return p.Plenty == 0 }):
		return min(max(due, minRoundPause), activePeriod)
	}
	return activePeriod
}

// nextTimedWork returns the time until the next timed work: a cool-down that ends, a yield to finish, or a
// freed address to yield. ok is false if there is no such work.
func (l *leaseLoop) nextTimedWork() (in time.Duration, ok bool) {
	now, recent := l.now(), l.demand.recentPools()
	in = activePeriod
	passing := l.lessee.Where(func(e *lease.Entry) bool {
		return e.State == lease.Cooling || e.State == lease.Yielding || e.State == lease.Placing
	})
	for _, e := range passing {
		if l.earlyCoolDown.mayEndEarly(&e, recent) {
			in = 0
		} else if e.State == lease.Cooling {
			in = min(in, l.lessee.FreeAt(&e).Sub(now))
		}
	}
	ok = len(passing) > 0
	for addr := range l.freeSince {
		ok = ok || l.wasJustFreed(addr)
	}
	return in, ok
}
