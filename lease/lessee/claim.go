package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// ErrSearching means that no address to claim was found so far, and some blocks of the
// pool have not been checked.
var ErrSearching = errors.New("no free address found so far, and not every block has been looked at")

// These constants limit the search for a block with claimable addresses.
const (
	// maxBlocksPerSearch is how many blocks one search for unleased addresses checks. The next search
	// continues where this one stopped.
	maxBlocksPerSearch = 64
	// A block stays cached as full for fullMarkTTLPerPoolBlock times the number of blocks in its pool, but at most
	// for maxFullMarkTTL. So an address that becomes free in a small pool is found soon, and the full blocks of a
	// large pool are not read again and again. Addresses that other nodes release in the meantime are found
	// by listing blocks (freeblocks.go).
	fullMarkTTLPerPoolBlock = 500 * time.Millisecond
	maxFullMarkTTL          = 30 * time.Second
	// EmptyFor is how long a block without leases and pins is kept before it is deleted. Other nodes may
	// still have the block cached as full. While the block exists, they find its free addresses by listing
	// blocks. Once it is deleted, they skip its range until their cache entry expires. EmptyFor exceeds the
	// lifetime of such an entry, because a node may have created the entry from a slow read.
	EmptyFor = maxFullMarkTTL + 10*time.Second
	// preferredPoolClaimTimeout limits the attempt to lease addresses of a pod's preferred pool, if this node
	// already has a free address in one of the pod's fallback pools.
	preferredPoolClaimTimeout = 2 * time.Second
	// maxBlocksPerRange is how many blocks of one range are used: the first 2^32, which make an IPv6 /92.
	maxBlocksPerRange = 1 << 32
)

// claimer searches the blocks of a pool for unleased addresses, and claims them for the [stock].
//
//   - At most one claim is in flight for each key. All pods that need it share it, so that a burst of pods costs
//     few updates.
//   - What it remembers of blocks only says where to look first. A guarded update decides what this node gets.
//
// mu is its own, and guards the fields below it. It is not held during a call of another part.
type claimer struct {
	node    lease.Node
	cluster lease.Cluster
	now     func() time.Time
	blocks  *blockStore
	stock   *stock
	waiters *waitQueue

	mu       sync.Mutex
	inFlight map[sharedClaimKey]*claimInFlight
	// full has the parts of blocks that are cached as full.
	full map[poolAndBlockKey]fullBlock
	// cursors maps a pool's name to the position ([poolBlockIterator]) at which its next search continues.
	cursors map[string]uint64
	// listedAt maps a pool's name to the time when its blocks with free addresses were last listed.
	listedAt map[string]time.Time
}

// sharedClaimKey identifies an attempt to lease addresses (a claim). Callers with the same pool and options share
// one claim.
type sharedClaimKey struct {
	pool string
	// hurried makes the claim time out after preferredPoolClaimTimeout.
	hurried bool
	// listed makes the claim ask the API server for blocks with free addresses, instead of reading the pool's
	// blocks one by one.
	listed bool
}

// claimInFlight is a running attempt to lease addresses (a claim), with the number of pods that wait for its
// result. A claim that [Lessee.ClaimAhead] started may have no waiting pods.
type claimInFlight struct {
	inAdvance   bool
	waitingPods int
	done        chan struct{}
	gotAny      bool
	err         error
}

// claimAhead does the work of [Lessee.ClaimAhead].
func (c *claimer) claimAhead(ctx context.Context, p Pool, probes int) error {
	key := sharedClaimKey{pool: p.Name}
	call, shared := c.joinOrRegisterClaim(key, true)
	if shared {
		return nil
	}
	return c.runClaim(ctx, call, p, key, probes)
}

// claimAndPickAddr leases more addresses of a pool until one is free for the pod interface owner, and reserves
// that address. It returns false if the pool has no address left to lease.
func (c *claimer) claimAndPickAddr(ctx context.Context, owner Owner, p Pool, key sharedClaimKey) (addr netip.Addr, ok bool, err error) {
	pick := func() bool {
		addr, ok = c.stock.pick(owner, p)
		return ok
	}
	for got := true; got && err == nil; {
		got, err = c.claimAddrs(ctx, p, key, pick)
		// A claim whose response was lost may have taken effect although it reports nothing, so look for a
		// free address in any case.
		if ok || pick() {
			return addr, true, nil
		}
	}
	return netip.Addr{}, false, err
}

// claimAddrs leases more addresses of a pool. Callers with the same key share one attempt. That attempt takes one
// address per caller, or one per pod in the pool's wait queue if that is more. claimAddrs returns false if the
// pool has no address left to lease, and fails with [ErrSearching] if unchecked blocks remain. A caller that
// joined another caller's attempt stops waiting as soon as pick finds it an address.
func (c *claimer) claimAddrs(ctx context.Context, p Pool, key sharedClaimKey, pick func() bool) (bool, error) {
	if key.hurried {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, withJitter(preferredPoolClaimTimeout))
		defer cancel()
	}
	for {
		call, shared := c.joinOrRegisterClaim(key, false)
		if !shared {
			err := c.runClaim(ctx, call, p, key, maxBlocksPerSearch)
			return call.gotAny, err
		}
		if picked, err := c.awaitClaim(ctx, call, pick); picked || err != nil {
			return picked, err
		}
		if call.gotAny || !call.inAdvance { // A claim by ClaimAhead checks fewer blocks, so its failure is not final.
			return call.gotAny, call.err
		}
	}
}

// awaitClaim waits until another caller's attempt to lease addresses has ended, or pick has found an address.
// pick is called whenever an address may have become free, because that address would otherwise go to a pod
// that came later.
func (c *claimer) awaitClaim(ctx context.Context, call *claimInFlight, pick func() bool) (picked bool, err error) {
	for {
		freed := c.waiters.nextWake()
		if pick() {
			c.mu.Lock()
			defer c.mu.Unlock()
			call.waitingPods--
			return true, nil
		}
		select {
		case <-freed:
		case <-call.done:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// joinOrRegisterClaim returns the claim in flight for a key, with shared set. If there is none, it registers a new
// claim, which the caller has to run with [claimer.runClaim].
func (c *claimer) joinOrRegisterClaim(key sharedClaimKey, inAdvance bool) (call *claimInFlight, shared bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	call, shared = c.inFlight[key]
	if !shared {
		call = &claimInFlight{inAdvance: inAdvance, done: make(chan struct{})}
		c.inFlight[key] = call
	}
	if !inAdvance {
		call.waitingPods++
	}
	return call, shared
}

// runClaim performs a claim and wakes the callers that wait for it.
func (c *claimer) runClaim(ctx context.Context, call *claimInFlight, p Pool, key sharedClaimKey, probes int) error {
	waiting := func() int {
		queued := c.waiters.countBefore(Owner{}, p.Name)
		c.mu.Lock()
		defer c.mu.Unlock()
		return max(call.waitingPods, queued)
	}
	var got int
	if key.listed {
		got, call.err = c.claimFromListedBlocks(ctx, p, waiting)
	} else {
		got, call.err = c.claimByScanningPool(ctx, p, waiting, probes)
	}
	if got == 0 && call.err == nil && !call.inAdvance {
		got, call.err = c.claimRemembered(ctx, p, waiting)
	}
	call.gotAny = got > 0
	c.mu.Lock()
	delete(c.inFlight, key)
	c.mu.Unlock()
	if call.gotAny {
		c.waiters.wake()
	}
	close(call.done)
	return call.err
}

// claimByScanningPool reads a pool's blocks one by one, and leases addresses in the first block that has unleased
// ones. It takes up to waiting() addresses, evaluated at the time of the update, or up to p.Plenty if that is
// more. It returns how many it leased, 0 if no block of the pool has any left.
//
// It checks at most probes blocks that are not known to be full, and stops as soon as
// an address has become free here for a waiting pod. It then fails with [ErrSearching],
// and the next call continues from there.
func (c *claimer) claimByScanningPool(ctx context.Context, p Pool, waiting func() int, probes int) (int, error) {
	hasFreeForWaiter := func() bool { return waiting() > 0 && c.stock.count(p) > 0 }
	walk := newPoolBlockIterator(p.Ranges, c.node.UID+p.Name)
	c.mu.Lock()
	begin := c.cursors[p.Name]
	c.mu.Unlock()
	for at, prefix := range walk.blocksFrom(begin) {
		if c.isBlockMarkedFull(prefix, p) {
			continue
		}
		if probes--; probes < 0 || hasFreeForWaiter() {
			c.setPoolScanPosition(p.Name, at)
			return 0, fmt.Errorf("pool %q: %w", p.Name, ErrSearching)
		}
		got, seen, err := c.claimInBlock(ctx, prefix, p, waiting)
		if err != nil || got > 0 {
			c.setPoolScanPosition(p.Name, at)
			return got, err
		}
		c.markBlockFull(&seen, p)
	}
	return 0, nil
}

func (c *claimer) setPoolScanPosition(pool string, position uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cursors[pool] = position
}

// claimInBlock leases addresses of the pool in one block, except those with a former holder.
func (c *claimer) claimInBlock(ctx context.Context, prefix netip.Prefix, p Pool, waiting func() int) (n int, seen lease.Block, err error) {
	return c.updateLease(ctx, prefix, p, func(b *lease.Block, inPool lease.Set) lease.Set {
		return b.Claim(c.node, (inPool & b.Claimable() &^ b.Remembered()).First(max(waiting(), p.Plenty)))
	})
}

// updateLease lets claim lease addresses of the pool in one block, and returns how many it leased. If there were none,
// it returns the block.
func (c *claimer) updateLease(ctx context.Context, prefix netip.Prefix, p Pool, claim func(b *lease.Block, inPool lease.Set) lease.Set) (n int, seen lease.Block, err error) {
	var got, had lease.Set
	sawBlock := false
	err = c.blocks.update(ctx, prefix, func(b *lease.Block) error {
		if !sawBlock {
			sawBlock, had = true, b.LeasedTo(c.node.UID)
		}
		// An earlier attempt whose response was lost may have taken effect. Its addresses are enough, and a
		// second claim would take too many.
		inPool := addrsInRanges(b, p.Ranges)
		if got = b.LeasedTo(c.node.UID) &^ had & inPool; got != 0 {
			return nil
		}
		if got = claim(b, inPool); got == 0 {
			seen = b.Clone()
		}
		return nil
	})
	return got.Len(), seen, err
}

// addrsInRanges returns the addresses of the block that are in ranges.
func addrsInRanges(b *lease.Block, ranges *netipx.IPSet) lease.Set {
	var s lease.Set
	for o := range lease.WholeBlock.Offsets() {
		if ranges.Contains(b.Addr(o)) {
			s |= lease.SetOf(b.Addr(o))
		}
	}
	return s
}

// poolAndBlockKey identifies one pool's part of a block. Another pool may have free addresses in the same block.
type poolAndBlockKey struct {
	pool   string
	prefix netip.Prefix
	// addrs tells requests apart that may use different addresses of the pool.
	addrs lease.Set
}

func keyOfPoolAndBlock(p Pool, prefix netip.Prefix) poolAndBlockKey {
	return poolAndBlockKey{p.Name, prefix, addrsInRanges(new(lease.EmptyBlockOf(prefix.Addr())), p.Ranges)}
}

// fullBlock says until when a pool's part of a block is cached as full, and which single pods had pins in it.
type fullBlock struct {
	until time.Time
	held  []lease.Pin
	// hasRemembered is set if addresses with a former holder were left (former.go).
	hasRemembered bool
}

// isBlockMarkedFull reports whether the pool's part of the block was found full a short time
// ago, and no watch has shown a free address in it since.
func (c *claimer) isBlockMarkedFull(prefix netip.Prefix, p Pool) bool {
	key := keyOfPoolAndBlock(p, prefix)
	c.mu.Lock()
	full, ok := c.full[key]
	if ok && c.now().After(full.until) {
		delete(c.full, key)
		ok = false
	}
	c.mu.Unlock()
	if !ok {
		return false
	}
	b, _ := c.blocks.cached(prefix)
	return b.LeasedTo(c.node.UID) == 0 || addrsInRanges(&b, p.Ranges)&b.Claimable()&^b.Remembered() == 0
}

// markBlockFull caches the pool's part of a block as full, for a time that grows with the number of blocks in the pool.
func (c *claimer) markBlockFull(b *lease.Block, p Pool) {
	total := newPoolBlockIterator(p.Ranges, "").totalBlocks
	c.mu.Lock()
	defer c.mu.Unlock()
	pause := maxFullMarkTTL
	if total < uint64(maxFullMarkTTL/fullMarkTTLPerPoolBlock) {
		pause = fullMarkTTLPerPoolBlock * time.Duration(total)
	}
	c.full[keyOfPoolAndBlock(p, b.Prefix())] = fullBlock{c.now().Add(pause), pinsOfSinglePods(b), rememberedIn(b, p) != 0}
}

// findHeldAddr returns the lowest address of a pool that the last search saw pinned to a pod.
func (c *claimer) findHeldAddr(pod lease.Identity, p Pool) (addr netip.Addr, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, full := range c.full {
		for _, pin := range full.held {
			if pin.Identity == pod && p.Ranges.Contains(pin.Addr) && (!found || pin.Addr.Less(addr)) {
				addr, found = pin.Addr, true
			}
		}
	}
	return addr, found
}
