package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"
)

// ErrSearching means that no address to claim was found so far, and some blocks of the
// pool have not been checked.
var ErrSearching = errors.New("no free address found so far, and not every block has been looked at")

// ErrUnsurveyed means that a pool cannot be used yet, because it is not known which of its addresses existing
// pods have ([Pool.Unsurveyed]).
var ErrUnsurveyed = errors.New("it is not known yet which addresses of the pool are in use")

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

// pickAddresses chooses one free address for each IP family, and reserves it in l.busy. If no address is
// free, the node leases more. If one family fails, no address stays reserved.
func (l *Lessee) pickAddresses(ctx context.Context, r *Request, families [][]Pool) (picked []Entry, err error) {
	defer func() {
		if err != nil {
			l.unreserveAddrs(picked)
		}
	}()
	for _, pools := range families {
		e, err := l.pickAddrForFamily(ctx, r, pools)
		if err != nil {
			return picked, err
		}
		picked = append(picked, e)
	}
	return picked, nil
}

// pickAddrForFamily chooses an address from the first pool that has one, either leased to this node or unleased.
// It stops at a pool whose used addresses are not known yet ([Pool.Unsurveyed]). It makes up to four passes
// over the pools:
//
//  1. Search all pools that are not LeasedOut.
//  2. Claim from the blocks of the LeasedOut ones that the cluster lists as having free
//     addresses. One list finds them, whereas a search reads one full block after the other.
//  3. Search the LeasedOut ones. The mark may be stale, so they are not skipped, and no
//     pod waits for them while another pool has an address.
//  4. Claim from the listed blocks of the others.
//
// If these find no address, the pod gets one that is pinned to it (held.go).
func (l *Lessee) pickAddrForFamily(ctx context.Context, r *Request, pools []Pool) (Entry, error) {
	if addr, ok := r.staticAddrFor(pools); ok {
		return l.pickStaticAddr(ctx, r, pools, addr)
	}
	// Addresses that have cooled down are freed here too, in case a call of Tidy takes long.
	l.expireCoolDowns()
	var errs error
	clusterResponds := true
	for _, try := range []struct{ leasedOut, listed bool }{{}, {leasedOut: true, listed: true}, {leasedOut: true}, {listed: true}} {
		for i, p := range pools {
			addr, ok := netip.Addr{}, false
			if !p.Unsurveyed || !r.Sticky {
				addr, ok = l.pickFreeAddr(r.Owner, p)
			}
			if !ok && p.Unsurveyed {
				return Entry{}, fmt.Errorf("pool %q: %w", p.Name, ErrUnsurveyed)
			}
			if !ok && clusterResponds && p.LeasedOut == try.leasedOut {
				// If a later pool has a free address here, do not wait long for a cluster
				// that does not answer.
				key := sharedClaimKey{pool: p.Name, listed: try.listed, hurried: slices.ContainsFunc(pools[i+1:], l.hasFreeAddr)}
				var err error
				addr, ok, err = l.claimAndPickAddr(ctx, r.Owner, p, key)
				errs = errors.Join(errs, err)
				clusterResponds = err == nil || errors.Is(err, ErrSearching)
			}
			if ok {
				return r.newJournalEntry(addr, "", time.Time{}, p.Detail(addr)), nil
			}
		}
	}
	if clusterResponds {
		if e, ok, err := l.pickHeldAddr(ctx, r, pools); ok || err != nil {
			return e, err
		}
	}
	if errs != nil {
		return Entry{}, errs
	}
	exhausted := &ExhaustedError{}
	for _, p := range pools {
		exhausted.Pools = append(exhausted.Pools, p.Name)
	}
	return Entry{}, exhausted
}

// claimAndPickAddr leases more addresses of a pool until one is free for the pod interface owner, and reserves
// that address. It returns false if the pool has no address left to lease.
func (l *Lessee) claimAndPickAddr(ctx context.Context, owner Owner, p Pool, key sharedClaimKey) (addr netip.Addr, ok bool, err error) {
	pick := func() bool {
		addr, ok = l.pickFreeAddr(owner, p)
		return ok
	}
	for got := true; got && err == nil; {
		got, err = l.claimAddrs(ctx, p, key, pick)
		// A claim whose response was lost may have taken effect although it reports nothing, so look for a
		// free address in any case.
		if ok || pick() {
			return addr, true, nil
		}
	}
	return netip.Addr{}, false, err
}

// hasFreeAddr reports whether this node has a free address of the pool.
func (l *Lessee) hasFreeAddr(p Pool) bool { return l.countFreeAddrs(p) > 0 }

// countFreeAddrs returns the number of this node's free addresses of the pool.
func (l *Lessee) countFreeAddrs(p Pool) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr := range l.freeAddrs() {
		if p.Ranges.Contains(addr) {
			n++
		}
	}
	return n
}

// pickFreeAddr reserves and returns the pool's address that has been free for the longest time. It returns false
// if all free addresses are needed for pods that are ahead of owner in the wait queue.
func (l *Lessee) pickFreeAddr(owner Owner, p Pool) (best netip.Addr, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for addr := range l.freeAddrs() {
		if !p.Ranges.Contains(addr) {
			continue
		}
		if n++; !best.IsValid() || l.hasBeenFreeLonger(addr, best) {
			best = addr
		}
	}
	if n <= l.countWaitersBefore(owner, p.Name) {
		return netip.Addr{}, false
	}
	l.busy[best] = true
	return best, true
}

// hasBeenFreeLonger reports whether x has been free for longer than y. Addresses that were never used come first,
// and the lower address wins a tie. The caller holds l.mu.
func (l *Lessee) hasBeenFreeLonger(x, y netip.Addr) bool {
	if c := l.freedAt[x].Compare(l.freedAt[y]); c != 0 {
		return c < 0
	}
	return x.Less(y)
}

// freeBlockSearch is the state of this node's searches for addresses to claim.
type freeBlockSearch struct {
	// full has the parts of blocks that are cached as full.
	full map[poolAndBlockKey]fullBlock
	// cursors maps a pool's name to the position at which its next search continues.
	cursors map[string]uint64
	// listedAt maps a pool's name to the time when its blocks with free addresses were last listed.
	listedAt map[string]time.Time
	// claims holds the claims that are in flight.
	claims map[sharedClaimKey]*claimInFlight
}

func newFreeBlockSearch() freeBlockSearch {
	return freeBlockSearch{
		full: map[poolAndBlockKey]fullBlock{}, cursors: map[string]uint64{},
		listedAt: map[string]time.Time{}, claims: map[sharedClaimKey]*claimInFlight{},
	}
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

// ClaimAhead leases up to p.Plenty addresses of the pool before any pod waits for them. It does nothing while
// another claim for the pool is in flight. A pod that needs an address in the meantime waits for this claim,
// and starts its own only if this claim gets no address.
//
// ClaimAhead checks at most probes blocks that are not known to be full. If that is not
// enough it fails with [ErrSearching], and the next claim continues from there.
//
// ClaimAhead leases nothing from a pool whose used addresses are not known yet ([Pool.Unsurveyed]).
func (l *Lessee) ClaimAhead(ctx context.Context, p Pool, probes int) error {
	if p.Unsurveyed {
		return nil
	}
	key := sharedClaimKey{pool: p.Name}
	call, shared := l.joinOrRegisterClaim(key, true)
	if shared {
		return nil
	}
	return l.runClaim(ctx, call, p, key, probes)
}

// claimAddrs leases more addresses of a pool. Callers with the same key share one attempt. That attempt takes one
// address per caller, or one per pod in the pool's wait queue if that is more. claimAddrs returns false if the
// pool has no address left to lease, and fails with [ErrSearching] if unchecked blocks remain. A caller that
// joined another caller's attempt stops waiting as soon as pick finds it an address.
func (l *Lessee) claimAddrs(ctx context.Context, p Pool, key sharedClaimKey, pick func() bool) (bool, error) {
	if key.hurried {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, withJitter(preferredPoolClaimTimeout))
		defer cancel()
	}
	for {
		call, shared := l.joinOrRegisterClaim(key, false)
		if !shared {
			err := l.runClaim(ctx, call, p, key, maxBlocksPerSearch)
			return call.gotAny, err
		}
		if picked, err := l.awaitClaim(ctx, call, pick); picked || err != nil {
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
func (l *Lessee) awaitClaim(ctx context.Context, call *claimInFlight, pick func() bool) (picked bool, err error) {
	for {
		freed := l.Freed()
		if pick() {
			l.mu.Lock()
			defer l.mu.Unlock()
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
// claim, which the caller has to run with [Lessee.runClaim].
func (l *Lessee) joinOrRegisterClaim(key sharedClaimKey, inAdvance bool) (call *claimInFlight, shared bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	call, shared = l.search.claims[key]
	if !shared {
		call = &claimInFlight{inAdvance: inAdvance, done: make(chan struct{})}
		l.search.claims[key] = call
	}
	if !inAdvance {
		call.waitingPods++
	}
	return call, shared
}

// runClaim performs a claim and wakes the callers that wait for it.
func (l *Lessee) runClaim(ctx context.Context, call *claimInFlight, p Pool, key sharedClaimKey, probes int) error {
	waiting := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return max(call.waitingPods, l.countWaiters(p.Name))
	}
	var got int
	if key.listed {
		got, call.err = l.claimFromListedBlocks(ctx, p, waiting)
	} else {
		got, call.err = l.claimByScanningPool(ctx, p, waiting, probes)
	}
	call.gotAny = got > 0
	l.mu.Lock()
	delete(l.search.claims, key)
	if call.gotAny {
		l.notifyFreed()
	}
	l.mu.Unlock()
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
func (l *Lessee) claimByScanningPool(ctx context.Context, p Pool, waiting func() int, probes int) (int, error) {
	hasFreeForWaiter := func() bool { return waiting() > 0 && l.hasFreeAddr(p) }
	walk := newPoolBlockIterator(p.Ranges, l.node.UID+p.Name)
	for at, prefix := range walk.blocksFrom(l.poolScanPosition(p.Name)) {
		if l.isBlockMarkedFull(prefix, p) {
			continue
		}
		if probes--; probes < 0 || hasFreeForWaiter() {
			l.setPoolScanPosition(p.Name, at)
			return 0, fmt.Errorf("pool %q: %w", p.Name, ErrSearching)
		}
		got, held, err := l.claimInBlock(ctx, prefix, p, waiting)
		if err != nil || got > 0 {
			l.setPoolScanPosition(p.Name, at)
			return got, err
		}
		l.markBlockFull(prefix, p, walk.totalBlocks, held)
	}
	return 0, nil
}

// poolScanPosition returns the position among the pool's blocks ([poolBlockIterator]) at which the last
// search ended.
func (l *Lessee) poolScanPosition(pool string) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.search.cursors[pool]
}

func (l *Lessee) setPoolScanPosition(pool string, position uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.search.cursors[pool] = position
}

// claimInBlock leases addresses of the pool in one block, and returns how many it leased. If there were none, it
// returns the block's pins of single pods.
func (l *Lessee) claimInBlock(ctx context.Context, prefix netip.Prefix, p Pool, waiting func() int) (n int, held []Pin, err error) {
	var got, had Set
	sawBlock := false
	err = l.updateBlock(ctx, prefix, func(b *Block) error {
		if !sawBlock {
			sawBlock, had = true, b.LeasedTo(l.node.UID)
		}
		// An earlier attempt whose response was lost may have taken effect. Its addresses are enough, and a
		// second claim would take too many.
		if got = b.LeasedTo(l.node.UID) &^ had & b.addrsInRanges(p.Ranges); got != 0 {
			return nil
		}
		want := b.addrsInRanges(p.Ranges) & b.Claimable()
		if got = b.Claim(l.node, want.First(max(waiting(), p.Plenty))); got == 0 {
			held = b.pinsOfSinglePods()
		}
		return nil
	})
	return got.Len(), held, err
}

// addrsInRanges returns the addresses of the block that are in ranges.
func (b *Block) addrsInRanges(ranges *netipx.IPSet) Set {
	var s Set
	for o := range wholeBlock.Offsets() {
		if ranges.Contains(b.Addr(o)) {
			s |= singleOffset(o)
		}
	}
	return s
}

// poolAndBlockKey identifies one pool's part of a block. Another pool may have free addresses in the same block.
type poolAndBlockKey struct {
	pool   string
	prefix netip.Prefix
	// addrs tells requests apart that may use different addresses of the pool.
	addrs Set
}

func keyOfPoolAndBlock(p Pool, prefix netip.Prefix) poolAndBlockKey {
	return poolAndBlockKey{p.Name, prefix, (&Block{prefix: prefix}).addrsInRanges(p.Ranges)}
}

// isBlockMarkedFull reports whether the pool's part of the block was found full a short time
// ago, and no watch has shown a free address in it since.
func (l *Lessee) isBlockMarkedFull(prefix netip.Prefix, p Pool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := keyOfPoolAndBlock(p, prefix)
	full, ok := l.search.full[key]
	if !ok {
		return false
	}
	if l.now().After(full.until) {
		delete(l.search.full, key)
		return false
	}
	b := l.blocks[prefix].block
	return b.LeasedTo(l.node.UID) == 0 || b.addrsInRanges(p.Ranges)&b.Claimable() == 0
}

// markBlockFull caches the pool's part of a block as full, for a time that grows with total, the number of blocks
// in the pool.
func (l *Lessee) markBlockFull(prefix netip.Prefix, p Pool, total uint64, held []Pin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := maxFullMarkTTL
	if total < uint64(maxFullMarkTTL/fullMarkTTLPerPoolBlock) {
		pause = fullMarkTTLPerPoolBlock * time.Duration(total)
	}
	l.search.full[keyOfPoolAndBlock(p, prefix)] = fullBlock{l.now().Add(pause), held}
}
