package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Restate replays the journal into the given blocks, after a restore of etcd. It ends the leases of addresses
// that the journal does not have, because another node may have claimed them since the snapshot. Addresses in
// the journal are leased again, and their pins are restored, with the pods that use them.
//
// In the restored state, another node may still lease an address of this journal. That node ends the lease
// when it replays its own journal, or the fencer ends it if the node is gone. An address in use is pinned to its pod
// meanwhile, so that no third node claims it then. Restate returns the prefixes of such blocks and of failed blocks,
// and the caller retries them.
//
// With takeOver, Restate does not wait for a pinned address whose pod is on this node, because the other node
// has at most retained that address. Set takeOver in one call only. Otherwise two nodes that run pods of the
// same virtual machine would keep taking the address from each other.
//
// Call it before [Lessee.Start].
func (l *Lessee) Restate(ctx context.Context, blocks []netip.Prefix, takeOver bool) (toRetry []netip.Prefix, err error) {
	var errs []error
	for _, prefix := range blocks {
		l.blocks.markStale(prefix)
		waiting, err := l.replayJournalIntoBlock(ctx, prefix, takeOver, func(b *lease.Block) []Entry {
			journal := l.Where(func(e *Entry) bool { return lease.BlockOf(e.Addr) == prefix && e.State != Yielding })
			recordBearers(b, journal)
			journal = slices.DeleteFunc(journal, func(e Entry) bool { return e.Moved || lacksPinOfPlacement(b, &e) })
			b.RemoveFromLease(l.node.UID, b.LeasedTo(l.node.UID)&^entryAddrSet(journal))
			return journal
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("restate the leases in %s: %w", lease.Name(prefix), err))
		}
		if err != nil || waiting != 0 {
			toRetry = append(toRetry, prefix)
		}
	}
	return toRetry, errors.Join(errs...)
}

// lacksPinOfPlacement reports whether an entry only waits to finish or withdraw a pin that the block does not have. That
// is no reason to lease the address: a pod on another node may have got it through that pin.
func lacksPinOfPlacement(b *lease.Block, e *Entry) bool {
	_, pinned := b.PinAt(e.Addr)
	return !pinned && e.State == Placing && e.Phase != PhaseAdoptionInterrupted
}

// replayJournalIntoBlock updates a block until it agrees with the journal, and returns the addresses that
// another node still leases. The function journal returns the entries to replay, and may change the block
// first. Calls for one block run one at a time, because two of them together would make more changes in one
// update than the API server allows.
func (l *Lessee) replayJournalIntoBlock(
	ctx context.Context, prefix netip.Prefix, takeOver bool, journal func(*lease.Block) []Entry,
) (waiting lease.Set, err error) {
	done, err := l.blocks.lockTakeOvers(ctx, prefix)
	if err != nil {
		return 0, err
	}
	defer done()
	for more := true; more && err == nil; {
		err = l.blocks.update(ctx, prefix, func(b *lease.Block) error {
			waiting, more = applyJournalReplayStep(b, l.node, journal(b), takeOver)
			return nil
		})
	}
	return waiting, err
}

// Journaled returns the blocks in which the journal has addresses, in order.
func (l *Lessee) Journaled() []netip.Prefix { return blocksOf(l.Entries()) }

// Reclaim restores this node's leases of the addresses that its pods use in the given blocks. Call it after
// [Lessee.Start]. Like [Lessee.Restate], it returns the prefixes to retry.
func (l *Lessee) Reclaim(ctx context.Context, blocks []netip.Prefix) (toRetry []netip.Prefix, err error) {
	var errs []error
	for _, prefix := range blocks {
		l.blocks.markStale(prefix)
		waiting, err := l.restoreLeasesInBlock(ctx, prefix, func(e *Entry) bool { return e.State == Assigned })
		if errs = append(errs, err); err != nil || waiting != 0 {
			toRetry = append(toRetry, prefix)
		}
	}
	return toRetry, errors.Join(errs...)
}

// restoreLeasesInBlock restores this node's leases in one block, for the journal entries that match. It
// returns the addresses that it could not lease because another node leases them. A node that is not ready
// ([Lessee.Ready]) leases nothing, because the controller may have ended its leases on purpose.
func (l *Lessee) restoreLeasesInBlock(ctx context.Context, prefix netip.Prefix, match func(*Entry) bool) (waiting lease.Set, err error) {
	journal := l.Where(func(e *Entry) bool { return lease.BlockOf(e.Addr) == prefix && e.State != Yielding && match(e) })
	if len(journal) == 0 {
		return 0, nil
	}
	if err := l.Ready(); err != nil {
		return 0, err
	}
	waiting, err = l.replayJournalIntoBlock(ctx, prefix, false, func(*lease.Block) []Entry { return journal })
	if err != nil {
		return 0, fmt.Errorf("lease addresses of %s again: %w", lease.Name(prefix), err)
	}
	return waiting, nil
}

func entryAddrSet(entries []Entry) (s lease.Set) {
	for _, e := range entries {
		s |= lease.SetOf(e.Addr)
	}
	return s
}

// applyJournalReplayStep brings the block one update closer to a node's journal: it leases the journal's
// addresses to the node, and restores their pins. Only one pinned address may move to this node per update. A
// pin of another owner takes two updates: one marks it, and one removes it. more reports that another update
// is needed, and waiting holds the addresses that another node leases.
func applyJournalReplayStep(b *lease.Block, node lease.Node, journal []Entry, takeOver bool) (waiting lease.Set, more bool) {
	moved := false
	for _, e := range journal {
		at := lease.SetOf(e.Addr)
		owned := e.State == Assigned || e.State == Retained
		pin, pinned := b.PinAt(e.Addr)
		own := pinned && pin.Identity.Same(e.Identity())
		if pinned && !own && !owned {
			continue // The address was free here, so it returns to the owner of the pin.
		}
		lessee, leased := b.LesseeOf(e.Addr)
		mayTakeOver := takeOver && own && e.InUse()
		switch here := lessee.UID == node.UID; {
		case leased && !here && !mayTakeOver:
			if waiting |= at; e.InUse() && !e.Moved {
				b.Hold(e.Addr, singlePodIdentity(e.Namespace, e.PodName(), e.Owner.Interface))
			}
			continue
		case pinned && !here && moved:
			more = true
			continue
		case pinned && !here:
			moved = true
			b.RemoveFromLease(lessee.UID, at)
			more = more || !own
		case pinned && !own:
			advancePinRemoval(b, pin)
			more = true
			continue
		}
		b.AddToLease(node, at)
		mayPin := own || !pinned
		if owned && e.Sticky && mayPin {
			// Pin cannot fail: the address is leased here, and has no other pin.
			_ = b.Pin(node.UID, e.Addr, e.Identity())
			recordBearers(b, []Entry{e})
		}
	}
	return waiting, more
}

// advancePinRemoval performs the next of the two steps that remove an outdated pin: it marks the pin, or
// removes a marked pin.
func advancePinRemoval(b *lease.Block, p lease.Pin) {
	if p.Releasing {
		_ = b.Unpin(p.Addr, p.Identity) // Neither step can fail, because the block has this pin.
		return
	}
	_ = b.MarkReleasing(p.Addr, p.Identity)
}
