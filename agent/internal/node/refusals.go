package node

import (
	"errors"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agent"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// assignmentError adds the selected pools to the error of an assignment, and leaves its text unchanged.
type assignmentError struct {
	error
	pools []string
}

// Unwrap returns the error of the assignment.
func (e *assignmentError) Unwrap() error { return e.error }

// withPools returns err with the pools of the interface, for the metrics.
func (x *addition) withPools(err error) error {
	failed := &assignmentError{error: err}
	for _, pool := range x.Pools() {
		failed.pools = append(failed.pools, pool.Name)
	}
	return failed
}

// observeRefusal records in the metrics whether a request has failed that a pod needs to start.
func (a *Agent) observeRefusal(path string, q any, err error) {
	var at cni.Attachment
	switch q := q.(type) {
	case *cni.AddRequest:
		at = q.Attachment
	case *cni.CoordinationRequest:
		at = q.Attachment
	default:
		return
	}
	request := metrics.PodRequest{Path: path, Namespace: at.Pod.Namespace, Pod: at.Pod.Name, Interface: at.Interface}
	if err == nil {
		a.metrics.Refusals.Grant(request)
		return
	}
	refusal := metrics.Refusal{Sandbox: at.ContainerID, Reason: metrics.RefusedError}
	if failed, ok := errors.AsType[*assignmentError](err); ok {
		refusal.Pools = failed.pools
	}
	if exhausted, ok := errors.AsType[*lease.ExhaustedError](err); ok {
		refusal.Reason, refusal.Pools = metrics.RefusedExhausted, exhausted.Pools
	} else if isFaultOfRequest(path, err) {
		refusal.Reason = metrics.RefusedRequest
	}
	a.metrics.Refusals.Refuse(request, refusal)
}

// isFaultOfRequest reports whether an error follows from what a pod or its network asks for. A tenant can cause
// such an error on a sound node.
func isFaultOfRequest(path string, err error) bool {
	_, isTaken := errors.AsType[*lease.TakenError](err)
	lacksPool := errors.Is(err, selection.ErrPoolAwaited)
	lacksObject := path == cni.PathAdd && errors.Is(err, agent.ErrRetrySoon)
	return isTaken || lacksPool || lacksObject || agent.CNIError(err).Code == uint(cnitypes.ErrInvalidNetworkConfig)
}
