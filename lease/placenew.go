package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// placeNew assigns an identity its first addresses: it writes the journal, the pins and
// the endpoint. If another client has written the endpoint, it returns the conflict. No
// endpoint names the new pins then, and they are removed later.
func (l *Lessee) placeNew(ctx context.Context, r *Request, families [][]Pool) ([]Entry, error) {
	picked, err := l.pickPlacing(ctx, r, families)
	if err != nil {
		return nil, err
	}
	for _, e := range picked {
		if e.State != Placing {
			continue
		}
		// The pin of an earlier attempt may have been removed before this pod existed,
		// and the cached block may be older than that.
		if _, err := l.read(ctx, BlockOf(e.Addr)); err != nil {
			return picked, err
		}
	}
	if err := l.journalPlacing(r, picked); err != nil {
		return picked, err
	}
	for _, e := range picked {
		if err := l.pinNew(ctx, r, e.Addr); err != nil {
			return picked, fmt.Errorf("pin %s for %s: %w", e.Addr, r.identity(), err)
		}
	}
	replaced, err := l.writeEndpoint(ctx, r, picked)
	if err != nil || !replaced {
		return picked, err
	}
	// While the endpoint showed other addresses on the interface, the collector may have taken the new pins for old ones.
	for _, e := range picked {
		if ok, err := l.confirm(ctx, r, e.Addr); !ok {
			return picked, cmp.Or(err, fmt.Errorf("the new pin of %s is gone: %w", e.Addr, ErrConflict))
		}
	}
	return picked, nil
}

// pinNew pins an address that is being placed. Its entry keeps it from other pods while the pin by which the pod has
// waited for it is replaced.
func (l *Lessee) pinNew(ctx context.Context, r *Request, addr netip.Addr) error {
	if err := l.unhold(ctx, r, addr); err != nil {
		return err
	}
	err := l.updateBlock(ctx, BlockOf(addr), func(b *Block) error {
		err := b.Pin(l.node.UID, addr, r.identity())
		if err == nil && r.Bearer != "" {
			b.SetBearers(addr, BearersOf(r.bearer()))
		}
		return err
	})
	if errors.Is(err, ErrNotPinned) {
		// A pod of another node waits for this very address, and has pinned it first.
		l.leave(addr)
		return fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return err
}

// pickPlacing picks an address for each family: the one that an earlier, failed attempt
// has journaled, one that the endpoint names although it is not pinned, or a free one.
func (l *Lessee) pickPlacing(ctx context.Context, r *Request, families [][]Pool) (picked []Entry, err error) {
	var fresh [][]Pool
	l.mu.Lock()
	for _, pools := range families {
		if e, ok := l.placing(r, pools); ok {
			l.busy[e.Addr] = true
			picked = append(picked, e)
		} else {
			fresh = append(fresh, pools)
		}
	}
	l.mu.Unlock()
	var left [][]Pool
	for _, pools := range fresh {
		e, ok, err := l.pickNamed(ctx, r, pools)
		if err != nil {
			l.unreserve(picked)
			return nil, err
		}
		if ok {
			picked = append(picked, e)
		} else {
			left = append(left, pools)
		}
	}
	more, err := l.pick(ctx, r, left)
	if err != nil {
		l.unreserve(picked)
		return nil, err
	}
	return append(picked, more...), nil
}

// pickNamed picks an address that the identity's endpoint names, if it is free and in one
// of the pools. The endpoint is then from a backup, or its pin was removed since. It is no
// evidence that the identity owns the address.
func (l *Lessee) pickNamed(ctx context.Context, r *Request, pools []Pool) (Entry, bool, error) {
	ep, err := l.endpoint(ctx, r)
	if err != nil {
		return Entry{}, false, err
	}
	for _, a := range ep.Of(r.Owner.Interface) {
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(a.Addr) })
		if i < 0 || !familyIs(pools, a.Addr) || !r.leavesRoomFor(a.Addr) || pools[i].Unsurveyed {
			continue
		}
		if !l.reserveFree(a.Addr) {
			err := l.updateBlock(ctx, BlockOf(a.Addr), func(b *Block) error {
				b.Claim(l.node, only(Offset(a.Addr)))
				return nil
			})
			if err != nil {
				return Entry{}, false, fmt.Errorf("claim %s, which the endpoint names: %w", a.Addr, err)
			}
			if !l.reserveFree(a.Addr) {
				continue // another node or another identity has it
			}
		}
		return r.entry(a.Addr, "", time.Time{}, pools[i].Detail(a.Addr)), true, nil
	}
	return Entry{}, false, nil
}

// reserveFree marks an address busy if it is free on this node.
func (l *Lessee) reserveFree(addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for free := range l.freeAddrs() {
		if free == addr {
			l.busy[addr] = true
			return true
		}
	}
	return false
}

// placing returns the entry of the identity's unfinished placement, for this pod or an
// earlier one. No pod was ever answered with it. The caller holds l.mu.
func (l *Lessee) placing(r *Request, pools []Pool) (Entry, bool) {
	for _, e := range l.entries {
		if e.State == Placing && e.Identity() == r.identity() && familyIs(pools, e.Addr) && r.leavesRoomFor(e.Addr) &&
			l.leased(e.Addr) && !l.busy[e.Addr] && (inSome(pools, e.Addr) || r.match(e.kept()) == SamePlace) {
			return e, true
		}
	}
	return Entry{}, false
}

// journalPlacing stores that the addresses are being placed, durably.
func (l *Lessee) journalPlacing(r *Request, picked []Entry) error {
	l.mu.Lock()
	for i, e := range picked {
		picked[i] = r.entry(e.Addr, Placing, l.now(), e.Detail)
		l.set(picked[i])
	}
	l.mu.Unlock()
	return l.flush()
}

// writeEndpoint makes the endpoint name the new addresses of the interface, and reports whether they
// replace others. If the endpoint was written for another pod, it first looks this one up: the pod may be gone,
// and a later pod of the name may have an address by now.
func (l *Lessee) writeEndpoint(ctx context.Context, r *Request, picked []Entry) (replaced bool, err error) {
	ep, err := l.endpoint(ctx, r)
	if err != nil {
		return false, err
	}
	if ep.Version != "" && ep.PodUID != r.Owner.PodUID {
		if err := l.livesHere(ctx, r); err != nil {
			return false, fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
		}
	}
	next := ep
	next.Addresses, replaced = l.replace(r, ep.Addresses, picked)
	next.PodUID, next.Node, next.Sticky = r.Owner.PodUID, l.node.Name, true
	next.OwnerKind, next.OwnerName, next.EndsWith = r.OwnerKind, r.OwnerName, r.EndsWith
	// The next attempt settles a lost answer: its read shows the new endpoint, or its
	// guarded write makes the lost one fail.
	stored, err := l.cluster.PutEndpoint(ctx, next)
	if err != nil {
		return false, fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
	}
	l.mu.Lock()
	l.placements.endpoints[r.Owner.PodUID] = stored
	l.mu.Unlock()
	return replaced, nil
}

// replace returns the addresses of an endpoint with new ones on the request's interface, and whether the interface had
// others of these families. An endpoint records one network for each interface, so replace parks those that another
// interface of the pod has got or may get.
func (l *Lessee) replace(r *Request, old []EndpointAddress, picked []Entry) (next []EndpointAddress, replaced bool) {
	var fresh, displaced []EndpointAddress
	for _, e := range picked {
		fresh = append(fresh, EndpointAddress{Interface: r.Owner.Interface, Addr: e.Addr, Detail: e.Detail})
	}
	for _, a := range old {
		switch {
		case slices.ContainsFunc(fresh, func(f EndpointAddress) bool { return f.Addr == a.Addr }):
		case a.Interface != r.Owner.Interface:
			next = append(next, a)
		case slices.ContainsFunc(fresh, a.SamePlace) || r.match(a.kept()) == NoMatch:
			displaced = append(displaced, a)
		default:
			if r.Renew != nil {
				a.Detail = r.Renew(a.Addr, a.Detail)
			}
			next = append(next, a)
		}
	}
	next = append(next, fresh...)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range displaced {
		if r.match(a.kept()) == NoMatch || l.usedElsewhere(r, a.Addr) {
			next = Park(next, a)
		}
	}
	return next, len(displaced) > 0
}
