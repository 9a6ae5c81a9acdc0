package node

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

const (
	// heartbeatsPerNodeLossTimeout is how many times the agent reads its own Node in each hold-down period. That
	// period is how long a node must be gone before its leases end.
	heartbeatsPerNodeLossTimeout = 6
	// heartbeatTimeout bounds one read of the Node. [heartbeatRetryPause] is the pause after a failed read.
	heartbeatTimeout    = 10 * time.Second
	heartbeatRetryPause = 5 * time.Second
	// heartbeatJitterFraction lengthens each pause by a random fraction of up to this value. That spreads the
	// requests of agents that start, or lose the API server, at the same time.
	heartbeatJitterFraction = 0.2
	// nodeReplacedCheckTimeout bounds the read with which an ADD checks whether the Node was replaced.
	nodeReplacedCheckTimeout = time.Second
)

// runHeartbeats periodically reads this agent's Node; each read is a heartbeat. New assignments stay allowed
// while the Node has its original UID and no out-of-service taint. They stop if no heartbeat succeeds for
// half of the hold-down period, the time after which the leases of a lost node end. The other half is a
// margin for clock drift and for updates in flight. An error means that the Node was deleted or replaced.
func (a *Agent) runHeartbeats(ctx context.Context) error {
	for {
		pause, err := a.heartbeatOnce(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if !clock.Sleep(ctx, wait.Jitter(pause, heartbeatJitterFraction), nil) {
			return nil
		}
	}
}

// heartbeatOnce reads and checks the Node once. It returns the pause until the next heartbeat, or an error if
// the Node was deleted or replaced.
func (a *Agent) heartbeatOnce(ctx context.Context) (time.Duration, error) {
	pause := a.config.HoldDown.Duration / heartbeatsPerNodeLossTimeout
	begun := a.Now()
	node, err := a.ownNode.fetch(ctx)
	switch {
	case ctx.Err() != nil:
	case apierrors.IsNotFound(err):
		return 0, fmt.Errorf("node %s was deleted: the agent has to restart", a.node.Name)
	case err != nil:
		a.Log.Warn("the API server cannot be reached", "err", err, "assigningUntil", a.lessee.TrustedUntil())
		pause = heartbeatRetryPause
	case string(node.UID) != a.node.UID:
		return 0, fmt.Errorf("node %s was replaced (its UID was %s and is %s): the agent has to restart", node.Name, a.node.UID, node.UID)
	case cluster.HasOutOfServiceTaint(node):
		a.Log.Warn("the node is tainted as out of service: no new assignments", "node", node.Name)
	default:
		if err := a.extendAssignmentDeadline(ctx, begun); err != nil {
			a.Log.Warn("read the node's leases before new assignments", "err", err)
			pause = heartbeatRetryPause
		}
	}
	if a.lessee.Ready() != nil {
		pause = heartbeatRetryPause // ADDs fail until a heartbeat succeeds.
	}
	return pause, nil
}

// extendAssignmentDeadline allows new assignments until verifiedAt plus half of the hold-down period (the
// time after which the leases of a lost node end). verifiedAt is when the Node was read and found valid.
//
// If assignments were suspended, the leases are reloaded first: a temporary out-of-service taint may have
// ended some, and the informer may lag. The call does nothing until [Agent.loadLeases] has finished, because
// that method might bring back leases that have ended meanwhile.
func (a *Agent) extendAssignmentDeadline(ctx context.Context, verifiedAt time.Time) error {
	if !a.leasesLoaded.Load() {
		return nil // [Agent.becomeReady] runs another heartbeat.
	}
	if a.lessee.Ready() != nil {
		if err := a.reloadLeases(ctx); err != nil {
			return err
		}
	}
	a.lessee.Trust(verifiedAt.Add(a.config.HoldDown.Duration / 2))
	return nil
}

// checkNodeIsNotReplaced returns an error if the node's name now belongs to another Node object, or to none. This
// agent must then not serve pods. The controller ends the old Node's leases on the assumption that a pod on the new
// Node has no address until it has run.
//
// That does not hold for a NIC, whose address DRANET keeps for sandboxes to come. So a pod's first NIC gets an address
// only after a quorum read of the Node. While new assignments are suspended, the leases may have ended and the informer
// may lag, so other ADDs try that read too, and go on if it fails.
func (a *Agent) checkNodeIsNotReplaced(ctx context.Context, q *cni.AddRequest) error {
	if node := a.ownNode.cached(); node != nil && string(node.UID) != a.node.UID {
		return a.nodeReplacedError()
	}
	needsProof := a.isFirstNICOfPod(q)
	if !needsProof {
		if a.lessee.Ready() == nil {
			return nil
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, nodeReplacedCheckTimeout)
		defer cancel()
	}
	node, err := a.ownNode.fetch(ctx)
	switch {
	case apierrors.IsNotFound(err), err == nil && string(node.UID) != a.node.UID:
		return a.nodeReplacedError()
	case err != nil && needsProof:
		return fmt.Errorf("read node %s before the pod's first NIC gets an address: %w", a.node.Name, err)
	}
	return nil
}

// nodeReplacedError returns the error for an ADD that reaches the agent of a replaced Node.
func (a *Agent) nodeReplacedError() error {
	return fmt.Errorf("node %s does not have UID %s any more: the agent restarts within a minute", a.options.NodeName, a.node.UID)
}

// isJournalReplayPending reports whether etcd was restored and this node has not finished replaying its journal.
// Until it has, a journal entry does not prove that the node has the lease.
func (a *Agent) isJournalReplayPending() bool {
	_, pending := a.History.PendingJournalReplay()
	return pending || a.replaying.Load()
}

// checkReadyToAssign returns nil if the agent may assign new addresses now, and otherwise the reason why not.
func (a *Agent) checkReadyToAssign() error {
	if a.replaying.Load() {
		return restore.ErrReplayingJournals
	}
	return a.lessee.Ready()
}
