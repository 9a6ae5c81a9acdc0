package node

import (
	"cmp"
	"encoding/json"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The lessee finds the addresses that are kept for a pod, and [selection.Heir] decides which interface gets each.
// This file connects the two.

// judgeKeptAddresses lets the request answer the lessee's questions about kept addresses, and notes the answers for
// the pod's events.
func (x *addition) judgeKeptAddresses() {
	heir := selection.NewHeir(&x.in, &x.selected)
	decode := func(k lease.Kept, s selection.Standing) selection.KeptAddress {
		if x.isRequested(k.Addr) {
			s |= selection.Requested
		}
		return selection.DecodeKept(k, s)
	}
	x.request.Match = func(k lease.Kept) lease.Match {
		v := heir.Judge(decode(k, selection.Kept))
		x.kept[k.Addr] = cmp.Or(v.Loss, x.kept[k.Addr])
		switch {
		case !x.isAhead():
			return v.Match
		case k.Interface == x.q.Interface && v.Match != lease.NoMatch:
			return lease.SamePlace
		}
		return lease.NoMatch // An interface's network is certain only at the ADD.
	}
	x.request.LacksInterface = func(name string) bool { return holder.LacksInterface(holder.PodInterfaceNames(x.pod.Object), name) }
	x.request.Fits = func(addr netip.Addr, stored json.RawMessage) bool {
		pool := heir.PoolOf(decode(lease.Kept{Addr: addr, Detail: stored}, selection.Moved))
		refusal := selection.MayHave(&x.in, selection.Moved, pool, addr)
		if refusal != "" {
			x.lostByMove[addr] = "pool " + pool.Name + " " + refusal
		}
		return refusal == ""
	}
	x.request.MustKeep = func(k lease.Kept) error {
		if err := heir.Judge(decode(k, selection.Moved)).Blocks; err != nil {
			return invalidConfigError(err)
		}
		return nil
	}
}

// matchIfNetworkUnchanged returns the [lease.Request.Match] for a new sandbox of the same pod, before any pool is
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

// poolStoredWith returns the name of the pool that an address came from, or an empty string.
func poolStoredWith(e *lease.Entry) string {
	stored, _ := cluster.DecodeAddressConfig(e.Detail) // Stored settings that cannot be decoded count as empty.
	return stored.Pool
}

// networkToStore returns the network that is stored with each address of the interface. Any pod's addresses may be kept
// later, if a StatefulSet adopts the pod.
func (x *addition) networkToStore() selection.NetworkConfig {
	n := selection.NetworkConfig{Name: x.in.Config.Name, Link: x.in.Config.Link}
	if x.isAhead() {
		n.Name = cmp.Or(n.Name, selection.UnnamedNetwork)
	}
	return n
}
