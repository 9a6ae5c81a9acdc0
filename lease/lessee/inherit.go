package lessee

import (
	"context"
	"fmt"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Inherit leases one address of the pool that is pinned to a StatefulSet's pod and leased to no node, and
// reports whether it found one. This node can then free the address ([Lessee.Evict]). Use Inherit for a pool
// that only this node can use, and that an earlier node has used.
//
// The function unused reports, by quorum reads, whether no pod uses the address of a pin. If a pod gets the
// address after that check, its node takes the lease over too, and one of the two updates fails.
func (l *Lessee) Inherit(ctx context.Context, p Pool, unused func(context.Context, lease.Pin) (bool, error)) (inherited bool, err error) {
	if err := l.Ready(); err != nil {
		return false, err
	}
	for at, prefix := range newPoolBlockIterator(p.Ranges, p.Name).blocksFrom(0) {
		if at == maxBlocksPerSearch {
			break
		}
		b, err := l.blocks.current(ctx, prefix)
		if err != nil {
			return false, err
		}
		for _, pin := range b.Pins {
			if _, leased := b.LesseeOf(pin.Addr); leased || pin.Holder().Kind != lease.HolderPodName || !p.Ranges.Contains(pin.Addr) {
				continue
			}
			free, err := unused(ctx, pin)
			if err != nil {
				return false, err
			}
			if free {
				return true, l.leaseOrphanedPinnedAddr(ctx, b, pin, p)
			}
		}
	}
	return false, nil
}

// leaseOrphanedPinnedAddr takes over the lease of a pin's address. The update fails if the block has changed
// since b was read.
func (l *Lessee) leaseOrphanedPinnedAddr(ctx context.Context, b lease.Block, pin lease.Pin, p Pool) error {
	id := pin.Identity
	done, err := l.identities.lock(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	next := b.Clone()
	if err := next.TakeOver(l.node, pin.Addr, id); err != nil {
		return err
	}
	absent := Request{Namespace: id.Namespace, Pod: id.Pod, Owner: Owner{Interface: id.Interface}}
	if err := l.journalAddrBeforeTakeOver(&absent, &lease.EndpointAddress{Addr: pin.Addr, Detail: p.Detail(pin.Addr)}); err != nil {
		return err
	}
	if err := l.blocks.put(ctx, &b, next); err != nil {
		return fmt.Errorf("take %s over from a node that is gone: %w", pin.Addr, err)
	}
	return nil
}
