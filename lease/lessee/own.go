package lessee

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// KeepOut keeps pods from getting the addresses of this node's own interfaces: it leases the addresses and
// pins them ([lease.HolderNode]). own maps each such address that is in a pool to its interface. Addresses that no
// interface has any more become free. If a pod already has one of the addresses, the pod keeps it, and
// KeepOut returns a [*TakenError]. The node goes before an export or a backup that only requests the address.
func (l *Lessee) KeepOut(ctx context.Context, own map[netip.Addr]string) error {
	if err := l.Ready(); err != nil {
		return err
	}
	l.mu.Lock()
	pins := l.cache.pinsOfKind(lease.HolderNode)
	l.mu.Unlock()
	kept := map[netip.Addr]bool{}
	var outdated []lease.Pin
	for _, p := range pins {
		if kept[p.Addr] = p.Identity == l.nodeIdentity(own[p.Addr]); !kept[p.Addr] {
			outdated = append(outdated, p)
		}
	}
	errs := []error{l.removePins(ctx, outdated)}
	for _, addr := range slices.SortedFunc(maps.Keys(own), netip.Addr.Compare) {
		if !kept[addr] {
			errs = append(errs, l.pinNodeAddress(ctx, addr, own[addr]))
		}
	}
	return errors.Join(errs...)
}

func (l *Lessee) nodeIdentity(ifname string) lease.Identity {
	return lease.Holder{Kind: lease.HolderNode, Name: l.node.Name, Interface: ifname}.Identity()
}

// pinNodeAddress leases an address that one of this node's own interfaces has, and pins it to the node. The
// lease is obtained as for a pod's static address.
func (l *Lessee) pinNodeAddress(ctx context.Context, addr netip.Addr, ifname string) error {
	id := l.nodeIdentity(ifname)
	r := Round{Namespace: id.Namespace, Pod: id.Pod, Owner: Owner{Interface: ifname}, isForNode: true}
	if !l.stock.reserveIfFree(addr) {
		err := l.claimStaticAddr(ctx, &r, addr)
		if taken, ok := errors.AsType[*TakenError](err); ok {
			err = l.overruleRequest(ctx, taken)
		}
		if err != nil {
			return fmt.Errorf("keep the address of %s from pods: %w", ifname, err)
		}
	}
	defer l.stock.unreserve(addr)
	err := l.removeWaitingPodPin(ctx, &r, addr)
	if err == nil {
		err = l.blocks.update(ctx, lease.BlockOf(addr), func(b *lease.Block) error { return b.Pin(l.node.UID, addr, l.nodeIdentity(ifname)) })
	}
	if err != nil {
		return fmt.Errorf("keep the address of %s from pods: %w", ifname, err)
	}
	return nil
}

// overruleRequest leases and reserves an address that is pinned only because an endpoint requests it for its first
// pod, and withdraws that pin. It returns taken for any other address. That pod's node would take the lease over
// before it answers, so one of the two guarded updates fails.
func (l *Lessee) overruleRequest(ctx context.Context, taken *TakenError) (err error) {
	addr, id := taken.Addr, taken.Holder
	if !id.Holder().OutlivesPod() {
		return taken
	}
	if _, unused := l.stock.reserveIfUnused(addr); !unused {
		return taken
	}
	defer func() {
		if err != nil {
			l.stock.unreserve(addr)
		}
	}()
	b, err := l.blocks.read(ctx, lease.BlockOf(addr))
	if err != nil {
		return err
	}
	if lessee, leased := b.LesseeOf(addr); leased && lessee.UID != l.node.UID {
		return taken
	}
	if ep, err := l.cluster.Endpoint(ctx, id.Namespace, id.Pod); err != nil || ep.PodUID != "" || ep.Node != "" {
		return errors.Join(taken, err)
	}
	next := b.Clone()
	if err := next.TakeOver(l.node, addr, id); err != nil {
		return err
	}
	if err := l.blocks.put(ctx, &b, next); err != nil {
		return err
	}
	return l.removePins(ctx, []lease.Pin{{Addr: addr, Identity: id}})
}

// removePins removes the given pins, whose addresses this node leases. Each pin is for an individual pod, an
// external host, this node, or an identity that has had no pod.
func (l *Lessee) removePins(ctx context.Context, pins []lease.Pin) error {
	var errs []error
	for _, p := range pins {
		errs = append(errs, l.withdrawPin(ctx, p.Addr, p.Identity))
	}
	if len(pins) > 0 {
		l.waiters.wake()
	}
	return errors.Join(errs...)
}
