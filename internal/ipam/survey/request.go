package survey

import (
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Request is what an endpoint from an export or a backup asks for.
type Request struct {
	lease.PinRequest
	// OwnerKind is the kind of the workload that the holder belongs to.
	OwnerKind string
}

// RequestOfEvidence returns the request to pin an address to the holder that appears to have it.
func RequestOfEvidence(e *holder.Evidence) lease.PinRequest {
	r := lease.PinRequest{Addr: e.Addr, Holder: e.Holder, Rank: lease.RankUsed}
	switch {
	case e.Holder.Kind == lease.HolderSeveralPods, e.InStatus && !e.Unverified:
		r.Rank = lease.RankReported
	case isAwaited(e), e.Unverified && !e.InStatus: // The annotation of a pod that does not run may be from a backup.
		r.Rank = lease.RankWanted
	}
	if e.Unverified {
		r.PodUID = e.PodUID
	}
	return r
}
