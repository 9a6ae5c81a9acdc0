package holder

import (
	"github.com/holdfast-ipam/holdfast/lease"
)

// IsConfirmedBy reports whether the block of an address agrees with the evidence from a SpiderEndpoint. An
// endpoint alone may be out of date, or may have taken the address over from a request or from another holder
// of its name. The zero Block confirms nothing.
//
// A block does not show which pod of a node has an unpinned address. That node's agent removes such an address
// from the endpoint when the pod loses it.
func (e *Evidence) IsConfirmedBy(b *lease.Block) bool {
	if !b.Prefix().Contains(e.Addr) {
		return false
	}
	pin, _ := b.PinAt(e.Addr)
	lessee, leased := b.LesseeOf(e.Addr)
	switch pinned := pin.Holder(); {
	case pinned.OutlivesPod(): // A pod that a StatefulSet has just adopted has its pin before its endpoint says so.
		return pinned.Key() == e.HolderName() && pinned.ObjectKind == e.Holder.ObjectKind
	case !leased: // On a leased address, such a pin may be that of a pod which only waits for it.
		return pinned.Kind == lease.HolderPod && pinned.Key() == e.HolderName()
	case pinned.EndsWithLease():
		return false
	}
	return !e.Holder.OutlivesPod() && lessee.Name == e.Node
}
