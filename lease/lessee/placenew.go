package lessee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// pickAndPinNewAddrs pins new addresses to a StatefulSet pod's name or a virtual machine. It writes the
// journal, the pins and the SpiderEndpoint. If another client has written the SpiderEndpoint meanwhile,
// pickAndPinNewAddrs returns the conflict. No SpiderEndpoint lists the new addresses then, so their pins are
// removed later. kept has the interface's addresses in its other IP families.
func (l *Lessee) pickAndPinNewAddrs(ctx context.Context, r *Round, families [][]Pool, kept []Entry) ([]Entry, error) {
	if err := l.checkNoRequiredAddrIsReplaced(ctx, r, families); err != nil {
		return nil, err
	}
	for _, pools := range families {
		if err := pools[0].unserved; err != nil {
			return nil, err
		}
	}
	picked, err := l.pickAddrsToPin(ctx, r, families)
	if err != nil {
		return nil, err
	}
	for _, e := range picked {
		if e.State != Placing {
			continue
		}
		// The pin of an earlier attempt may have been removed before this pod existed,
		// and the cached block may be older than that.
		if _, err := l.blocks.read(ctx, lease.BlockOf(e.Addr)); err != nil {
			return picked, err
		}
	}
	phase := PhasePlacing
	if r.IsEarly() {
		phase = PhaseGivenUp // No sandbox waits for the address.
	}
	l.mu.Lock()
	for i, e := range picked {
		picked[i] = r.newJournalEntry(e.Addr, phase, l.now(), e.Detail)
		picked[i].Origin = e.Origin
		l.journal.set(picked[i])
	}
	l.mu.Unlock()
	if err := l.journal.flush(); err != nil {
		return picked, err
	}
	for _, e := range picked {
		if err := l.pinNewAddr(ctx, r, e.Addr); err != nil {
			return picked, fmt.Errorf("pin %s for %s: %w", e.Addr, r.Identity(), err)
		}
	}
	replaced, err := l.writeEndpoint(ctx, r, picked, kept)
	if err != nil || !replaced {
		return picked, err
	}
	// While the SpiderEndpoint still showed the replaced addresses, the controller may have mistaken the new
	// pins for outdated pins and removed them.
	for _, e := range picked {
		if ok, err := l.confirmPin(ctx, &r.Request, e.Addr); !ok {
			return picked, cmp.Or(err, fmt.Errorf("the new pin of %s is gone: %w", e.Addr, lease.ErrConflict))
		}
	}
	return picked, nil
}

// pinNewAddr pins a newly picked address to the request's pod name or virtual machine. A static address may still
// have the pin of an IPAMClaim, which is replaced. It may also have the temporary pin from the time when the pod
// waited for it. pinNewAddr removes that pin first. The journal entry keeps other pods from the address in between.
func (l *Lessee) pinNewAddr(ctx context.Context, r *Round, addr netip.Addr) error {
	if replaced, err := l.replaceIPAMClaimPin(ctx, r, addr); replaced || err != nil {
		return err
	}
	if err := l.removeWaitingPodPin(ctx, r, addr); err != nil {
		return err
	}
	err := l.blocks.update(ctx, lease.BlockOf(addr), func(b *lease.Block) error { return b.PinForFirstPod(l.node.UID, addr, r.Identity(), r.podAsBearer()) })
	if errors.Is(err, lease.ErrNotPinned) {
		// A pod on another node waits for this address as its static address, and has pinned it first. No pod has received it.
		l.mu.Lock()
		l.journal.drop(addr)
		l.mu.Unlock()
		return fmt.Errorf("%w: %w", lease.ErrConflict, err)
	}
	return err
}

// replaceIPAMClaimPin replaces the pin of the request's IPAMClaim ([Plan.HeldFor]) by a pin of its pod name or
// virtual machine, and reports whether it did. One update does both, so that no pod which waits for the same
// address can pin it in between. The result is false if the address has no such pin, or if the update is refused.
// The update is not batched, so a refusal fails no other change.
func (l *Lessee) replaceIPAMClaimPin(ctx context.Context, r *Round, addr netip.Addr) (replaced bool, err error) {
	if r.HeldFor.Holder().Kind != lease.HolderIPAMClaim {
		return false, nil
	}
	for range maxPinningAttempts {
		var b lease.Block
		if b, err = l.blocks.current(ctx, lease.BlockOf(addr)); err != nil {
			return false, err
		}
		next := b.Clone()
		if next.Drop(addr, r.HeldFor) != nil || next.PinForFirstPod(l.node.UID, addr, r.Identity(), r.podAsBearer()) != nil {
			return false, nil
		}
		if err = l.blocks.put(ctx, &b, next); !errors.Is(err, lease.ErrConflict) {
			break
		}
	}
	if errors.Is(err, lease.ErrRefused) {
		return false, nil
	}
	return err == nil, err
}

// pickAddrsToPin picks an address to pin for each IP family. The first choice is an address that an
// earlier, failed attempt has journaled. The second is an unpinned address in the pod's SpiderEndpoint, the
// third is a former address of the identity, and the last is any free address.
func (l *Lessee) pickAddrsToPin(ctx context.Context, r *Round, families [][]Pool) (picked []Entry, err error) {
	var fresh [][]Pool
	l.mu.Lock()
	for _, pools := range families {
		if e, ok := l.findUnfinishedPinning(r, pools); ok {
			l.stock.reserve(e.Addr)
			picked = append(picked, e)
		} else {
			fresh = append(fresh, pools)
		}
	}
	l.mu.Unlock()
	var left [][]Pool
	for _, pools := range fresh {
		e, ok, err := l.pickFreeAddrFromEndpoint(ctx, r, pools)
		if _, isStatic := r.staticAddrFor(pools); !ok && err == nil && !isStatic {
			e, ok, err = l.pickFormerAddr(ctx, r, pools)
		}
		if err != nil {
			l.stock.unreserveAll(picked)
			return nil, err
		}
		if ok {
			picked = append(picked, e)
		} else {
			left = append(left, pools)
		}
	}
	more, err := l.pickAddresses(ctx, r, left)
	if err != nil {
		l.stock.unreserveAll(picked)
		return nil, err
	}
	return append(picked, more...), nil
}

// pickFreeAddrFromEndpoint picks an address from the pod's SpiderEndpoint, if the address is free and in one
// of the pools. Such an address has no pin: the SpiderEndpoint comes from a backup, or the pin has been
// removed. The SpiderEndpoint alone is no evidence that the pod owns the address.
func (l *Lessee) pickFreeAddrFromEndpoint(ctx context.Context, r *Round, pools []Pool) (Entry, bool, error) {
	for _, a := range r.Holdings.Endpoint.Of(r.Owner.Interface) {
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(a.Addr) })
		if i < 0 || !isFamilyOfPools(pools, a.Addr) || !r.allowsAddr(a.Addr) || pools[i].Unsurveyed {
			continue
		}
		if !l.stock.reserveIfFree(a.Addr) {
			err := l.blocks.update(ctx, lease.BlockOf(a.Addr), func(b *lease.Block) error {
				b.Claim(l.node, lease.SetOf(a.Addr))
				return nil
			})
			if err != nil {
				return Entry{}, false, fmt.Errorf("claim %s, which the endpoint names: %w", a.Addr, err)
			}
			if !l.stock.reserveIfFree(a.Addr) {
				continue // Another node or another identity has the address.
			}
		}
		return r.newJournalEntry(a.Addr, PhaseFree, time.Time{}, pools[i].Detail(a.Addr)), true, nil
	}
	return Entry{}, false, nil
}

// findUnfinishedPinning returns the journal entry of an address that this pod or its predecessor began to
// pin without finishing. No pod has ever received that address. The caller holds l.mu.
func (l *Lessee) findUnfinishedPinning(r *Round, pools []Pool) (Entry, bool) {
	for _, e := range l.journal.entries {
		isCandidate := e.State == Placing && e.Identity() == r.Identity() && isFamilyOfPools(pools, e.Addr) &&
			r.allowsAddr(e.Addr) && l.cache.isLeased(e.Addr) && !l.stock.isReserved(e.Addr)
		if !isCandidate {
			continue
		}
		if anyPoolContains(pools, e.Addr) || r.journaled(e.Addr).Match == lease.SamePlace {
			return e, true
		}
	}
	return Entry{}, false
}
