package lease

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
)

// KindNode is the Kind of a pin for an address that an interface of its lessee has, so that no pod
// can get it. The pin lasts as long as the interface has the address ([Lessee.KeepOut]).
const KindNode = "Node"

// nodeNamespace stands for the namespace in the identity of a node's interface.
const nodeNamespace = "node"

// KeepOut keeps the addresses of this node's own interfaces from pods: it leases them and pins
// them ([KindNode]). own has the interface of each address that is in a pool. Addresses that no
// interface has any more become free. An address that a pod has already is left to it, and fails
// with a [*TakenError].
func (l *Lessee) KeepOut(ctx context.Context, own map[netip.Addr]string) error {
	if err := l.Ready(); err != nil {
		return err
	}
	kept, outdated := l.ownPins(own)
	errs := []error{l.removePins(ctx, outdated)}
	for _, addr := range slices.SortedFunc(maps.Keys(own), netip.Addr.Compare) {
		if !kept[addr] {
			errs = append(errs, l.keepOut(ctx, addr, own[addr]))
		}
	}
	return errors.Join(errs...)
}

// ownPins returns the addresses that are pinned to the interfaces that have them, and the pins of
// addresses that these interfaces do not have any more.
func (l *Lessee) ownPins(own map[netip.Addr]string) (kept map[netip.Addr]bool, outdated []Pin) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept = map[netip.Addr]bool{}
	for _, p := range l.pinsOf(KindNode) {
		if p.Identity == l.ownIdentity(own[p.Addr]) {
			kept[p.Addr] = true
		} else {
			outdated = append(outdated, p)
		}
	}
	return kept, outdated
}

// pinsOf returns the pins of a kind on addresses that this node leases, in the order of the addresses.
// The caller holds l.mu.
func (l *Lessee) pinsOf(kind string) (pins []Pin) {
	for _, v := range l.blocks {
		for _, p := range v.block.Pins {
			if p.Identity.Kind == kind && l.leased(p.Addr) {
				pins = append(pins, p)
			}
		}
	}
	slices.SortFunc(pins, func(x, y Pin) int { return x.Addr.Compare(y.Addr) })
	return pins
}

func (l *Lessee) ownIdentity(ifname string) Identity {
	return Identity{Namespace: nodeNamespace, Pod: l.node.Name, Interface: ifname, Kind: KindNode}
}

// keepOut leases an address as for a pod that asks for this very one, and pins it.
func (l *Lessee) keepOut(ctx context.Context, addr netip.Addr, ifname string) error {
	r := Request{Namespace: nodeNamespace, Pod: l.node.Name, Owner: Owner{Interface: ifname}}
	if !l.reserveFree(addr) {
		if err := l.claimChosen(ctx, &r, addr); err != nil {
			return fmt.Errorf("keep the address of %s from pods: %w", ifname, err)
		}
	}
	defer l.unreserve([]Entry{{Addr: addr}})
	err := l.unhold(ctx, &r, addr)
	if err == nil {
		err = l.updateBlock(ctx, BlockOf(addr), func(b *Block) error { return b.Pin(l.node.UID, addr, l.ownIdentity(ifname)) })
	}
	if err != nil {
		return fmt.Errorf("keep the address of %s from pods: %w", ifname, err)
	}
	return nil
}

// removePins withdraws pins of this node's leases that do not last.
func (l *Lessee) removePins(ctx context.Context, pins []Pin) error {
	var errs []error
	for _, p := range pins {
		errs = append(errs, l.withdraw(ctx, &Entry{
			Addr: p.Addr, Namespace: p.Identity.Namespace, Pod: p.Identity.Pod, Kind: p.Identity.Kind,
			Owner: Owner{Interface: p.Identity.Interface},
		}))
	}
	if len(pins) > 0 {
		l.mu.Lock()
		l.notifyFreed()
		l.mu.Unlock()
	}
	return errors.Join(errs...)
}
