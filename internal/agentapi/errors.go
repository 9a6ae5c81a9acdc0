package agentapi

import (
	"errors"
	"net/http"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// ErrRetrySoon marks an error that clears within seconds, so the plugin retries the request.
var ErrRetrySoon = errors.New("not known yet")

// ErrStopping marks a request that the agent's stop has interrupted. The plugin repeats it for the next agent.
var ErrStopping = errors.New("the agent stops")

// CNIError converts any error of the agent to a CNI error (CNI spec, "Error"). Code 11 asks the runtime to
// retry; code 7 means that the request or an object is invalid.
func CNIError(err error) *cni.Error {
	if cniErr, ok := errors.AsType[*cni.Error](err); ok {
		return cniErr
	}
	return &cni.Error{Code: uint(cnitypes.ErrTryAgainLater), Message: cni.AddFailed, Details: bounded.Shorten(err.Error(), bounded.LogBytes)}
}

// InvalidConfigError returns the error for an ADD that will fail until the user changes an object.
func InvalidConfigError(err error) error {
	return &cni.Error{Code: uint(cnitypes.ErrInvalidNetworkConfig), Message: cni.AddFailed, Details: bounded.Shorten(err.Error(), bounded.LogBytes)}
}

// HTTPStatus returns the HTTP status for an error. With 503 the plugin retries the request; with any other
// status it returns the error to the runtime.
func HTTPStatus(err error, e *cni.Error) int {
	switch {
	case errors.Is(err, lessee.ErrNotStarted), errors.Is(err, ErrRetrySoon), errors.Is(err, ErrStopping):
		return http.StatusServiceUnavailable
	case e.Code == uint(cnitypes.ErrTryAgainLater):
		return http.StatusInternalServerError
	}
	return http.StatusUnprocessableEntity
}

// IsOnlyLeased reports whether nothing but another node's lease keeps an address from a pod.
func IsOnlyLeased(taken *lessee.TakenError) bool {
	return taken.Holder == lease.Identity{} && !taken.Entry.Addr.IsValid() && taken.Node != lease.Node{}
}
