package agent

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// heartbeatsPerNodeLossTimeout is how many times the agent reads its own Node in each hold-down period. That
	// period is how long a node must be gone before its leases end.
	heartbeatsPerNodeLossTimeout = 6
	// heartbeatRetryPause is the pause after a failed read of the Node.
	heartbeatRetryPause = 5 * time.Second
	// heartbeatJitterFraction lengthens each pause by a random fraction of up to this value. That spreads the
	// requests of agents that start, or lose the API server, at the same time.
	heartbeatJitterFraction = 0.2
	// nodeReplacedCheckTimeout bounds the read with which an ADD checks whether the Node was replaced.
	nodeReplacedCheckTimeout = time.Second
)

// heartbeat decides for how long the lessee may assign new addresses. Nothing else calls [lessee.Lessee.Trust].
//
//   - Trust is extended only after a quorum read of the Node, and counts from the start of that read.
//   - A lessee that is not trusted is trusted again only after its leases have been reloaded.
//
// It needs no lock.
type heartbeat struct {
	*daemon.Daemon
	config  *daemon.Config
	node    lease.Node
	ownNode *agentapi.OwnNode
	lessee  *lessee.Lessee
	blocks  *leaseWatcher
	// leasesLoaded is set once this node's leases have been read from the API server.
	leasesLoaded atomic.Bool
}

// run periodically reads this agent's Node; each read is a heartbeat. New assignments stay allowed while the Node has
// its original UID and no out-of-service taint. They stop if no heartbeat succeeds for half of the hold-down period. The
// other half is a margin for clock drift and for updates in flight.
func (h *heartbeat) run(ctx context.Context) error {
	for {
		pause, err := h.beat(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if !clock.Sleep(ctx, wait.Jitter(pause, heartbeatJitterFraction), nil) {
			return nil
		}
	}
}

// beat reads and checks the Node once. It returns the pause until the next heartbeat, or an error if
// the Node was deleted or replaced.
func (h *heartbeat) beat(ctx context.Context) (time.Duration, error) {
	pause := h.config.HoldDown.Duration / heartbeatsPerNodeLossTimeout
	begun := h.Now()
	node, err := h.ownNode.Fetch(ctx)
	switch {
	case ctx.Err() != nil:
	case apierrors.IsNotFound(err):
		return 0, fmt.Errorf("node %s was deleted: the agent has to restart", h.node.Name)
	case err != nil:
		h.Log.Warn("the API server cannot be reached", "err", err, "assigningUntil", h.lessee.TrustedUntil())
		pause = heartbeatRetryPause
	case string(node.UID) != h.node.UID:
		return 0, fmt.Errorf("node %s was replaced (its UID was %s and is %s): the agent has to restart", node.Name, h.node.UID, node.UID)
	case cluster.HasOutOfServiceTaint(node):
		h.Log.Warn("the node is tainted as out of service: no new assignments", "node", node.Name)
	default:
		if err := h.extendAssignmentDeadline(ctx, begun); err != nil {
			h.Log.Warn("read the node's leases before new assignments", "err", err)
			pause = heartbeatRetryPause
		}
	}
	if h.lessee.Ready() != nil {
		pause = heartbeatRetryPause // ADDs fail until a heartbeat succeeds.
	}
	return pause, nil
}

// extendAssignmentDeadline allows new assignments for half of the hold-down period after the Node was found valid.
//
// If assignments were suspended, the leases are reloaded first: a temporary out-of-service taint may have
// ended some, and the informer may lag. The call does nothing until [Agent.loadLeases] has finished, because
// that method might bring back leases that have ended meanwhile.
func (h *heartbeat) extendAssignmentDeadline(ctx context.Context, verifiedAt time.Time) error {
	if !h.leasesLoaded.Load() {
		return nil // [Agent.becomeReady] runs another heartbeat.
	}
	if h.lessee.Ready() != nil {
		if err := h.blocks.reload(ctx); err != nil {
			return err
		}
	}
	h.lessee.Trust(verifiedAt.Add(h.config.HoldDown.Duration / 2))
	return nil
}

// checkNodeIsNotReplaced returns an error if the node's name now belongs to another Node object, or to none. This
// agent must then not serve pods. The controller ends the old Node's leases on the assumption that a pod on the new
// Node has no address until it has run.
//
// That does not hold for a NIC, whose address DRANET keeps for sandboxes to come. So a pod's first NIC gets an address
// only after a quorum read of the Node (needsProof). While new assignments are suspended, the leases may have ended and the informer
// may lag, so other ADDs try that read too, and go on if it fails.
func (h *heartbeat) checkNodeIsNotReplaced(ctx context.Context, needsProof bool) error {
	if node := h.ownNode.Cached(); node != nil && string(node.UID) != h.node.UID {
		return h.nodeReplacedError()
	}
	if !needsProof {
		if h.lessee.Ready() == nil {
			return nil
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, nodeReplacedCheckTimeout)
		defer cancel()
	}
	node, err := h.ownNode.Fetch(ctx)
	switch {
	case apierrors.IsNotFound(err), err == nil && string(node.UID) != h.node.UID:
		return h.nodeReplacedError()
	case err != nil && needsProof:
		return fmt.Errorf("read node %s before the pod's first NIC gets an address: %w", h.node.Name, err)
	}
	return nil
}

func (h *heartbeat) nodeReplacedError() error {
	return fmt.Errorf("node %s does not have UID %s any more: the agent restarts within a minute", h.NodeName, h.node.UID)
}
