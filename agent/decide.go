package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// decide makes the decision of a round from its facts and the cached pools. For each IP version, an interface gets the
// first of these that works:
//
//	kept    an address that is pinned to the pod's identity, in the order of [selection.Heir.Rank]
//	chosen  a static address, or one that a feature offers
//	former  an address that the identity had until it was released (package lessee)
//	new     any free address of the selected pools
//
// A chosen address leaves no other candidate but a kept address, and a binding one not even that. After an error, the
// decision has what was known until then.
func (a *Agent) decide(ctx context.Context, x *addition, f facts) (d *agentapi.Decision, err error) {
	d = &agentapi.Decision{Addition: x.Addition, Wish: f.wish, Plan: staticPlan(&x.Addition)}
	d.In.Renumbering = f.wish.Renumbering
	if d.Selected, d.PoolsErr = selectPools(&d.Addition); d.PoolsErr == nil {
		d.Plan.Families, d.PoolsErr = a.poolsOfPlan(x, d)
	}
	if d.PoolsErr == nil {
		for _, u := range d.Selected.Unserved {
			d.Plan.Unserved = append(d.Plan.Unserved, lessee.Unserved{IPv6: u.Version == 6, Err: agentapi.InvalidConfigError(u.Err)})
		}
	}
	d.Plan.PlaceAhead = x.mayPlaceAhead && !f.wish.AwaitsAdd
	if d.Plan, err = withOffers(ctx, x.parts, *d); err != nil {
		return d, err
	}
	d.Plan.Kept = a.rankKeptAddresses(x, d, &f.held)
	mayTakeAssumed := func(c lease.Candidate) bool { return c.IsAssumed && c.Match != lease.NoMatch }
	switch {
	case f.searchErr != nil && slices.ContainsFunc(d.Plan.Kept, mayTakeAssumed):
		return d, f.searchErr
	case !d.Request.Sticky || d.Request.IsEarly() || d.In.Renumbering.Replacing:
		return d, d.PoolsErr
	}
	return d, nil // An identity can get its kept addresses even if its annotations are invalid, or name no pool.
}

// staticPlan returns the part of a plan that the pod's static addresses and its IPAMClaim determine.
func staticPlan(x *agentapi.Addition) (p lessee.Plan) {
	for _, s := range x.Static {
		p.Chosen = append(p.Chosen, s.Addr)
	}
	if len(p.Chosen) > 0 {
		network, _ := x.In.Network() // An unknown network names no address.
		p.Workloads = naming.WorkloadsOf(x.Pod, network)
	}
	p.OnlyChosen = selection.OverrideKeptAddresses(x.Pod, x.Static)
	if len(x.In.IPAMClaim.IPs) > 0 {
		p.HeldFor = ipamclaim.PinHolder(x.Request.Namespace, x.In.IPAMClaim.Name).Identity()
	}
	return p
}

// selectPools selects the pools of an interface. If none fits, the error is a [cni.Error], unless the pod only has to
// wait for its automatic pool.
func selectPools(x *agentapi.Addition) (none selection.SelectedPools, err error) {
	choose := selection.Select
	if x.Request.Sticky { // An interface that keeps its addresses may need no pool for an IP version.
		choose = selection.SelectByVersion
	}
	selected, err := choose(x.In)
	switch {
	case errors.Is(err, selection.ErrPoolAwaited):
		return none, err
	case err != nil:
		return none, agentapi.InvalidConfigError(err)
	}
	selected.CleanGateway = selected.CleanGateway || x.CNI.CleanGateway
	return selected, nil
}

// poolsOfPlan returns the selected pools with the addresses that the interface may get.
func (a *Agent) poolsOfPlan(x *addition, d *agentapi.Decision) ([][]lessee.Pool, error) {
	selected, err := a.withRoutesOfInterface(d)
	if err != nil {
		return nil, err
	}
	families, err := a.demand.poolsByFamily(selected, useOf(&d.Addition))
	if err != nil {
		return nil, err
	}
	pools := d.Pools()
	for _, family := range families {
		for i, p := range family {
			family[i].Ranges = selection.Narrow(&d.In, pools[i], p.Ranges)
			family[i].Unsurveyed = p.Unsurveyed && !x.hasAwaitedSurvey(pools[i])
		}
		pools = pools[len(family):]
	}
	return families, nil
}

// withOffers returns the plan of a decision with the addresses that the features offer.
func withOffers(ctx context.Context, parts []agentapi.Part, d agentapi.Decision) (lessee.Plan, error) {
	plan := d.Plan
	if d.Request.IsEarly() {
		return plan, nil
	}
	for _, part := range parts {
		offer, err := part.Offer(ctx, d)
		plan.Chosen, plan.HeldFor = slices.Concat(plan.Chosen, offer.Addresses), cmp.Or(offer.HeldFor, plan.HeldFor)
		if err != nil {
			return plan, err
		}
	}
	return plan, nil
}

// rankKeptAddresses returns the ranking of what is kept, with what the agent's caches say about each address.
func (a *Agent) rankKeptAddresses(x *addition, d *agentapi.Decision, held *lease.Holdings) (ranked []lease.Candidate) {
	switch {
	case len(held.Kept) == 0:
		return nil
	case d.Request.Sticky:
		ranked = selection.NewHeir(&d.In, &d.Selected).Rank(held, selection.Wants{
			Chosen: d.Plan.Chosen, OnlyChosen: d.Plan.OnlyChosen, Requested: d.Wish.Requested, IsEarly: d.Request.IsEarly(),
		})
	default:
		for _, k := range held.Kept { // A stateless pod's records are those of this very interface.
			ranked = append(ranked, lease.Candidate{Kept: k, Match: lease.SamePlace})
		}
	}
	for i, c := range ranked {
		ranked[i].Renewed, ranked[i].Unsurveyed = a.renewedDetail(d, c.Kept), a.surveys.pendingPoolOf(x, c.Kept) != nil
		if c.Blocks != nil {
			ranked[i].Blocks = agentapi.InvalidConfigError(c.Blocks)
		}
	}
	return ranked
}
