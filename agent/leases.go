package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// leaseLoopBusyPeriod is the pause between two rounds of [leaseLoop] while something is due soon, such as the
	// end of an address's cool-down. [leaseLoopIdlePeriod] is the pause at all other times.
	leaseLoopBusyPeriod = time.Second
	leaseLoopIdlePeriod = time.Minute
	// minLeaseLoopPause is the shortest pause between two rounds of [leaseLoop]. Pauses get this short only while
	// the node uses a pool that is too scarce for spare addresses. Pods on any node may then be waiting for
	// each address that becomes free.
	minLeaseLoopPause = 100 * time.Millisecond
	// minFreeTimeBeforeYield is how long the node keeps the lease of a free address, in case its next pod
	// needs the address.
	minFreeTimeBeforeYield = 2 * time.Second
	// minFreeTimeInScarcePool replaces that time in a pool that is too scarce for spare addresses, and applies
	// only while pods are starting on the node. When all pods of a full pool are replaced, most then take over an
	// address of their own node, and only the rest waits for a lease to move.
	minFreeTimeInScarcePool = 400 * time.Millisecond
	// maxBlocksReadPerClaim limits the IPBlocks that the node reads in one attempt to lease spare addresses.
	maxBlocksReadPerClaim = 4
	// maxSpareAddressBatches limits how many free addresses of a pool a node keeps ([surplusAddresses]). The limit has to
	// exceed [addressDemand.wantedSpareAddressCount], or the node would yield spare addresses only to lease them again.
	maxSpareAddressBatches = 2
)

// leaseLoop adapts the leases of this node to its demand in the background. Each round frees addresses that
// have cooled down, claims spare addresses of the pools in use, and yields surplus leases.
type leaseLoop struct {
	lessee            *lessee.Lessee
	demand            *addressDemand
	coolDownShortener coolDownShortener
	now               func() time.Time
	log               *slog.Logger

	wake chan struct{}
	// freeSince is when an address was first seen free.
	freeSince map[netip.Addr]time.Time
}

func (l *leaseLoop) triggerReconcile() { clock.Wake(l.wake) }

func (l *leaseLoop) triggerIfLowOnAddresses(families [][]lessee.Pool) {
	free := l.lessee.Free()
	low := func(p lessee.Pool) bool { return l.countMissingSpareAddresses(p, free) > 0 }
	if slices.ContainsFunc(slices.Concat(families...), low) {
		l.triggerReconcile()
	}
}

func (a *Agent) watchPools() error {
	return a.pools.informer.On(
		func(was, is *v2beta1.SpiderIPPool) {
			if was != nil && a.demand.poolUpdateAffectsLeases(was, is) {
				a.leaseLoop.triggerReconcile()
			}
		},
		func(*v2beta1.SpiderIPPool) { a.leaseLoop.triggerReconcile() })
}

func (l *leaseLoop) run(ctx context.Context) error {
	retries := backoff.NewExponentialBackOff(backoff.WithInitialInterval(leaseLoopBusyPeriod),
		backoff.WithMaxInterval(leaseLoopIdlePeriod), backoff.WithMaxElapsedTime(0))
	for pause := leaseLoopBusyPeriod; clock.Sleep(ctx, pause, l.wake); {
		err := l.reconcile(ctx)
		pause = l.pauseBeforeNextReconcile()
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
	recent := l.demand.recentlyUsedPools()
	l.endCoolDownsEarly(recent)
	err := l.lessee.Tidy(ctx)
	if l.lessee.DiskError() != nil {
		recent = nil // The node can assign nothing, so it leaves all free addresses to other nodes.
	}
	// The node leases new addresses before it ends surplus leases, because pods may soon wait for them.
	for _, p := range recent {
		err = errors.Join(err, l.leaseSpareAddresses(ctx, p))
	}
	free := l.lessee.Free()
	l.recordWhenAddressesBecameFree(free)
	if surplus := surplusAddresses(free, recent, l.demand.countWaitingPods, l.isKeptForNextPod); len(surplus) > 0 {
		err = errors.Join(err, l.lessee.Yield(ctx, surplus))
	}
	return err
}

// endCoolDownsEarly frees the addresses of scarce pools whose sandboxes are gone. An ADD calls it too, because the loop
// may be waiting for the API server. The pod would otherwise move another node's lease, and this node would yield its own.
func (l *leaseLoop) endCoolDownsEarly(pools []lessee.Pool) {
	if slices.ContainsFunc(pools, isScarce) {
		l.lessee.EndRest(l.coolDownShortener.entriesReusableNow(l.lessee.Where((*lessee.Entry).AwaitsSandbox), pools))
	}
}

// isScarce reports whether a pool has too few addresses for nodes to hold spare ones.
func isScarce(p lessee.Pool) bool { return p.Plenty == 0 }

// leaseSpareAddresses leases addresses of a pool until the node has enough spare addresses, or an attempt
// finds none.
func (l *leaseLoop) leaseSpareAddresses(ctx context.Context, p lessee.Pool) error {
	missing := l.countMissingSpareAddresses(p, l.lessee.Free())
	for missing > 0 {
		claim := p
		claim.Plenty = max(p.Plenty, missing)
		err := l.lessee.ClaimAhead(ctx, claim, maxBlocksReadPerClaim)
		if errors.Is(err, lessee.ErrSearching) {
			return nil
		}
		if err != nil {
			return err
		}
		before := missing
		if missing = l.countMissingSpareAddresses(p, l.lessee.Free()); missing >= before {
			return nil
		}
	}
	return nil
}

// countMissingSpareAddresses returns how many more free addresses of a pool the node wants to hold.
func (l *leaseLoop) countMissingSpareAddresses(p lessee.Pool, free []netip.Addr) int {
	missing := l.demand.wantedSpareAddressCount(p)
	// In a per-node pool, this node's subnet may have fewer addresses than the node wants to hold.
	if stored, ok := l.demand.pools.Get(p.Name); ok && isPoolSplitPerNode(stored) {
		missing = int(min(int64(missing), v2beta1.Count(p.Ranges)-int64(l.lessee.Used(p))))
	}
	for _, addr := range free {
		if missing > 0 && p.Ranges.Contains(addr) {
			missing--
		}
	}
	return missing
}

func (l *leaseLoop) recordWhenAddressesBecameFree(free []netip.Addr) {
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

// isKeptForNextPod reports whether a free address was freed so recently that the node still keeps its lease.
func (l *leaseLoop) isKeptForNextPod(addr netip.Addr, inScarcePool bool) bool {
	free := l.now().Sub(l.freeSince[addr])
	if inScarcePool {
		return free < minFreeTimeInScarcePool && l.demand.wasAnyPoolUsedWithin(minFreeTimeBeforeYield)
	}
	return free < minFreeTimeBeforeYield
}

// surplusAddresses returns the free addresses whose leases this node does not need. An address
// is kept
//
//   - for each pod that waits for its pool, so that what was claimed for a pod is not
//     yielded before the pod gets it;
//   - as a spare, up to [maxSpareAddressBatches] times the number of addresses that the node leases at once, unless
//     the address is also in a scarce pool, of which the node holds no spares (Plenty is 0);
//   - if it was just freed ([leaseLoop.isKeptForNextPod]).
//
// recent lists the pools in use. An address counts for only one of them.
func surplusAddresses(free []netip.Addr, recent []lessee.Pool, waiting func(pool string) int,
	justFreed func(addr netip.Addr, inScarcePool bool) bool) []netip.Addr {
	// For each pool, kept counts the addresses kept so far, and waits counts the waiting pods.
	kept, waits := make([]int, len(recent)), make([]int, len(recent))
	for i, p := range recent {
		waits[i] = waiting(p.Name)
	}
	var surplus []netip.Addr
	for _, addr := range free {
		forPod, asSpare, inScarcePool := -1, -1, false
		for i, p := range recent {
			if !p.Ranges.Contains(addr) {
				continue
			}
			inScarcePool = inScarcePool || isScarce(p)
			if forPod < 0 && kept[i] < waits[i] {
				forPod = i
			}
			if asSpare < 0 && kept[i] < maxSpareAddressBatches*p.Plenty+waits[i] {
				asSpare = i
			}
		}
		switch {
		case forPod >= 0:
			kept[forPod]++
		case asSpare >= 0 && !inScarcePool:
			kept[asSpare]++
		case !justFreed(addr, inScarcePool):
			surplus = append(surplus, addr)
		}
	}
	return surplus
}

// pauseBeforeNextReconcile returns a short pause if the loop has work that no event announces: ending an address's
// cool-down, completing the yield of a lease, or yielding the lease of a freed address.
func (l *leaseLoop) pauseBeforeNextReconcile() time.Duration {
	now, recent := l.now(), l.demand.recentlyUsedPools()
	passing := l.lessee.Where(func(e *lessee.Entry) bool {
		return e.State == lessee.Cooling || e.State == lessee.Yielding || e.State == lessee.Placing
	})
	hasWork, due := len(passing) > 0, leaseLoopBusyPeriod
	for _, e := range passing {
		if l.coolDownShortener.mayEndCoolDownEarly(&e, recent) {
			due = 0
		} else if e.State == lessee.Cooling {
			due = min(due, l.lessee.FreeAt(&e).Sub(now))
		}
	}
	for addr, since := range l.freeSince {
		hasWork = hasWork || l.isKeptForNextPod(addr, false)
		if l.isKeptForNextPod(addr, true) {
			due = min(due, since.Add(minFreeTimeInScarcePool).Sub(now))
		}
	}
	switch {
	case !hasWork:
		return leaseLoopIdlePeriod
	case slices.ContainsFunc(recent, isScarce):
		return max(due, minLeaseLoopPause)
	}
	return leaseLoopBusyPeriod
}
