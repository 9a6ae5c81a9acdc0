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

// Candidates is the part of a feature in one CNI ADD. It embeds [NoCandidates], and implements what it needs.
//
// The ADD goes in rounds. Each calls Gather and Narrow, selects the pools, calls Choose, and asks the lessee. If that
// fails, the ADD waits as long as that can help, and then calls Drop.
type Candidates interface {
	// Gather reads the facts of a round. It is the only method that is called ahead of the ADD ([Addition.IsAhead]).
	Gather(context.Context) error
	// Narrow may change the field In.
	Narrow()
	// Choose may add addresses to the field Request. An error fails the round.
	Choose(context.Context) error
	// MakeRoom may free addresses of the exhausted pools for which the ADD waits.
	MakeRoom(ctx context.Context, exhausted []string)
	// Drop gives up the candidate to which a failure is due, and reports whether it has. Another round then follows.
	Drop(failure error) bool
	// Report gets the outcome of the ADD.
	Report(entries []lessee.Entry, err error)
}

// NoCandidates is the [Candidates] that does nothing.
type NoCandidates struct{}

func (NoCandidates) Gather(context.Context) error       { return nil }
func (NoCandidates) Narrow()                            {}
func (NoCandidates) Choose(context.Context) error       { return nil }
func (NoCandidates) MakeRoom(context.Context, []string) {}
func (NoCandidates) Drop(error) bool                    { return false }
func (NoCandidates) Report([]lessee.Entry, error)       {}

// Addition is a CNI ADD for an interface that the journal cannot answer.
type Addition struct {
	CNI *cni.AddRequest
	Pod *selection.Pod
	// Bare is the request without pools and addresses, and Given is the input of the selection before any round.
	Bare  lessee.Request
	Given selection.Input
	// Static is empty if an annotation is invalid, which the selection reports.
	Static []selection.StaticAddress
	// Requested has the addresses that the pod's endpoint lists, although no pod has had them in this cluster.
	Requested []lease.EndpointAddress

	// These fields are the choice of a round. Selected is the zero value if PoolsErr is set.
	In       selection.Input
	Selected selection.SelectedPools
	PoolsErr error
	Request  lessee.Request

	// Kept has each kept address that the lessee has offered, with the reason if the interface loses it.
	Kept map[netip.Addr]string
}

// IsAhead reports whether the addresses are prepared before the CNI ADD.
func (x *Addition) IsAhead() bool { return x.CNI.ContainerID == "" }

// Pools returns the selected pools of both IP versions.
func (x *Addition) Pools() []*v2beta1.SpiderIPPool {
	return slices.Concat(x.Selected.IPv4, x.Selected.IPv6)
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

// IsRequested reports whether the field Requested has an address.
func (x *Addition) IsRequested(addr netip.Addr) bool {
	return (&lease.Endpoint{Addresses: x.Requested}).Has(addr)
}

// NotYetError is the failure of a round that may pass by itself. The ADD pauses, and begins another round.
type NotYetError string

func (e NotYetError) Error() string { return string(e) }
