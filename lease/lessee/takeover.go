package lessee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// obtainPinnedAddr reserves an address from the pod's SpiderEndpoint, and takes over its lease if this node does
// not have it. It returns false if the address is not pinned for the pod. The steps of each attempt are:
//
//  1. Use the cached block if it shows the address pinned and leased elsewhere. Only a
//     read can show that the address is not pinned for the pod, or is leased here.
//  2. If this node has the lease, confirm it.
//  3. Otherwise take the lease over. After a conflict or a lost answer, start again:
//     the next update settles the lost one.
//
// Pods that move to this node together often have addresses of one block. Their
// take-overs run one after the other, because concurrent ones would conflict, and each
// is computed from the result of the one before.
func (l *Lessee) obtainPinnedAddr(ctx context.Context, r *Request, a *lease.EndpointAddress) (bool, error) {
	id, addr := r.Identity(), a.Addr
	done, err := l.blocks.lockTakeOvers(ctx, lease.BlockOf(addr))
	if err != nil {
		return false, err
	}
	defer done()
	var lost error
	for range maxPinningAttempts {
		b, ok := l.blocks.cached(lease.BlockOf(addr))
		if !ok || lost != nil || !l.needsTakeOver(&b, addr, id) {
			if b, err = l.blocks.read(ctx, lease.BlockOf(addr)); err != nil {
				return false, err
			}
		}
		if !b.IsPinnedTo(addr, id) {
			return false, nil
		}
		if b.IsLeasedTo(l.node.UID, addr) {
			// Only the state Assigned counts, because entries in other states are from an earlier lease.
			if e := l.journal.get(addr); e.State == Assigned && !(e.Sticky && e.Identity().Same(id)) {
				return false, nil // An unrelated pod has the address.
			}
			if err := l.checkPodMaySucceed(ctx, r, addr); err != nil {
				return false, err
			}
			if l.stock.tryReserve(addr) {
				if ok, err = l.confirmPin(ctx, r, addr); !ok {
					l.stock.unreserve(addr)
				}
				if ok || err != nil {
					return ok, err
				}
			}
			lost = fmt.Errorf("the lease of %s changed during the check: %w", addr, lease.ErrConflict)
			continue
		}
		err = l.takeOver(ctx, r, b, a)
		if errors.Is(err, lease.ErrRefused) || errors.Is(err, ErrPodMoved) {
			return false, err
		}
		if err == nil && l.stock.tryReserve(addr) {
			return true, nil
		}
		lost = cmp.Or(err, lease.ErrConflict)
	}
	return false, lost
}

// needsTakeOver reports whether b shows addr as pinned to id and not leased to this node.
func (l *Lessee) needsTakeOver(b *lease.Block, addr netip.Addr, id lease.Identity) bool {
	return b.IsPinnedTo(addr, id) && !b.IsLeasedTo(l.node.UID, addr)
}

// takeOver moves the lease of one address to this node. The update fails if the block has changed since b was
// read. Before the update, takeOver asks the API server whether the pod is still here. So it cannot take the
// address from the node of a successor pod. If that node took the lease before the lookup, the lookup shows
// the successor. If it takes the lease after the lookup, the update conflicts.
//
// A successor on the lessee's node only reads the block, so a late update can take the lease from under it. The pin
// still keeps the address from other pods, and the successor's next ADD takes the lease back ([Entry].Together).
func (l *Lessee) takeOver(ctx context.Context, r *Request, b lease.Block, a *lease.EndpointAddress) error {
	addr := a.Addr
	if err := l.checkPodIsOnThisNode(ctx, r); err != nil {
		return fmt.Errorf("take %s over: %w", addr, err)
	}
	next := b.Clone()
	if err := next.TakeOver(l.node, addr, r.Identity()); err != nil {
		return err
	}
	pin, _ := b.PinAt(addr)
	record, err := l.prepareRecordingPodInPin(ctx, pin, r.podAsBearer())
	if err == nil {
		err = record(&next)
	}
	if err == nil {
		err = l.journalAddrBeforeTakeOver(r, a)
	}
	if err == nil {
		err = l.blocks.put(ctx, &b, next)
	}
	if err != nil {
		return fmt.Errorf("take %s over: %w", addr, err)
	}
	return nil
}

// journalAddrBeforeTakeOver writes a Retained entry for an address that is about to be taken over. If the pod
// never starts and the pin is removed, the address then cools down; without an entry it would be free at
// once. The entry has no pod UID, because the lease has to be confirmed first. It replaces any entry from an
// earlier lease.
func (l *Lessee) journalAddrBeforeTakeOver(r *Request, a *lease.EndpointAddress) error {
	l.mu.Lock()
	e := l.journal.entries[a.Addr]
	lives := e.Owner == r.Owner && e.State == Assigned // An earlier sandbox of the pod has the address.
	if !l.stock.isReserved(a.Addr) && !lives {
		e = l.retainedEntry(a.Addr, r.Identity())
		e.Detail = a.Detail
		l.journal.set(e)
	}
	l.mu.Unlock()
	return l.journal.flush()
}

// checkPodIsOnThisNode asks the cluster whether the pod of a request still exists, has not finished,
// and is bound to this node. It returns [ErrPodMoved] if not.
func (l *Lessee) checkPodIsOnThisNode(ctx context.Context, r *Request) error {
	name := cmp.Or(r.Bearer, r.Pod)
	at, err := l.cluster.PodAt(ctx, r.Namespace, name)
	isGoneOrMoved := at.UID != r.Owner.PodUID || at.Node != l.node.Name || at.Finished
	foundGoneOrMoved := err == nil && isGoneOrMoved
	if errors.Is(err, lease.ErrNotFound) || foundGoneOrMoved {
		return fmt.Errorf("%s/%s with UID %s: %w", r.Namespace, name, r.Owner.PodUID, ErrPodMoved)
	}
	if err != nil {
		return fmt.Errorf("look %s/%s up: %w", r.Namespace, name, err)
	}
	return nil
}

// checkPodMaySucceed is [Lessee.checkPodIsOnThisNode] if the journal has the address as Assigned. The request may be
// a late one for a pod that is gone.
func (l *Lessee) checkPodMaySucceed(ctx context.Context, r *Request, addr netip.Addr) error {
	if l.journal.get(addr).State != Assigned {
		return nil
	}
	return l.checkPodIsOnThisNode(ctx, r)
}
