package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// The lessee finds the addresses that are kept for a pod, and [selection.Heir] decides which interface gets each.
// This file connects the two.

// judgeKeptAddresses lets the request answer the lessee's questions about kept addresses, and notes the answers for
// the pod's events.
func (x *addition) judgeKeptAddresses() {
	heir := selection.NewHeir(&x.In, &x.Selected)
	decode := func(k lease.Kept, s selection.Standing) selection.KeptAddress {
		if x.IsRequested(k.Addr) {
			s |= selection.Requested
		}
		return selection.DecodeKept(k, s)
	}
	x.Request.Match = func(k lease.Kept) lease.Match {
		v := heir.Judge(decode(k, selection.Kept))
		x.Kept[k.Addr] = cmp.Or(v.Loss, x.Kept[k.Addr])
		switch {
		case !x.IsAhead():
			return v.Match
		case k.Interface == x.CNI.Interface && v.Match != lease.NoMatch:
			return lease.SamePlace
		}
		return lease.NoMatch // An interface's network is certain only at the ADD.
	}
	x.Request.LacksAddress = func(ifname string, addr netip.Addr) bool {
		return x.lacksInterface(ifname) || slices.Contains(x.inNoSandbox, addr)
	}
	x.Request.Fits = func(addr netip.Addr, stored json.RawMessage) bool {
		pool := heir.PoolOf(decode(lease.Kept{Addr: addr, Detail: stored}, selection.Moved))
		refusal := selection.MayHave(&x.In, selection.Moved, pool, addr)
		if refusal != "" {
			x.lostByMove[addr] = "pool " + pool.Name + " " + refusal
		}
		return refusal == ""
	}
	x.Request.MustKeep = func(k lease.Kept) error {
		switch v := heir.Judge(decode(k, selection.Moved)); {
		case v.Blocks != nil:
			return agentapi.InvalidConfigError(v.Blocks)
		case v.Loss != "":
			return x.PoolsErr // Without pools, no other address can take its place.
		}
		return nil
	}
}

func (x *addition) lacksInterface(ifname string) bool {
	return holder.LacksInterface(holder.PodInterfaceNames(x.Pod.Object), ifname)
}

// searchAssumedAddresses looks into the sandboxes for the addresses that this interface may get, and that a rebuilt journal
// has on another interface of the pod. The endpoint of a starting pod lists them where an earlier pod had them.
// The result holds for this ADD only: the sandbox is incomplete, and the other interface may still ask for its address.
func (a *Agent) searchAssumedAddresses(ctx context.Context, x *addition) error {
	if a.findInSandboxes == nil || !x.Request.Sticky || x.IsAhead() {
		return nil
	}
	var assumed []netip.Addr
	owner := x.Request.Owner
	for _, e := range a.lessee.Where(func(e *lessee.Entry) bool {
		return e.SandboxUnknown() && e.Sticky && e.Owner.PodUID == owner.PodUID && e.Owner != owner
	}) {
		k := selection.DecodeKept(lease.Kept{Addr: e.Addr, Interface: e.Owner.Interface, Detail: e.Detail}, selection.Kept)
		mayMatch := !e.PoolKnown() || selection.NewHeir(&x.In, &x.Selected).Judge(k).Match != lease.NoMatch
		if mayMatch && !x.lacksInterface(k.Interface) {
			assumed = append(assumed, e.Addr)
		}
	}
	if len(assumed) == 0 {
		return nil
	}
	found, err := a.findInSandboxes(ctx, assumed)
	if err != nil {
		return fmt.Errorf("the journal was lost, and the pod may have %v on another interface: %w", assumed, err)
	}
	x.inNoSandbox = slices.DeleteFunc(assumed, func(addr netip.Addr) bool { return slices.Contains(found, addr) })
	return nil
}

// matchIfNetworkUnchanged returns the [lessee.Request.Match] for a new sandbox of the same pod, before any pool is
// selected. An address matches unless it was stored with a different network, or the plugin would reject it.
func matchIfNetworkUnchanged(q *cni.AddRequest) func(lease.Kept) lease.Match {
	return func(kept lease.Kept) lease.Match {
		k := selection.DecodeKept(kept, selection.Kept)
		_, err := q.Ranges.Check(netip.PrefixFrom(k.Addr, k.Subnet.Bits()), k.Gateway, k.Pool)
		if err != nil || selection.KnownAndDifferent(k.Network.Name, q.Network) || selection.KnownAndDifferent(k.Network.Link, q.Link) {
			return lease.NoMatch
		}
		return lease.SamePlace
	}
}
