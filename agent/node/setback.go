package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// When etcd is restored from a snapshot, the API server's objects go back in time, and journals
// and running pods do not. The journals are right, so the agents restate their leases, pins and
// endpoints from them:
//
//  1. Package era finds out, before any request reaches the restored API server. [Agent.work]
//     ends with its error, and [Run] starts the agent anew, without anything that the
//     API server has ever told it.
//  2. [Agent.restate] restates the journal. Nothing else happens until every agent has had the
//     time for that: no ADD is answered, and no controller is elected. A pod that the journal knows
//     may be from before the snapshot, and its address may be another pod's since.
//  3. The agent goes on as after any other start.

// restatePause is the pause between two attempts to lease addresses that the journal has, and
// that another node has not given back yet.
const restatePause = 2 * time.Second

// missesBlock reports whether the API server has an earlier state than this agent of the block
// that was changed last, of the ones in which the node leases. If the node is trusted, only a
// restore or a deletion by hand removes a block in which its journal has addresses.
func (a *Agent) missesBlock(ctx context.Context) (bool, error) {
	if a.lessee == nil {
		return false, nil
	}
	known, ok := a.lessee.Latest()
	if !ok {
		return false, nil
	}
	now, err := a.Cluster.Block(ctx, known.Name())
	var answer apierrors.APIStatus
	switch {
	case errors.Is(err, lease.ErrNotFound):
		return a.lessee.Ready() == nil && slices.ContainsFunc(a.lessee.Entries(), func(e lease.Entry) bool {
			return e.State != lease.Yielding && !e.Moved && known.Prefix().Contains(e.Addr)
		}), nil
	case errors.As(err, &answer):
		return false, nil // it says nothing about the block
	}
	return err == nil && lease.Newer(known.Version, now.Version), err
}

// restate restates the journal if the API server has gone back in time since this node did so
// last. It returns when new assignments may begin, or when ctx ends. A lost journal has nothing
// to restate: [Agent.learn] rebuilds it.
func (a *Agent) restate(ctx context.Context, lost bool) {
	hold, pending := a.History.Await(ctx)
	if !pending {
		return
	}
	a.Log.Warn("etcd was restored, and the API server was set back to an earlier state: writing the journal's leases again before new assignments", "duration", hold)
	a.restating.Store(true)
	defer a.restating.Store(false)
	over := a.Now().Add(hold)
	var left []netip.Prefix
	for said := lost; ctx.Err() == nil && (!said || a.Now().Before(over)); {
		var err error
		if said {
			left, err = a.lessee.Restate(ctx, left, false)
		} else {
			left, err = a.restateAll(ctx)
		}
		if err != nil && ctx.Err() == nil {
			a.Log.Warn("restate the journal", "outcome", "retry", "err", err)
		} else if !said {
			said = true
			a.Log.Info(journalRestated, "blocksLeft", len(left))
		}
		clock.Sleep(ctx, wait.Jitter(restatePause, 1), nil)
	}
	if ctx.Err() != nil {
		return
	}
	a.unclaimed.add(left...)
	if err := a.History.Restated(); err != nil {
		a.Log.Warn("restate the journal: the next start does it again", "err", err)
	}
}

// journalRestated is the message when all of the journal is restated, except for addresses that
// another node still leases.
const journalRestated = "the journal is restated"

// restateAll restates all blocks and endpoints. It returns the blocks that are left, as [lease.Lessee.Restate] does.
func (a *Agent) restateAll(ctx context.Context) (left []netip.Prefix, err error) {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return nil, err
	}
	in := a.lessee.Journaled()
	for _, b := range leases.Blocks {
		in = append(in, b.Prefix())
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	if left, err = a.lessee.Restate(ctx, slices.Compact(in), true); err != nil {
		return left, err
	}
	return left, a.endpoints.RestateAll(ctx)
}
