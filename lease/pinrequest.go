package lease

import "net/netip"

// Rank orders the grounds on which an address is pinned although no node has assigned it.
type Rank int

const (
	// RankWanted means that a pod, an export, a backup or an IPAMClaim names the address, and that nothing shows it in use.
	RankWanted Rank = iota
	// RankUsed means that a running pod's annotation, an endpoint or another IPAM shows the address in use.
	RankUsed
	// RankReported means that a kubelet reports a pod with the address, or that several pods appear to have it.
	RankReported
)

// PinRequest asks for the pin of an address that no node has assigned to the holder. It is no record: only the pin says
// who has the address.
type PinRequest struct {
	Addr   netip.Addr
	Holder Holder
	Rank   Rank
	// PodUID is recorded in the pin, so that the pin stays valid if the annotation behind it changes.
	PodUID string
}

// Grant turns a request into a pin, and reports whether it has changed the block. A pin of a lower rank makes way,
// and any other pin stays. Static addresses, surveys, exports, backups and IPAMClaims all become pins in this way.
//
// Only a node's journal knows whether a leased address is in use, and the pin of an identity would let the identity's
// next pod take the lease over. So a leased address gets the pin of a single pod. The node then yields the address
// once it is free, and a later call replaces that pin. A virtual machine in use is the exception, because its pods
// have other names.
//
// An address that is kept for a workload goes to no other holder that merely wants it.
func (b *Block) Grant(r PinRequest) (changed bool) {
	if _, isRefused := b.NamedByOther(r.Addr, r.Holder); isRefused && r.Rank == RankWanted {
		return false
	}
	return b.grant(r)
}

func (b *Block) grant(r PinRequest) (changed bool) {
	id := r.Holder.Identity()
	_, leased := b.LesseeOf(r.Addr)
	isWantedByIdentity := r.Rank == RankWanted && r.Holder.OutlivesPod()
	if waitsForLease := isWantedByIdentity || r.Holder.Kind == HolderPodName; leased && waitsForLease {
		id = id.Waiting()
	}
	old, _ := b.PinAt(r.Addr)
	hasWaited := isWantedByIdentity && !leased && old.Identity == id.Waiting()
	if hasWaited || r.Outranks(old.Holder()) {
		changed = b.Drop(r.Addr, old.Identity) == nil
	}
	if !b.Hold(r.Addr, id) {
		return changed
	}
	if r.PodUID != "" {
		b.SetBearers(r.Addr, BearersOf(Bearer{Name: r.Holder.Name, UID: r.PodUID}))
	}
	return true
}

// Outranks reports whether the holder of a pin has to make way for the request. The pin of an identity never does,
// because its pod may have taken it up at any moment.
func (r PinRequest) Outranks(pinned Holder) bool {
	switch pinned.Kind {
	case HolderIPAMClaim:
		return r.Rank > RankWanted
	case HolderPod:
		isOther := r.Holder.Kind == HolderSeveralPods || r.Holder.Key() != pinned.Key()
		return r.Rank > RankUsed && isOther
	}
	return false
}

// YieldsToUse reports whether a pin has to make way for the identity that uses its address.
func (p *Pin) YieldsToUse() bool { return PinRequest{Rank: RankUsed}.Outranks(p.Holder()) }

// Waiting returns the owner to which an address is pinned while the identity waits for the address's lease to end.
func (i Identity) Waiting() Identity {
	i.Kind = KindPod
	return i
}
