package agent

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// When etcd is restored from a snapshot, the API server's objects go back in time, but journals and running
// pods do not. The journals are correct, so each agent replays its journal: it writes its leases, pins and
// endpoints again.
//
//  1. Package restore detects the restore before any request reaches the restored API server.
//     [Agent.runWorkers] returns that error, and [Run] restarts the agent, dropping everything that the
//     agent had read from the API server.
//  2. [journalReplay.run] replays the journal. Until every agent has had time to do so, no ADD is answered
//     and no controller is elected: a pod in the journal may date from before the snapshot, and its address
//     may since have gone to another pod.
//  3. The agent continues as after any other start.

// journalReplayRetryPause is the pause between two attempts to lease addresses that are in the journal but that
// another node has not yielded yet.
const journalReplayRetryPause = 2 * time.Second

// journalReplay writes the journal back to the API server after a restore of etcd.
type journalReplay struct {
	*daemon.Daemon
	lessee    *lessee.Lessee
	blocks    *leaseWatcher
	endpoints *endpoints.Writer
	leaks     *leakCollector
	running   atomic.Bool
}

// isPending holds from the moment that a restore is noticed until run has waited for the other nodes. Meanwhile a
// journal entry does not prove that the node has the lease.
func (r *journalReplay) isPending() bool {
	_, pending := r.History.PendingJournalReplay()
	return pending || r.running.Load()
}

// run writes the journal's leases and SpiderEndpoints to the API server again, if etcd was restored
// since the last such replay. It returns when new assignments may begin, or when ctx ends. If the journal was
// lost, there is nothing to replay: [Agent.loadLeases] rebuilds the journal instead.
func (r *journalReplay) run(ctx context.Context, journalLost bool) {
	hold, pending := r.History.VerifyAndReportPendingReplay(ctx)
	if !pending {
		return
	}
	r.Log.Warn("etcd was restored, and the API server was set back to an earlier state: writing the journal's leases again before new assignments", "duration", hold)
	r.running.Store(true)
	defer r.running.Store(false)
	r.leaks.releaseGoneSandboxes()
	holdEnd, endpointsEnd := r.Now().Add(hold), r.Now().Add(restore.JournalReplayWait)
	var left []netip.Prefix
	leased, replayed := journalLost, journalLost
	unfinished := func() bool { return !replayed || r.Now().Before(holdEnd) }
	for ctx.Err() == nil && unfinished() {
		var err error
		wereLeft := len(left)
		if leased {
			left, err = r.lessee.Restate(ctx, left, false)
		} else {
			left, err = r.replayLeases(ctx)
			leased = err == nil
		}
		if err == nil && !replayed {
			err = r.replayEndpoints(ctx, endpointsEnd)
		}
		if err != nil && ctx.Err() == nil {
			r.Log.Warn("restate the journal", "outcome", "retry", "err", err)
		} else if !replayed || len(left) < wereLeft {
			replayed = true
			r.Log.Info(JournalReplayedMessage, "blocksLeft", len(left))
		}
		clock.Sleep(ctx, wait.Jitter(journalReplayRetryPause, 1), nil)
	}
	if ctx.Err() != nil {
		return
	}
	r.blocks.reclaimLater(left...)
	if err := r.History.MarkJournalReplayed(); err != nil {
		r.Log.Warn("restate the journal: the next start does it again", "err", err)
	}
}

// JournalReplayedMessage is logged when the whole journal is replayed, except for addresses that another node
// still leases, and again whenever fewer blocks with such addresses are left.
const JournalReplayedMessage = "the journal is restated"

// replayLeases writes all leases and pins of the journal again, and returns the IPBlocks that need another attempt.
func (r *journalReplay) replayLeases(ctx context.Context) (blocksToRetry []netip.Prefix, err error) {
	leases, err := r.blocks.list(ctx)
	if err != nil {
		return nil, err
	}
	in := r.lessee.Journaled()
	for _, b := range leases.Blocks {
		in = append(in, b.Prefix())
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	return r.lessee.Restate(ctx, slices.Compact(in), true)
}

// replayEndpoints writes the journal's SpiderEndpoints again. After the deadline a failure is no error: leases and pins
// keep the addresses safe, and one endpoint must not stop a node. The snapshot may lack its namespace, or have a bare
// pod of its name.
func (r *journalReplay) replayEndpoints(ctx context.Context, deadline time.Time) error {
	err := r.endpoints.RewriteAfterEtcdRestore(ctx)
	if err == nil || r.Now().Before(deadline) {
		return err
	}
	r.Log.Warn("restate the journal: endpoints are left out", "err", err)
	return nil
}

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
		return a.lessee.Ready() == nil && slices.ContainsFunc(a.lessee.Entries(), func(e lessee.Entry) bool {
			return e.State != lessee.Yielding && !e.Moved && known.Prefix().Contains(e.Addr)
		}), nil
	case errors.As(err, &answer):
		return false, nil // This error says nothing about the block.
	}
	return err == nil && lease.Newer(known.Version, now.Version), err
}
