package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// A round of an ADD goes one way: it gathers the facts, decides (decide.go), and lets the lessee write. The decision is
// a value, from which the waits (acquire.go), the errors (errors.go) and the events (notices.go) are made.

// addition is an [agentapi.Addition] with what its rounds have learned.
type addition struct {
	agentapi.Addition
	parts []agentapi.Part
	// mayPlaceAhead is set if an early round may give the identity its first addresses.
	mayPlaceAhead bool

	// decision is that of the latest round. judged becomes [agentapi.Outcome.Judged].
	decision *agentapi.Decision
	judged   []lease.Candidate
	// surveyed has the pools for whose survey the ADD has waited. The cache may not show that yet.
	surveyed []*v2beta1.SpiderIPPool
	// retriedQuarantined is set once [Agent.retryQuarantined] has ended a quarantine for this ADD.
	retriedQuarantined bool
}

// newAddition reads what holds for all rounds, and lets the features join.
func (a *Agent) newAddition(ctx context.Context, q *cni.AddRequest, r lessee.Request, pod *selection.Pod) (*addition, error) {
	in, err := a.poolSelectionInput(pod, q)
	if err != nil {
		return nil, err
	}
	x := &addition{CNI: q, Pod: pod, Request: withAddressOwnerFromPod(r, pod), In: in}
	for _, f := range a.features {
		joined, err := f.Join(ctx, x.Addition)
		if err != nil {
			return nil, err
		}
		if joined.Part != nil {
			x.parts = append(x.parts, joined.Part)
		}
		if joined.IPAMClaim.Name != "" {
			in.IPAMClaim = joined.IPAMClaim
		}
		in.Profile = append(in.Profile, joined.Profile...)
	}
	x.In = in
	x.Static, _ = x.In.Choices()
	return x, nil
}

// playRounds plays a round, and a further one each time that the facts about an identity turn out to be outdated.
func (a *Agent) playRounds(ctx context.Context, x *addition, w *addressWait) (entries []lessee.Entry, err error) {
	for range lessee.MaxRounds {
		if x.decision, entries, err = a.playRound(ctx, x, w); x.decision == nil {
			x.decision = &agentapi.Decision{Addition: x.Addition}
		}
		x.noteRanking(x.decision.Plan.Kept)
		if !x.Request.Sticky || !errors.Is(err, lease.ErrConflict) {
			break
		}
		x.Request.AfterConflict = true
	}
	return entries, err
}

// playRound plays one round. The decision is nil if the round has failed before it.
func (a *Agent) playRound(ctx context.Context, x *addition, w *addressWait) (*agentapi.Decision, []lessee.Entry, error) {
	round, err := a.lessee.Begin(ctx, x.Request)
	if err != nil {
		return nil, nil, err
	}
	defer round.End()
	f, err := a.gather(ctx, x, round.Holdings)
	if err != nil {
		return nil, nil, err
	}
	d, err := a.decide(ctx, x, f)
	if err != nil {
		return d, nil, err
	}
	w.beginAttempt(d)
	entries, err := round.Acquire(ctx, d.Plan)
	if errors.Is(err, lessee.ErrNoPool) {
		err = d.PoolsErr
	}
	return d, entries, err
}

// facts is what a round has gathered.
type facts struct {
	held lease.Holdings
	wish agentapi.Wish
	// searchErr is set if it is unknown whether the pod has the addresses that a rebuilt journal assumes.
	searchErr error
}

// gather adds the features' wishes, and a look into the sandboxes, to what the lessee has kept.
func (a *Agent) gather(ctx context.Context, x *addition, held lease.Holdings) (f facts, err error) {
	for _, part := range x.parts {
		wish, err := part.Wish(ctx, x.Addition, held.Endpoint)
		if err != nil {
			return f, err
		}
		f.wish = f.wish.And(wish)
	}
	if f.wish.Sticky && !x.Request.Sticky {
		x.Request.Sticky = true
		return f, fmt.Errorf("the pod turns out to keep its addresses: %w", lease.ErrConflict)
	}
	f.held = held
	f.held.Kept, f.searchErr = a.checkAssumedUses(ctx, x, held.Kept)
	return f, nil
}

// checkAssumedUses returns the records without the uses that a rebuilt journal wrongly assumes on other interfaces of the
// pod. The endpoint of a starting pod lists addresses where an earlier pod had them. The result holds for this ADD only:
// the sandbox is incomplete, and the other interface may still ask for its address.
func (a *Agent) checkAssumedUses(ctx context.Context, x *addition, kept []lease.Kept) (_ []lease.Kept, err error) {
	var absent, doubtful []netip.Addr
	for _, k := range kept {
		switch {
		case !k.IsAssumed || slices.Contains(doubtful, k.Addr):
		case holder.LacksInterface(holder.PodInterfaceNames(x.Pod.Object), k.InUseOn):
			absent = append(absent, k.Addr)
		case a.findInSandboxes != nil && !x.Request.IsEarly():
			doubtful = append(doubtful, k.Addr)
		}
	}
	if len(doubtful) > 0 {
		var found []netip.Addr
		if found, err = a.findInSandboxes(ctx, doubtful); err != nil {
			found, err = doubtful, fmt.Errorf("the journal was lost, and the pod may have %v on another interface: %w", doubtful, err)
		}
		absent = append(absent, slices.DeleteFunc(slices.Clone(doubtful), func(addr netip.Addr) bool { return slices.Contains(found, addr) })...)
	}
	checked := slices.Clone(kept)
	for i, k := range checked {
		if slices.Contains(absent, k.Addr) {
			checked[i].InUseOn, checked[i].IsAssumed = "", false
		}
	}
	return checked, err
}

// noteRanking adds a round's ranking to those of the earlier rounds, in which an address may have been given up.
func (x *addition) noteRanking(ranked []lease.Candidate) {
	x.judged = append(slices.DeleteFunc(x.judged, func(was lease.Candidate) bool {
		return slices.ContainsFunc(ranked, func(is lease.Candidate) bool { return is.Addr == was.Addr && is.Source == was.Source })
	}), ranked...)
}
