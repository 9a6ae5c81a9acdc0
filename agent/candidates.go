package agent

import (
	"context"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// For each IP version, an interface gets the first of these candidates that works:
//
//	kept    an address that is pinned to the pod's identity, if [selection.Heir] gives it to this interface
//	chosen  a static address, or one that a feature offers ([agentapi.Candidates])
//	new     any free address of the selected pools
//
// A static address leaves no other candidate but a kept address, and a binding one not even that. Only the lessee can
// find the kept addresses, so it tries them in the same call as the first other candidate.

// addition is an [agentapi.Addition] with what only the agent itself needs.
type addition struct {
	agentapi.Addition
	candidates []agentapi.Candidates

	// inNoSandbox lists addresses that a rebuilt journal wrongly has on another interface of the pod.
	inNoSandbox          []netip.Addr
	surveyed, unsurveyed []*v2beta1.SpiderIPPool
	// retriedQuarantined is set once [Agent.retryQuarantined] has ended a quarantine for this ADD.
	retriedQuarantined bool
	// lostByMove has the kept addresses that do not work on this node.
	lostByMove lossReasonByAddress
}

// lossReasonByAddress records why an interface does not get each address.
type lossReasonByAddress = map[netip.Addr]string

func (a *Agent) newAddition(ctx context.Context, q *cni.AddRequest, r lessee.Request, pod *selection.Pod) (*addition, error) {
	in, err := a.poolSelectionInput(pod, q)
	if err != nil {
		return nil, err
	}
	x := &addition{lostByMove: lossReasonByAddress{},
		CNI: q, Pod: pod, Bare: withAddressOwnerFromPod(r, pod), Given: in, Kept: lossReasonByAddress{}}
	for _, f := range a.features {
		c, err := f.Candidates(ctx, &x.Addition)
		if err != nil {
			return nil, err
		}
		if c != nil {
			x.candidates = append(x.candidates, c)
		}
	}
	x.In = x.Given
	x.Static, _ = x.Given.Choices()
	return x, nil
}

// gatherFacts lets the features find out what is requested for the interface.
func (x *addition) gatherFacts(ctx context.Context) error {
	for _, c := range x.candidates {
		if err := c.Gather(ctx); err != nil {
			return err
		}
	}
	return nil
}

// chooseCandidates selects the pools, and builds the request for the first candidates that are left.
func (a *Agent) chooseCandidates(ctx context.Context, x *addition) error {
	x.In = x.Given
	for _, c := range x.candidates {
		c.Narrow()
	}
	a.buildRequest(x)
	for _, c := range x.candidates {
		if err := c.Choose(ctx); err != nil {
			return err
		}
	}
	return a.searchAssumedAddresses(ctx, x)
}

// dropCandidate drops the candidate to which a failure is due. It reports false if no other one may take its place.
func (a *Agent) dropCandidate(x *addition, failure error) bool {
	failure = a.explainPoolExhaustion(x, failure)
	return slices.ContainsFunc(x.candidates, func(c agentapi.Candidates) bool { return c.Drop(failure) })
}
