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
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/lease"
)

// When etcd is restored from a snapshot, the API server's objects go back in time, but journals and running
// pods do not. The journals are correct, so each agent replays its journal: it writes its leases, pins and
// endpoints again.
//
//  1. Package restore detects the restore before any request reaches the restored API server.
//     [Agent.runWorkers] returns that error, and [Run] restarts the agent, dropping everything that the
//     agent had read from the API server.
//  2. [Agent.replayJournal] replays the journal. Until every agent has had time to do so, no ADD is answered
//     and no controller is elected: a pod in the journal may date from before the snapshot, and its address
//     may since have gone to another pod.
//  3. The agent continues as after any other start.

// journalReplayRetryPause is the pause between two attempts to lease addresses that are in the journal but that
// another node has not yielded yet.
const journalReplayRetryPause = 2 * time.Second

// detectEtcdRestoreFromBlock detects a restore of etcd. It fetches the most recently changed IPBlock in which
// the node has leases. It returns true if the API server's copy is older than the agent's copy, or missing. A
// missing IPBlock counts only if the journal has addresses in it and the agent's checks of its Node succeed:
// then only a restore or a manual deletion can have removed it.
func (a *Agent) detectEtcdRestoreFromBlock(ctx context.Context) (bool, error) {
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
		return false, nil // This error says nothing about the block.
	}
	return err == nil && lease.Newer(known.Version, now.Version), err
}

// replayJournal writes the journal's leases and SpiderEndpoints to the API server again, if etcd was restored
// since the last such replay. It returns when new assignments may begin, or when ctx ends. If the journal was
// lost, there is nothing to replay: [Agent.loadLeases] rebuilds the journal instead.
func (a *Agent) replayJournal(ctx context.Context, journalLost bool) {
	hold, pending := a.History.VerifyAndReportPendingReplay(ctx)
	if !pending {
		return
	}
	a.Log.Warn("etcd was restored, and the API server was set back to an earlier state: writing the journal's leases again before new assignments", "duration", hold)
	a.replaying.Store(true)
	defer a.replaying.Store(false)
	holdEnd, endpointsEnd := a.Now().Add(hold), a.Now().Add(restore.JournalReplayWait)
	var left []netip.Prefix
	leased, replayed := journalLost, journalLost
	unfinished := func() bool { return !replayed || a.Now().Before(holdEnd) }
	for ctx.Err() == nil && unfinished() {
		var err error
		wereLeft := len(left)
		if leased {
			left, err = a.lessee.Restate(ctx, left, false)
		} else {
			left, err = a.replayLeases(ctx)
			leased = err == nil
		}
		if err == nil && !replayed {
			err = a.replayEndpoints(ctx, endpointsEnd)
		}
		if err != nil && ctx.Err() == nil {
			a.Log.Warn("restate the journal", "outcome", "retry", "err", err)
		} else if !replayed || len(left) < wereLeft {
			replayed = true
			a.Log.Info(journalReplayedMessage, "blocksLeft", len(left))
		}
		clock.Sleep(ctx, wait.Jitter(journalReplayRetryPause, 1), nil)
	}
	if ctx.Err() != nil {
		return
	}
	a.blocksToReclaim.add(left...)
	if err := a.History.MarkJournalReplayed(); err != nil {
		a.Log.Warn("restate the journal: the next start does it again", "err", err)
	}
}

// journalReplayedMessage is logged when the whole journal is replayed, except for addresses that another node
// still leases, and again whenever fewer blocks with such addresses are left.
const journalReplayedMessage = "the journal is restated"

// replayLeases writes all leases and pins from the journal to the API server again, after a restore of etcd. It
// returns the IPBlocks that need another attempt.
func (a *Agent) replayLeases(ctx context.Context) (blocksToRetry []netip.Prefix, err error) {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return nil, err
	}
	in := a.lessee.Journaled()
	for _, b := range leases.Blocks {
		in = append(in, b.Prefix())
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	return a.lessee.Restate(ctx, slices.Compact(in), true)
}

// replayEndpoints writes the journal's SpiderEndpoints again. After the deadline a failure is no error: leases and pins
// keep the addresses safe, and one endpoint must not stop a node. The snapshot may lack its namespace, or have a bare
// pod of its name.
func (a *Agent) replayEndpoints(ctx context.Context, deadline time.Time) error {
	err := a.endpoints.RewriteAfterEtcdRestore(ctx)
	if err == nil || a.Now().Before(deadline) {
		return err
	}
	a.Log.Warn("restate the journal: endpoints are left out", "err", err)
	return nil
}
