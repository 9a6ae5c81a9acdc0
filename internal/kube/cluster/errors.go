package cluster

import (
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// wrapReadError wraps the error of a read, and adds [lease.ErrNotFound] if the named object does not exist.
func wrapReadError(err error, description, name string) error {
	if isObjectNotFound(err, name) {
		return fmt.Errorf("read %s: %w: %w", description, lease.ErrNotFound, err)
	}
	return fmt.Errorf("read %s: %w", description, err)
}

// wrapCreateError wraps the error of a create request. If the object was definitely not created, the result also
// wraps [lease.ErrConflict], [lease.ErrInvalid] or [lease.ErrRefused].
func wrapCreateError(err error, description string) error {
	switch {
	case apierrors.IsAlreadyExists(err):
		return fmt.Errorf("create %s: %w: %w", description, lease.ErrConflict, err)
	case apierrors.IsNotFound(err), isRejectedWrite(err): // A 404 means that the namespace or the kind is missing.
		return fmt.Errorf("create %s: %w: %w", description, leaseErrorForRejection(err), err)
	}
	return fmt.Errorf("create %s: %w", description, err)
}

// wrapUpdateOrDeleteError wraps the error of an update or a deletion of the named object. If the write
// definitely had no effect, the result also wraps [lease.ErrConflict], [lease.ErrInvalid] or
// [lease.ErrRefused]. verb and description appear in the message.
func wrapUpdateOrDeleteError(err error, verb, description, name string) error {
	switch {
	case apierrors.IsConflict(err), isObjectNotFound(err, name):
		return fmt.Errorf("%s %s: %w: %w", verb, description, lease.ErrConflict, err)
	case apierrors.IsNotFound(err), isRejectedWrite(err):
		return fmt.Errorf("%s %s: %w: %w", verb, description, leaseErrorForRejection(err), err)
	}
	return fmt.Errorf("%s %s: %w", verb, description, err)
}

// leaseErrorForRejection returns the error of package lease for a write that the API server has rejected.
func leaseErrorForRejection(err error) error {
	if apierrors.IsInvalid(err) {
		return lease.ErrInvalid
	}
	return lease.ErrRefused
}

// isObjectNotFound reports whether the error means that the named object does not exist. An API server that
// does not serve the kind also answers 404, but that error names no object, or is the generic error that
// client-go builds from an unknown response body.
func isObjectNotFound(err error, name string) bool {
	var status apierrors.APIStatus
	if !apierrors.IsNotFound(err) || !errors.As(err, &status) {
		return false
	}
	details := status.Status().Details
	return details != nil && details.Name == name &&
		!apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse)
}

// isRejectedWrite reports whether the API server rejected a write before storing it. After any other error,
// such as a timeout, a 5xx or a lost connection, the write may have been stored.
func isRejectedWrite(err error) bool {
	for _, is := range []func(error) bool{
		apierrors.IsInvalid,
		apierrors.IsForbidden,
		apierrors.IsUnauthorized,
		apierrors.IsBadRequest,
		apierrors.IsRequestEntityTooLargeError,
		apierrors.IsTooManyRequests,
		apierrors.IsMethodNotSupported,
		apierrors.IsNotAcceptable,
		apierrors.IsUnsupportedMediaType,
	} {
		if is(err) {
			return true
		}
	}
	return false
}

// beingDeletedError returns the error for an object whose deletion is blocked by finalizers. description
// names the object in the message, and resource is its kind as kubectl spells it.
func beingDeletedError(description, resource string, object metav1.Object) error {
	namespaceFlag := ""
	if object.GetNamespace() != "" {
		namespaceFlag = " -n " + object.GetNamespace()
	}
	return fmt.Errorf("%s is being deleted and finalizers %q hold it: remove them (kubectl%s patch %s %s --type=merge -p '{\"metadata\":{\"finalizers\":null}}')",
		description, object.GetFinalizers(), namespaceFlag, resource, object.GetName())
}

// IgnoreNotFound returns nil for [lease.ErrNotFound], and any other error unchanged.
func IgnoreNotFound(err error) error {
	if errors.Is(err, lease.ErrNotFound) {
		return nil
	}
	return err
}
