package node

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

const (
	// heartbeats is how often in a hold-down the agent reads its own Node.
	heartbeats = 6
	// heartbeatTimeout bounds one read, and heartbeatRetry is the pause after a failed one.
	heartbeatTimeout = 10 * time.Second
	heartbeatRetry   = 5 * time.Second
	// heartbeatJitter is the largest random extension of a pause, as a fraction of it: it
	// spreads the requests of agents that start, or lose the API server, at the same time.
	heartbeatJitter = 0.2
	// replacedTimeout bounds the read with which an ADD finds out whether the Node was
	// replaced.
	replacedTimeout = time.Second
)

// heartbeat allows new assignments while the Node is in order: its object has the UID
// that this agent started with, and no out-of-service taint. After half a hold-down
// without a successful heartbeat, the agent assigns nothing new; the other half allows
// for clocks that run at different speeds and for updates under way. heartbeat returns
// an error if the Node was deleted or replaced.
func (a *Agent) heartbeat(ctx context.Context) error {
	for {
		pause, err := a.beat(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if !clock.Sleep(ctx, wait.Jitter(pause, heartbeatJitter), nil) {
			return nil
		}
	}
}

// beat is one heartbeat. It returns the pause until the next one, or an error if the
// Node was deleted or replaced.
func (a *Agent) beat(ctx context.Context) (time.Duration, error) {
	pause := a.config.HoldDown.Duration / heartbeats
	begun := a.Now()
	node, err := a.nodes.read(ctx)
	switch {
	case ctx.Err() != nil:
	case apierrors.IsNotFound(err):
		return 0, fmt.Errorf("node %s was deleted: the agent has to restart", a.node.Name)
	case err != nil:
		a.Log.Warn("the API server cannot be reached", "err", err, "assigningUntil", a.lessee.TrustedUntil())
		pause = heartbeatRetry
	case string(node.UID) != a.node.UID:
		return 0, fmt.Errorf("node %s was replaced (its UID was %s and is %s): the agent has to restart", node.Name, a.node.UID, node.UID)
	case cluster.OutOfService(node):
		a.Log.Warn("the node is tainted as out of service: no new assignments", "node", node.Name)
	default:
		if err := a.trust(ctx, begun); err != nil {
			a.Log.Warn("read the node's leases before new assignments", "err", err)
			pause = heartbeatRetry
		}
	}
	if a.lessee.Ready() != nil {
		pause = heartbeatRetry // ADDs fail until the node is trusted
	}
	return pause, nil
}

// trust allows new assignments for half a hold-down after the time at which the Node was
// found in order. If the node was not trusted until now, it may have lost leases to a
// taint that came and went, and its watch may be late: trust reads the leases first.
// Before [Agent.learn] has run, trust does nothing: learn might bring back leases that
// have ended since.
func (a *Agent) trust(ctx context.Context, found time.Time) error {
	if !a.learned.Load() {
		return nil // [Agent.start] calls again
	}
	if a.lessee.Ready() != nil {
		if err := a.relearn(ctx); err != nil {
			return err
		}
	}
	a.lessee.Trust(found.Add(a.config.HoldDown.Duration / 2))
	return nil
}

// isReplaced reports whether the Node's name belongs to another Node object by now. Then
// this agent must not serve pods: the fencer assumes that a pod that is bound to the new
// Node and has not run has no address. If the agent is not trusted at the moment, its
// Node may have been fenced and its watch may be late, so it reads the Node; without an
// answer, it goes on.
func (a *Agent) isReplaced(ctx context.Context) bool {
	if node := a.nodes.cached(); node != nil && string(node.UID) != a.node.UID {
		return true
	}
	if a.lessee.Ready() == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, replacedTimeout)
	defer cancel()
	node, err := a.nodes.read(ctx)
	return apierrors.IsNotFound(err) || err == nil && string(node.UID) != a.node.UID
}

// replaced is the error of an ADD that reaches the agent of a replaced Node.
func (a *Agent) replaced() error {
	return fmt.Errorf("node %s does not have UID %s any more: the agent restarts within a minute", a.options.NodeName, a.node.UID)
}

// isRestating reports whether the API server was set back and this node has yet to restate its
// journal, so that the journal is no evidence of a lease.
func (a *Agent) isRestating() bool {
	_, pending := a.History.Pending()
	return pending || a.restating.Load()
}

// ready returns the error with which a new assignment would fail now, or nil.
func (a *Agent) ready() error {
	if a.restating.Load() {
		return restore.ErrRestating
	}
	return a.lessee.Ready()
}
