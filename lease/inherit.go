package lease

import (
	"context"
	"fmt"
)

// Inherit leases an address of a pool that is pinned to a StatefulSet's pod and has no lessee, so that this node
// retains it and can evict it ([Lessee.Evict]). It is for a pool that only this node can use, and that an earlier
// node has used. unused reports, by quorum reads, whether no pod uses the address of a pin. A pod that gets the
// address afterwards takes it over, and one of the two updates fails.
func (l *Lessee) Inherit(ctx context.Context, p Pool, unused func(context.Context, Pin) (bool, error)) (some bool, err error) {
	if err := l.Ready(); err != nil {
		return false, err
	}
	for at, prefix := range newWalk(p.Ranges, p.Name).from(0) {
		if at == maxProbes {
			break
		}
		b, err := l.current(ctx, prefix)
		if err != nil {
			return false, err
		}
		for _, pin := range b.Pins {
			if _, leased := b.LesseeOf(pin.Addr); leased || pin.Identity.Kind != "" || !p.Ranges.Contains(pin.Addr) {
				continue
			}
			free, err := unused(ctx, pin)
			if err != nil {
				return false, err
			}
			if free {
				return true, l.inherit(ctx, b, pin, p)
			}
		}
	}
	return false, nil
}

// inherit takes the address of a pin over, by an update of the version b.
func (l *Lessee) inherit(ctx context.Context, b Block, pin Pin, p Pool) error {
	id := pin.Identity
	done, err := l.lockIdentity(ctx, id)
	if err != nil {
		return err
	}
	defer done()
	next := b.Clone()
	if err := next.TakeOver(l.node, pin.Addr, id); err != nil {
		return err
	}
	absent := Request{Namespace: id.Namespace, Pod: id.Pod, Owner: Owner{Interface: id.Interface}}
	if err := l.retainAhead(&absent, &EndpointAddress{Addr: pin.Addr, Detail: p.Detail(pin.Addr)}); err != nil {
		return err
	}
	if err := l.putBlock(ctx, &b, next); err != nil {
		return fmt.Errorf("take %s over from a node that is gone: %w", pin.Addr, err)
	}
	return nil
}
