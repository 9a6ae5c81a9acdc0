package agentapi

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Part is the part of a feature in one CNI ADD. It embeds [NoPart], and implements what it needs.
//
// The ADD goes in rounds. Each asks for the wishes, selects the pools, asks for the offers, and lets the lessee write.
// If that fails, the ADD waits as long as that can help, and then calls Drop. All parts get the same values and return
// their own, so their order does not matter.
type Part interface {
	// Wish says what the feature asks of a round. The endpoint is the one from which the lessee starts.
	Wish(context.Context, Addition, lease.Endpoint) (Wish, error)
	// Offer names addresses for the selected pools. An error fails the round. An early round asks for no offers.
	Offer(context.Context, Decision) (Offer, error)
	// MakeRoom may free addresses of the exhausted pools for which the ADD waits.
	MakeRoom(ctx context.Context, d Decision, exhausted []string)
	// Drop gives up the wish or offer to which a failure is due, and reports whether it has. Another round then follows.
	Drop(d Decision, failure error) bool
	// Conclude gets the outcome of the ADD, and returns the events for the pod.
	Conclude(Outcome) []Event
}

// NoPart is the [Part] that does nothing.
type NoPart struct{}

func (NoPart) Wish(context.Context, Addition, lease.Endpoint) (Wish, error) { return Wish{}, nil }
func (NoPart) Offer(context.Context, Decision) (Offer, error)               { return Offer{}, nil }
func (NoPart) MakeRoom(context.Context, Decision, []string)                 {}
func (NoPart) Drop(Decision, error) bool                                    { return false }
func (NoPart) Conclude(Outcome) []Event                                     { return nil }

// Addition is a CNI ADD for an interface that the journal cannot answer, or an early round for it.
type Addition struct {
	CNI     *cni.AddRequest
	Pod     *selection.Pod
	Request lessee.Request
	In      selection.Input
	// Static is empty if an annotation is invalid, which the selection reports.
	Static []selection.StaticAddress
}

// StaticInPlaceOf returns the interface's static address of the same IP version as addr.
func (x *Addition) StaticInPlaceOf(addr netip.Addr) (selection.StaticAddress, bool) {
	for _, s := range x.Static {
		if s.Addr.Is4() == addr.Is4() {
			return s, true
		}
	}
	return selection.StaticAddress{}, false
}

// Wish is what a feature asks of a round, before pools are selected. The zero value asks for nothing.
type Wish struct {
	// Sticky is set if the pod keeps its addresses, although its object does not say so.
	Sticky bool
	// AwaitsAdd is set if an early round must not give the pod a new address.
	AwaitsAdd bool
	// Requested has the addresses that the pod's endpoint lists, although no pod has had them in this cluster.
	Requested   []netip.Addr
	Renumbering selection.Renumbering
}

// And returns the sum of two wishes.
func (w Wish) And(other Wish) Wish {
	return Wish{
		Sticky: w.Sticky || other.Sticky, AwaitsAdd: w.AwaitsAdd || other.AwaitsAdd,
		Requested: slices.Concat(w.Requested, other.Requested), Renumbering: w.Renumbering.And(other.Renumbering),
	}
}

// Offer has the addresses that an interface gets, unless others are kept for it.
type Offer struct {
	// Addresses are in the selected pools, and of IP versions without a static address.
	Addresses []netip.Addr
	// HeldFor is the holder to which they may be pinned already ([lessee.Plan.HeldFor]).
	HeldFor lease.Identity
}

// Decision is the decision of one round. Its Addition has the wishes applied.
type Decision struct {
	Addition
	Wish Wish
	// Selected is the zero value if PoolsErr is set.
	Selected selection.SelectedPools
	PoolsErr error
	Plan     lessee.Plan
}

// Pools returns the selected pools of both IP versions.
func (d *Decision) Pools() []*v2beta1.SpiderIPPool {
	return slices.Concat(d.Selected.IPv4, d.Selected.IPv6)
}

// Outcome is the end of an ADD.
type Outcome struct {
	// Decision is that of the last round.
	Decision
	// Judged has the kept addresses that only earlier rounds knew, and then the last round's ranking.
	Judged  []lease.Candidate
	Entries []lessee.Entry
	Err     error
}

// EntryInPlaceOf returns the interface's entry of the same IP version as addr.
func (o *Outcome) EntryInPlaceOf(addr netip.Addr) (lessee.Entry, bool) {
	for _, e := range o.Entries {
		if e.Addr.Is4() == addr.Is4() {
			return e, true
		}
	}
	return lessee.Entry{}, false
}

// Event is an event for the pod of an ADD.
type Event struct {
	Reason, Text string
	// IsNormal is unset for a warning.
	IsNormal bool
}

// NotYetError is the failure of a round that may pass by itself. The ADD pauses, and begins another round.
type NotYetError string

func (e NotYetError) Error() string { return string(e) }
