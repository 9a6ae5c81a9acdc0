package survey

import (
	"context"
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AwaitedPins returns the pins that an endpoint requests while it awaits its first pod.
func AwaitedPins(e *lease.Endpoint) (pins []lease.Pin) {
	if !cluster.AwaitsFirstPod(e) {
		return nil
	}
	for _, a := range e.Addresses {
		if id := identity.OfEndpoint(e, a.Interface); !a.Parked() && id.Validate() == nil {
			pins = append(pins, lease.Pin{Addr: a.Addr, Identity: id})
		}
	}
	return pins
}

// WaitingIdentity returns the owner to which an address is pinned while id waits for the address's lease to end.
func WaitingIdentity(id lease.Identity) lease.Identity {
	id.Kind = lease.KindPod
	return id
}

// PinAwaited pins an address for an endpoint that awaits its first pod, and reports whether it changed the block.
// The address's pool must be surveyed, or the caller must be the survey.
//
// Only a node's journal knows whether a leased address is in use, and the pin of an identity would let the identity's
// pod take the lease over. So a leased address gets the pin of a single pod. The node then yields the address once
// it is free, and a later call replaces the pin.
func PinAwaited(b *lease.Block, want lease.Pin) (changed bool) {
	waiting := WaitingIdentity(want.Identity)
	if _, leased := b.LesseeOf(want.Addr); leased {
		return b.Hold(want.Addr, waiting)
	}
	if pin, pinned := b.PinAt(want.Addr); pinned && pin.Identity == waiting {
		changed = b.Drop(want.Addr, waiting) == nil
	}
	return b.Hold(want.Addr, want.Identity) || changed
}

// addAwaitedAddresses adds to found the pool's addresses that endpoints request for their first pods. A request
// counts only in a pool that is open to its namespace. It outranks no evidence but a tenant-written annotation
// of its own pod, or of a pod that does not run. Any other annotation may be the only sign of an address in use.
func (s *AddressUsageSnapshot) addAwaitedAddresses(ctx context.Context, found map[netip.Addr]holder.Evidence, pool *netipx.IPSet,
	isOpen namespaceMayUseFunc) error {
	for _, want := range s.awaited {
		other, taken := found[want.Addr]
		isOfOtherRunningPod := other.InStatus && other.Holder.Key() != want.Holder().Key()
		isVerified := taken && !other.Unverified
		outranked := isVerified || isOfOtherRunningPod
		if outranked || !pool.Contains(want.Addr) {
			continue
		}
		open, err := isOpen(ctx, want.Identity.Namespace, want.Addr)
		if err != nil {
			return err
		}
		if open {
			found[want.Addr] = holder.Evidence{Addr: want.Addr, Holder: want.Holder()}
		}
	}
	return nil
}

// isAwaited reports whether evidence comes from [AddressUsageSnapshot.addAwaitedAddresses]: it names no pod and no node.
func isAwaited(e *holder.Evidence) bool {
	return e.Holder.OutlivesPod() && e.PodUID == "" && e.Node == ""
}
