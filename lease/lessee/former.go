package lessee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// An address with a former holder ([lease.Former]) is free, but no node keeps it in stock. So the name that returns
// can lease it on any node, and another pod gets it only after a search has found no other address.

// ErrJustReleased means that the former address of an identity is about to be free.
var ErrJustReleased = errors.New("it was released a moment ago, and is not free yet")

// formerAddrPatience is how long after a release the returning name waits for its address. The address has to cool
// down, and its last node has to yield it.
const formerAddrPatience = 15 * time.Second

// formersOf returns the former addresses of an identity. Those of its interface come first, and of them the latest.
func (l *Lessee) formersOf(ctx context.Context, r *Round) ([]lease.Former, error) {
	own, err := l.endpoints.fetchFormers(ctx, &r.Request)
	distance := func(f lease.Former) int {
		if f.Identity == r.Identity() {
			return 0
		}
		return 1
	}
	return slices.SortedStableFunc(slices.Values(own), func(x, y lease.Former) int {
		return cmp.Or(distance(x)-distance(y), y.Since.Compare(x.Since))
	}), err
}

// pickFormerAddr leases and reserves the first of the identity's former addresses that the pools offer, and that is free.
func (l *Lessee) pickFormerAddr(ctx context.Context, r *Round, pools []Pool) (Entry, bool, error) {
	all, err := l.formersOf(ctx, r)
	if err != nil {
		return Entry{}, false, err
	}
	for _, f := range all {
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(f.Addr) })
		if i < 0 {
			continue
		}
		if pools[i].Unsurveyed {
			return Entry{}, false, fmt.Errorf("pool %q: %w", pools[i].Name, ErrUnsurveyed)
		}
		switch ok, err := l.claimFormerAddr(ctx, f); {
		case err != nil:
			return Entry{}, false, fmt.Errorf("%s, the former address of %s: %w", f.Addr, f.Identity.Holder(), err)
		case ok:
			return r.newCandidate(f.Addr, pools[i], OriginPicked), true, nil
		}
	}
	return Entry{}, false, nil
}

// claimFormerAddr leases and reserves a former address, if it is free. The record stays, because the pod may never start.
func (l *Lessee) claimFormerAddr(ctx context.Context, f lease.Former) (got bool, err error) {
	if err := l.checkDiskAfterFailure(); err != nil {
		return false, err
	}
	l.expireCoolDowns()
	entry, unused := l.stock.reserveIfUnused(f.Addr)
	mayBecomeFree := false
	err = l.blocks.update(ctx, lease.BlockOf(f.Addr), func(b *lease.Block) error {
		mayBecomeFree = slices.Contains(b.Formers, f) && !(b.Pinned() | b.Named()).Has(lease.Offset(f.Addr))
		if mayBecomeFree && unused {
			b.Claim(l.node, lease.SetOf(f.Addr))
		}
		got = mayBecomeFree && unused && b.IsLeasedTo(l.node.UID, f.Addr)
		return nil
	})
	if got && err == nil {
		return true, nil
	}
	if unused {
		l.stock.unreserve(f.Addr)
	}
	if isRecent := l.now().Sub(f.Since).Abs() < formerAddrPatience; err == nil && mayBecomeFree && isRecent && !entry.InConflict() {
		err = ErrJustReleased
	}
	return false, err
}

// rememberedIn returns the pool's claimable addresses in a block that have a former holder.
func rememberedIn(b *lease.Block, p Pool) lease.Set {
	return addrsInRanges(b, p.Ranges) & b.Claimable() & b.Remembered()
}

// blocksWithRemembered returns the blocks in which the searches have found only such addresses of a pool, in order.
func (c *claimer) blocksWithRemembered(p Pool) []netip.Prefix {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := map[netip.Prefix]bool{}
	for key, full := range c.full {
		if full.hasRemembered && key.pool == p.Name && key == keyOfPoolAndBlock(p, key.prefix) {
			found[key.prefix] = true
		}
	}
	return slices.SortedFunc(maps.Keys(found), netip.Prefix.Compare)
}

// claimRemembered is the last step of a search that has found nothing. It leases an address with a former holder for each
// pod that waits, and never a spare one. It returns how many it has leased.
func (c *claimer) claimRemembered(ctx context.Context, p Pool, waiting func() int) (int, error) {
	for _, prefix := range c.blocksWithRemembered(p) {
		if waiting() <= c.stock.count(p) {
			break
		}
		got, seen, err := c.updateLease(ctx, prefix, p, func(b *lease.Block, inPool lease.Set) lease.Set {
			if got := b.Claim(c.node, (inPool & b.Claimable() &^ b.Remembered()).First(waiting())); got != 0 {
				return got
			}
			return b.ClaimRemembered(c.node, inPool, waiting())
		})
		if err != nil || got > 0 {
			return got, err
		}
		c.markBlockFull(&seen, p)
	}
	return 0, nil
}
