package leasetest

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Ask is a request with its plan, for tests that have no pool selection to judge the kept addresses.
type Ask struct {
	lessee.Request
	lessee.Plan
	// Judge may change the decision about a record. Without it, each interface keeps its own addresses.
	Judge func(*lease.Candidate)
}

// Of plays rounds on a lessee, until one ends without a conflict.
func (a Ask) Of(ctx context.Context, l *lessee.Lessee) (entries []lessee.Entry, err error) {
	for range lessee.MaxRounds {
		if entries, err = a.playRound(ctx, l); !a.Sticky || !errors.Is(err, lease.ErrConflict) {
			break
		}
		a.AfterConflict = true
	}
	return entries, err
}

func (a Ask) playRound(ctx context.Context, l *lessee.Lessee) ([]lessee.Entry, error) {
	round, err := l.Begin(ctx, a.Request)
	if err != nil {
		return nil, err
	}
	defer round.End()
	var judged []lease.Candidate
	for _, k := range round.Holdings.Kept {
		judged = append(judged, a.judge(k))
	}
	a.Kept = round.Holdings.Rank(judged)
	return round.Acquire(ctx, a.Plan)
}

func (a Ask) judge(k lease.Kept) lease.Candidate {
	c := lease.Candidate{Kept: k}
	if k.Interface == a.Owner.Interface || slices.Contains(a.Chosen, k.Addr) {
		c.Match = lease.SamePlace
	}
	if a.Judge != nil {
		a.Judge(&c)
	}
	switch {
	case a.OnlyChosen && slices.ContainsFunc(a.Chosen, func(addr netip.Addr) bool { return addr.Is4() == k.Addr.Is4() && addr != k.Addr }):
		c.Refusal = lease.Overridden
	case c.Match == lease.NoMatch:
		c.Refusal = lease.Unsuited
	case k.InUseOn != "":
		c.Refusal = lease.OnOtherInterface
	}
	return c
}
