package lessee

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Round is one attempt to get an interface its addresses. It goes one way:
//
//  1. [Lessee.Begin] gathers what is kept for the pod (holdings.go).
//  2. The caller decides, and makes a [Plan].
//  3. [Round.Acquire] takes the first address of the plan that it can get, and writes that down.
//
// No other call for the identity runs until [Round.End]. After [lease.ErrConflict], the facts of the plan are outdated,
// and the caller begins another round.
type Round struct {
	Request
	Holdings lease.Holdings
	Plan

	lessee *Lessee
	unlock func()
	// hasOwn is set if the journal has an address of this very pod and interface. isWhole is unset if Holdings has
	// nothing else.
	hasOwn, isWhole bool
	// pinning and ahead are copied to [Entry.Pinning] and [Entry.Ahead] of the addresses that the round assigns.
	pinning, ahead bool
	// foundUnlisted is set once the round has found a pinned address that the SpiderEndpoint lacks.
	foundUnlisted bool
	// isForNode is set if an interface of the node has the address already ([Lessee.KeepOut]).
	isForNode bool
}

// MaxRounds is how many rounds in a row may end in a conflict before the caller gives up.
const MaxRounds = 4

// ErrNoPool means that a plan without pools cannot serve an interface by its kept addresses alone.
var ErrNoPool = errors.New("the interface needs a pool")

// Begin begins a round, which the caller has to end. For an identity that costs one read of its endpoint, which all rounds
// of a pod share. It makes no request if the journal has an address of this very pod and interface, which usually suffices.
func (l *Lessee) Begin(ctx context.Context, request Request) (_ *Round, err error) {
	r := &Round{Request: request, lessee: l}
	if r.unlock, err = l.identities.validateAndLock(ctx, &r.Request); err != nil {
		return nil, err
	}
	if err := l.gatherHoldings(ctx, r); err != nil {
		r.End()
		l.Forget(r.Owner.PodUID)
		return nil, err
	}
	return r, nil
}

// End lets the next call for the identity begin.
func (r *Round) End() { r.unlock() }

// Forget drops the endpoint that the rounds of a pod share. Call it when the pod is gone.
func (l *Lessee) Forget(podUID string) { l.endpoints.forget(podUID) }

// Acquire returns one address for each IP family of the plan. The assignment is on disk when Acquire
// returns. The same interface of the same pod gets the same addresses again, whatever happened in between. If
// one family gets no address, no address is kept. An early round returns none if it leaves the decision to the ADD.
//
// Acquire fails with [*ExhaustedError], [*TakenError], [ErrSearching], [ErrUnsurveyed], [ErrNoPool], [ErrNotStarted],
// [ErrCutOff], [ErrUnwritable], an error of the plan, or one from [lease.Cluster]. Another round may follow any error
// except [lease.ErrInvalid].
func (r *Round) Acquire(ctx context.Context, p Plan) ([]Entry, error) {
	l := r.lessee
	r.Plan = p
	if r.Families = p.allFamilies(); len(r.Families) == 0 {
		return l.assignOnlyPinnedAddrs(ctx, r)
	}
	if err := l.unpinUnrequestedAddrs(ctx, r); err != nil || r.IsEarly() && r.hasOwn {
		return nil, err
	}
	got, missing := l.reserveOwnedAddrs(r, r.Families, !r.Sticky)
	defer l.stock.unreserveAll(got)
	if len(missing) == 0 {
		return l.assignAddrs(r, got)
	}
	if err := l.checkMayGoBeyondJournal(r); err != nil {
		return nil, err
	}
	if r.Sticky {
		return l.assignPinnedAddrs(ctx, r, got, missing)
	}
	return l.assignFreeAddrs(ctx, r, got, missing)
}

// checkMayGoBeyondJournal returns an error unless the round may assign an address that its pod has not had.
func (l *Lessee) checkMayGoBeyondJournal(r *Round) error {
	if err := l.Ready(); err != nil || r.isWhole || !r.Sticky {
		return err
	}
	return fmt.Errorf("the plan for %s was made without its endpoint: %w", r.Identity(), lease.ErrConflict)
}

// assignFreeAddrs assigns addresses to a stateless pod: those that it has got, and a free one in each missing family.
func (l *Lessee) assignFreeAddrs(ctx context.Context, r *Round, got []Entry, missing [][]Pool) ([]Entry, error) {
	picked, err := l.pickAddresses(ctx, r, missing)
	if err != nil {
		return nil, err
	}
	defer l.stock.unreserveAll(picked)
	for _, e := range picked {
		if r.HeldFor != (lease.Identity{}) {
			break // The pin keeps the address for the pod's successors too.
		}
		if err := l.removeWaitingPodPin(ctx, r, e.Addr); err != nil {
			return nil, err
		}
	}
	return l.assignAddrs(r, slices.Concat(got, picked))
}
