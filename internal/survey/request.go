package survey

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Rank orders the grounds on which an address is pinned although no node has assigned it.
type Rank int

const (
	// Wanted means that an export, a backup or an IPAMClaim names the address, and that no pod is known to use it.
	Wanted Rank = iota
	// Used means that an annotation, an endpoint or another IPAM shows a pod with the address.
	Used
	// Reported means that a kubelet reports a pod with the address, or that several pods appear to have it.
	Reported
)

// Request asks for the pin of an address. It is no record: only the pin says who has the address.
type Request struct {
	Addr   netip.Addr
	Holder lease.Holder
	Rank   Rank
	// OwnerKind is the kind of the workload that the holder belongs to, if an endpoint makes the request.
	OwnerKind string
	// PodUID is recorded in the pin, so that the pin stays valid if the annotation behind it changes.
	PodUID string
}

// Pin turns the request into a pin, and reports whether it has changed the block. A pin of a lower rank makes way,
// and any other pin stays.
//
// Only a node's journal knows whether a leased address is in use, and the pin of an identity would let the identity's
// next pod take the lease over. So a leased address gets the pin of a single pod. The node then yields the address
// once it is free, and a later call replaces that pin. A virtual machine in use is the exception, because its pods
// have other names.
func (r Request) Pin(b *lease.Block) (changed bool) {
	id := r.Holder.Identity()
	_, leased := b.LesseeOf(r.Addr)
	isWantedByIdentity := r.Rank == Wanted && r.Holder.OutlivesPod()
	if waitsForLease := isWantedByIdentity || r.Holder.Kind == lease.HolderPodName; leased && waitsForLease {
		id = WaitingIdentity(id)
	}
	old, _ := b.PinAt(r.Addr)
	hasWaited := isWantedByIdentity && !leased && old.Identity == WaitingIdentity(id)
	if hasWaited || r.outranks(old.Holder()) {
		changed = b.Drop(r.Addr, old.Identity) == nil
	}
	if !b.Hold(r.Addr, id) {
		return changed
	}
	if r.PodUID != "" {
		b.SetBearers(r.Addr, lease.BearersOf(lease.Bearer{Name: r.Holder.Name, UID: r.PodUID}))
	}
	return true
}

// outranks reports whether the holder of a pin has to make way for the request. The pin of an identity never does,
// because its pod may have taken it up at any moment.
func (r Request) outranks(pinned lease.Holder) bool {
	switch pinned.Kind {
	case lease.HolderIPAMClaim:
		return r.Rank > Wanted
	case lease.HolderPod:
		isOther := r.Holder.Kind == lease.HolderSeveralPods || r.Holder.Key() != pinned.Key()
		return r.Rank > Used && isOther
	}
	return false
}

// RequestOfEvidence returns the request to pin an address to the holder that appears to have it.
func RequestOfEvidence(e *holder.Evidence) Request {
	r := Request{Addr: e.Addr, Holder: e.Holder, Rank: Used}
	switch {
	case isAwaited(e):
		r.Rank = Wanted
	case e.Holder.Kind == lease.HolderSeveralPods, e.InStatus && !e.Unverified:
		r.Rank = Reported
	}
	if e.Unverified {
		r.PodUID = e.PodUID
	}
	return r
}

// WaitingIdentity returns the owner to which an address is pinned while id waits for the address's lease to end.
func WaitingIdentity(id lease.Identity) lease.Identity {
	id.Kind = lease.KindPod
	return id
}
