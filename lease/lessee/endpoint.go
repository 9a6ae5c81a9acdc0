package lessee

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// writeEndpoint writes the interface's new addresses to the endpoint, and reports whether they replace other
// addresses. It adds the kept ones that the endpoint lacks, which it would otherwise give up. If the endpoint was
// written for another pod, writeEndpoint first checks that the request's pod still exists: it may be gone, and a
// later pod of the same name may have an address by now.
func (l *Lessee) writeEndpoint(ctx context.Context, r *Round, picked, kept []Entry) (replaced bool, err error) {
	ep := r.Holdings.Endpoint
	if ep.Version != "" && ep.PodUID != r.Owner.PodUID {
		if err := l.checkPodIsOnThisNode(ctx, &r.Request); err != nil {
			return false, fmt.Errorf("write the endpoint of %s/%s: %w", r.Namespace, r.Pod, err)
		}
	}
	next := ep
	unlisted := slices.DeleteFunc(slices.Clone(kept), func(e Entry) bool { return ep.Has(e.Addr) || !e.PoolKnown() })
	next.Addresses, replaced = l.replaceEndpointAddresses(r, &ep, slices.Concat(unlisted, picked))
	next.PodUID, next.Node, next.Sticky = r.Owner.PodUID, l.node.Name, true
	next.OwnerKind, next.OwnerName, next.EndsWith = r.OwnerKind, r.OwnerName, r.EndsWith
	return replaced, l.endpoints.write(ctx, &r.Request, next)
}

// replaceEndpointAddresses returns a SpiderEndpoint's address list with the picked addresses on the request's
// interface. It also reports whether they displace other addresses. A SpiderEndpoint records only one network
// per interface. So a displaced address that another interface of the pod has or may get stays under a
// placeholder interface name ([lease.Park]).
func (l *Lessee) replaceEndpointAddresses(r *Round, old *lease.Endpoint, picked []Entry) (next []lease.EndpointAddress, replaced bool) {
	var fresh, displaced []lease.EndpointAddress
	for _, e := range picked {
		fresh = append(fresh, lease.EndpointAddress{Interface: r.Owner.Interface, Addr: e.Addr, Detail: e.Detail})
	}
	for _, a := range old.Addresses {
		switch {
		case slices.ContainsFunc(fresh, func(f lease.EndpointAddress) bool { return f.Addr == a.Addr }):
		case a.Interface != r.Owner.Interface:
			next = append(next, a)
		case slices.ContainsFunc(fresh, a.SamePlace) || r.listed(a.Addr).Match == lease.NoMatch:
			displaced = append(displaced, a)
		default:
			a.Detail = r.renewed(a.Addr, r.listed(a.Addr).Detail)
			next = append(next, a)
		}
	}
	place := slices.IndexFunc(old.Addresses, func(a lease.EndpointAddress) bool { return a.Interface == r.Owner.Interface })
	if place < 0 || place > len(next) {
		place = len(next)
	}
	next = slices.Insert(next, place, fresh...) // The interface stays in its column of kubectl get.
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range displaced {
		if e := l.journal.entries[a.Addr]; r.listed(a.Addr).Match == lease.NoMatch || e.isOnOtherInterfaceOf(r.Owner) {
			next = lease.Park(next, a)
		}
	}
	return l.withAddrsOfOtherInterfaces(r, next, old.Version == ""), len(displaced) > 0
}

// withAddrsOfOtherInterfaces puts the pinned addresses that the pod has got for other interfaces into a list, as the
// journal has them. An endpoint that names the pod would give them up if it lacked them, and would mislead the next pod
// with an earlier interface or network. If the endpoint was missing, it also gets the addresses that this node retains
// for these interfaces. The caller holds l.mu.
func (l *Lessee) withAddrsOfOtherInterfaces(r *Round, list []lease.EndpointAddress, wasMissing bool) []lease.EndpointAddress {
	for _, e := range l.entriesOfOtherInterfaces(r, wasMissing) {
		a := lease.EndpointAddress{Interface: e.Owner.Interface, Addr: e.Addr, Detail: e.Detail}
		// An interface has one network, and only the addresses of one ADD are known to share it.
		isPlaceTaken := slices.ContainsFunc(list, func(b lease.EndpointAddress) bool {
			return b.Addr != a.Addr && (a.SamePlace(b) || a.Interface == b.Interface && l.journal.entries[b.Addr].Owner != e.Owner)
		})
		switch at := slices.IndexFunc(list, func(b lease.EndpointAddress) bool { return b.Addr == a.Addr }); {
		case at < 0 && isPlaceTaken:
			list = lease.Park(list, a)
		case at < 0:
			list = append(list, a)
		case e.Answered() && !isPlaceTaken: // Only an answer is newer than the endpoint's record.
			list[at] = a
		}
	}
	return list
}

// entriesOfOtherInterfaces returns the identity's entries that its pod has on other interfaces than the request's, sorted
// by address. withRetained adds those that this node retains for these interfaces. The caller holds l.mu.
func (l *Lessee) entriesOfOtherInterfaces(r *Round, withRetained bool) []Entry {
	var others []Entry
	for addr, e := range l.journal.entries {
		if !e.Sticky || !e.PoolKnown() || !e.Identity().Same(r.Identity()) {
			continue
		}
		pin, _ := l.cache.pinAt(addr)
		awaitsAdd := e.State == Retained || e.Prepared()
		isRetained := awaitsAdd && e.Owner.Interface != r.Owner.Interface && pin.Identity.Same(r.Identity()) && l.cache.isLeased(addr)
		if e.isOnOtherInterfaceOf(r.Owner) || withRetained && isRetained {
			others = append(others, e)
		}
	}
	slices.SortFunc(others, compareByAddr)
	return others
}
