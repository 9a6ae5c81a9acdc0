package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// For each IP version, an interface gets the first of these candidates that works:
//
//	kept        an address that is pinned to the pod's identity, if [selection.Heir] gives it to this interface
//	restored    the address that the pod had before an export or a backup (earlier.go)
//	static      an address that the pod, its network or its IPAMClaim names
//	renumbered  a new address in place of a kept one (renumber.go)
//	new         any free address of the selected pools
//
// A static address leaves no other candidate but a kept address, and a binding one not even that. An address that is
// to be renumbered is a candidate only after its replacement has failed. Only the lessee can find the kept addresses,
// so it tries them in the same call as the first other candidate.

// addition is a CNI ADD for an interface that the journal cannot answer.
type addition struct {
	q   *cni.AddRequest
	pod *selection.Pod
	// bare is the request without pools and addresses, and given is the input of the selection without renumbering.
	bare  lease.Request
	given selection.Input
	// static is empty if an annotation is invalid, which the selection reports.
	static []selection.StaticAddress

	// These facts are gathered in each round. listed has the addresses of the pod's endpoint, requested those that an
	// export or a backup names for any interface, and earlier those that this interface had.
	listed, requested, earlier []lease.EndpointAddress
	renumbering                []renumber.Request

	// These fields are the choice of a round. selected is the zero value if poolsErr is set.
	in       selection.Input
	selected selection.SelectedPools
	poolsErr error
	request  lease.Request
	// due lists the requests to renumber that apply to this interface.
	due []renumber.Request
	// inNoSandbox lists addresses that a rebuilt journal wrongly has on another interface of the pod.
	inNoSandbox []netip.Addr

	// These fields hold what earlier rounds have found out. notRestored says why an earlier address is no
	// candidate, and has an empty text for one that no other holder is known to have. notRenumbered is set once
	// the replacement has failed.
	notRestored          lossReasonByAddress
	notRenumbered        string
	surveyed, unsurveyed []*v2beta1.SpiderIPPool
	// lacksBackup is set if the pod is restored, and its endpoint has not come in time.
	lacksBackup bool
	// kept has each kept address that the lessee has offered, with the reason if the interface loses it. lostByMove
	// has those that do not work on this node.
	kept, lostByMove lossReasonByAddress
}

// lossReasonByAddress records why an interface does not get each address.
type lossReasonByAddress map[netip.Addr]string

func (a *Agent) newAddition(ctx context.Context, q *cni.AddRequest, r lease.Request, pod *selection.Pod) (*addition, error) {
	in, err := a.poolSelectionInput(ctx, pod, q)
	if err != nil {
		return nil, err
	}
	x := &addition{
		q: q, pod: pod, bare: withAddressOwnerFromPod(r, pod), given: in, in: in,
		notRestored: lossReasonByAddress{}, kept: lossReasonByAddress{}, lostByMove: lossReasonByAddress{},
	}
	x.static, _ = x.given.Choices()
	return x, nil
}

// pools returns the selected pools of both IP versions.
func (x *addition) pools() []*v2beta1.SpiderIPPool {
	return slices.Concat(x.selected.IPv4, x.selected.IPv6)
}

// staticInPlaceOf returns the interface's static address of the same IP version as addr.
func (x *addition) staticInPlaceOf(addr netip.Addr) (selection.StaticAddress, bool) {
	for _, s := range x.static {
		if s.Addr.Is4() == addr.Is4() {
			return s, true
		}
	}
	return selection.StaticAddress{}, false
}

// gatherFacts finds out what is requested for the interface. For a pod that is neither exported nor restored, it makes
// no request that the lessee would not make anyway.
func (a *Agent) gatherFacts(ctx context.Context, x *addition) error {
	if err := a.findEarlierAddresses(ctx, x); err != nil {
		return err
	}
	x.renumbering = a.pendingRenumberRequests(&x.bare)
	return nil
}

// chooseCandidates selects the pools, and builds the request for the first candidates that are left.
func (a *Agent) chooseCandidates(ctx context.Context, x *addition) error {
	x.chooseReplacements()
	a.buildRequest(x)
	if err := a.refuseGuestWithUnknownAddress(ctx, x.q, x.pod, &x.selected); err != nil {
		return cmp.Or(x.poolsErr, err)
	}
	if err := a.searchAssumedAddresses(ctx, x); err != nil || x.poolsErr != nil {
		return err
	}
	return x.chooseEarlierAddresses()
}

// dropCandidate drops the candidate to which a failure is due. It reports false if no other one may take its place.
func (a *Agent) dropCandidate(x *addition, failure error) bool {
	var addr netip.Addr
	taken, isTaken := errors.AsType[*lease.TakenError](failure)
	if isTaken {
		addr = taken.Addr
	} else if missing, ok := errors.AsType[*notInPoolYetError](failure); ok {
		addr = missing.addr
	}
	_, isStatic := x.staticInPlaceOf(addr)
	switch {
	case slices.Contains(x.request.Chosen, addr) && !isStatic:
		if isTaken && a.yieldWaits.goesOn(&x.request, taken) {
			return false
		}
		x.notRestored[addr] = failure.Error()
	case x.in.Renumbering.Replacing && meansNoAddressAvailable(failure):
		x.notRenumbered = cmp.Or(cniError(a.explainPoolExhaustion(failure, x.pod, x.selected)).Details, failure.Error())
	default:
		return false
	}
	return true
}

// reportOutcome records the events of a CNI ADD that has assigned addresses.
func (a *Agent) reportOutcome(x *addition, entries []lease.Entry) {
	if x.poolsErr == nil {
		maps.DeleteFunc(x.lostByMove, func(addr netip.Addr, _ string) bool { return x.isRequested(addr) })
		lost := maps.Clone(x.kept)
		maps.DeleteFunc(lost, func(addr netip.Addr, reason string) bool { return reason == "" || x.isRequested(addr) })
		a.recordPodWarningEvents(&assignmentOutcome{pod: x.pod.Object, selected: x.selected, addresses: entries, lostByMove: x.lostByMove, lostWithNetwork: lost})
	}
	a.warnOfLostEarlierAddresses(x, entries)
	a.warnIfKeptAddressesReserved(x.pod.Object, entries)
	for _, request := range x.due {
		if _, offered := x.kept[request.Address]; offered {
			a.recordRenumberEvent(x.pod.Object, &request, entries, x.obstacleTo(&request))
		}
	}
}
