package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// ErrUnsurveyed means that a pool cannot be used yet, because it is not known which of its addresses existing
// pods have ([Pool.Unsurveyed]).
var ErrUnsurveyed = errors.New("it is not known yet which addresses of the pool are in use")

// ExhaustedError means that no address is left in any of the pools.
type ExhaustedError struct {
	Pools []string
}

// Error names the pools. The wording is the same as in Spiderpool's error, because programs match it.
func (e *ExhaustedError) Error() string {
	return fmt.Sprintf("all IP addresses used out in pools %q", e.Pools)
}

// pickAddresses chooses one free address for each IP family, and reserves it. If no address is
// free, the node leases more. If one family fails, no address stays reserved. A node that cannot record an
// assignment picks nothing, because its pods would keep addresses from those of other nodes.
func (l *Lessee) pickAddresses(ctx context.Context, r *Round, families [][]Pool) (picked []Entry, err error) {
	if err := l.checkDiskAfterFailure(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			l.stock.unreserveAll(picked)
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
func (l *Lessee) pickAddrForFamily(ctx context.Context, r *Round, pools []Pool) (Entry, error) {
	if addr, ok := r.staticAddrFor(pools); ok {
		return l.pickStaticAddr(ctx, r, pools, addr)
	}
	// Addresses that have cooled down are freed here too, in case a call of Tidy takes long.
	l.expireCoolDowns()
	hasFree := func(p Pool) bool { return l.stock.count(p) > 0 }
	var errs error
	clusterResponds := true
	for _, try := range []struct{ leasedOut, listed bool }{{}, {leasedOut: true, listed: true}, {leasedOut: true}, {listed: true}} {
		for i, p := range pools {
			addr, ok := netip.Addr{}, false
			if !p.Unsurveyed || !r.Sticky {
				addr, ok = l.stock.pick(r.Owner, p)
			}
			if !ok && p.Unsurveyed {
				return Entry{}, fmt.Errorf("pool %q: %w", p.Name, ErrUnsurveyed)
			}
			if !ok && clusterResponds && p.LeasedOut == try.leasedOut {
				// If a later pool has a free address here, do not wait long for a cluster
				// that does not answer.
				key := sharedClaimKey{pool: p.Name, listed: try.listed, hurried: slices.ContainsFunc(pools[i+1:], hasFree)}
				var err error
				addr, ok, err = l.claims.claimAndPickAddr(ctx, r.Owner, p, key)
				errs = errors.Join(errs, err)
				clusterResponds = err == nil || errors.Is(err, ErrSearching)
			}
			if ok {
				return r.newCandidate(addr, p, OriginPicked), nil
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

// newCandidate returns the entry of an address of a pool that the request has reserved, and has yet to be assigned.
func (r *Round) newCandidate(addr netip.Addr, p Pool, origin Origin) Entry {
	e := r.newJournalEntry(addr, PhaseFree, time.Time{}, p.Detail(addr))
	e.Origin = origin
	return e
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
	return l.claims.claimAhead(ctx, p, probes)
}

// Await appends a pod's interface to the wait queue of the pools, after [Round.Acquire] found no address for
// it. Until leave is called, the interface gets a free address of these pools before later pods do. When the
// node leases more addresses, it also takes one for this interface. Call leave as soon as the interface has
// an address or has given up.
func (l *Lessee) Await(owner Owner, pools []string) (leave func()) {
	w := l.waiters.join(owner, pools)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiters.leave(w)
		for range l.stock.free() {
			l.waiters.wake() // A free address may have been kept for this owner.
			break
		}
	}
}

// Freed returns a channel that is closed when an address may have become free for a pod of this node: an
// address has cooled down here, was claimed, or was yielded by another node in a block that this node
// watches. Call Freed before [Round.Acquire] and wait for the channel after it, so that no address is
// missed.
func (l *Lessee) Freed() <-chan struct{} { return l.waiters.nextWake() }
