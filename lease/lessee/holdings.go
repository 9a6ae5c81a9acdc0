package lessee

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// gatherHoldings finds out what is kept for the pod of a round. It looks only at the entries of the pod's own interface
// if the pod is stateless, if the node is not ready, or if these entries may suffice.
func (l *Lessee) gatherHoldings(ctx context.Context, r *Round) (err error) {
	h := &r.Holdings
	own := l.Where(func(e *Entry) bool { return e.Owner == r.Owner })
	r.hasOwn = slices.ContainsFunc(own, func(e Entry) bool { return e.State == Retained || e.State == Assigned })
	if r.isWhole = r.Sticky && l.Ready() == nil && (!r.hasOwn || r.AfterConflict); !r.isWhole {
		h.Endpoint, _ = l.endpoints.cached(r.Owner.PodUID)
		for _, e := range own {
			h.Kept = append(h.Kept, e.asRecord())
		}
		return nil
	}
	if h.Endpoint, err = l.endpoints.fetch(ctx, &r.Request); err != nil {
		return err
	}
	h.EndpointIsNewer = h.Endpoint.Node != "" && h.Endpoint.Node != l.node.Name
	lessees, err := l.readDoubtfulLeases(ctx, r)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h.Kept = l.recordsInJournal(r)
	for _, a := range slices.Concat(h.Endpoint.Addresses, l.movedAddrsOf(r.Owner, &h.Endpoint)) {
		h.Kept = append(h.Kept, l.recordInEndpoint(r, a, lessees[a.Addr]))
	}
	return nil
}

// asRecord returns what an entry says about the last use of its address.
func (e *Entry) asRecord() lease.Kept {
	return lease.Kept{
		Addr: e.Addr, Source: lease.Unsettled, Interface: e.Owner.Interface, Network: e.Network, Detail: e.Detail,
		PodUID: e.Owner.PodUID, Since: e.Since,
	}
}

// isKeptFor reports whether a pod of the identity has or had the entry's address as a pinned one.
func (e *Entry) isKeptFor(id lease.Identity) bool {
	return e.Sticky && e.Identity().Same(id) && (e.State == Retained || e.State == Assigned)
}

// readDoubtfulLeases reads the block of each address about which the endpoint and this node's leases disagree, and
// returns the lessees. The cache may not show a take-over yet. And the endpoint's node does not prove a use here: after
// the ADD for a pod's first interface it names this node, but still lists the old addresses of the other interfaces.
func (l *Lessee) readDoubtfulLeases(ctx context.Context, r *Round) (map[netip.Addr]lease.Node, error) {
	ep, lessees := &r.Holdings.Endpoint, map[netip.Addr]lease.Node{}
	l.mu.Lock()
	doubtful := slices.DeleteFunc(slices.Clone(ep.Addresses), func(a lease.EndpointAddress) bool {
		if ep.Node == l.node.Name {
			return l.cache.isLeased(a.Addr) || ep.PodUID == r.Owner.PodUID
		}
		return !l.cache.isLeased(a.Addr) || l.journal.entries[a.Addr].State != Retained
	})
	l.mu.Unlock()
	for _, a := range doubtful {
		b, err := l.blocks.read(ctx, lease.BlockOf(a.Addr))
		if err != nil {
			return nil, err
		}
		lessees[a.Addr], _ = b.LesseeOf(a.Addr)
	}
	return lessees, nil
}

// recordsInJournal returns the records of the identity's entries, the latest first. An entry that lacks its pool is left
// to the endpoint, which may have the pool. The caller holds l.mu.
func (l *Lessee) recordsInJournal(r *Round) (records []lease.Kept) {
	id := r.Identity()
	for _, e := range l.journal.entries {
		switch {
		case e.isKeptFor(id) && e.PoolKnown() && l.cache.isLeased(e.Addr):
			k := l.withUseOnOtherInterface(r, e.asRecord())
			k.Source = lease.FromJournal
			records = append(records, k)
		case e.Owner == r.Owner, e.State == Placing && e.Identity() == id:
			records = append(records, e.asRecord())
		}
	}
	slices.SortFunc(records, lease.LatestFirst)
	return records
}

// recordInEndpoint returns the record of an address in the endpoint. If this node retains the address, the journal knows
// its last use better. lessee is the address's lessee, if its block was read. The caller holds l.mu.
func (l *Lessee) recordInEndpoint(r *Round, a lease.EndpointAddress, lessee lease.Node) lease.Kept {
	k := lease.Kept{Addr: a.Addr, Source: lease.FromEndpoint, Interface: a.Interface, Detail: a.Detail}
	e, ep, isLeased := l.journal.entries[a.Addr], &r.Holdings.Endpoint, l.cache.isLeased(a.Addr)
	if isOfIdentity := e.Identity().Same(r.Identity()); isOfIdentity && e.Sticky && !e.Prepared() {
		k.PodUID, k.Since = e.Owner.PodUID, e.Since
		if e.State == Retained && e.PoolKnown() && isLeased {
			k.Interface, k.Network, k.Detail = e.Owner.Interface, e.Network, e.Detail
		}
	}
	switch {
	case ep.Node == l.node.Name && isLeased:
	case ep.Node != l.node.Name, ep.PodUID == r.Owner.PodUID, lessee.Name != "" && lessee.Name != l.node.Name:
		k.Whence = lease.Elsewhere
	default:
		k.Whence = lease.ProbablyHere
	}
	return l.withUseOnOtherInterface(r, k)
}

// withUseOnOtherInterface notes in a record if the pod has its address on another interface. The caller holds l.mu.
func (l *Lessee) withUseOnOtherInterface(r *Round, k lease.Kept) lease.Kept {
	if e := l.journal.entries[k.Addr]; e.isOnOtherInterfaceOf(r.Owner) {
		k.InUseOn, k.IsAssumed = e.Owner.Interface, e.SandboxUnknown()
	}
	return k
}

// isOnOtherInterfaceOf reports whether the owner's pod has the entry's address on another interface.
func (e *Entry) isOnOtherInterfaceOf(o Owner) bool {
	return e.InUse() && e.Owner.PodUID == o.PodUID && e.Owner != o
}

// movedAddrsOf returns the pinned addresses that a sandbox of the owner has, that another node leases, and that the
// endpoint lacks. The caller holds l.mu.
func (l *Lessee) movedAddrsOf(owner Owner, ep *lease.Endpoint) (moved []lease.EndpointAddress) {
	for _, e := range l.journal.entries {
		isInUse := e.Owner == owner && e.InUse()
		if isInUse && e.Sticky && e.PoolKnown() && l.hasLeaseMoved(&e) && !ep.Has(e.Addr) {
			moved = append(moved, lease.EndpointAddress{Interface: owner.Interface, Addr: e.Addr, Detail: e.Detail})
		}
	}
	slices.SortFunc(moved, func(x, y lease.EndpointAddress) int { return x.Addr.Compare(y.Addr) })
	return moved
}
