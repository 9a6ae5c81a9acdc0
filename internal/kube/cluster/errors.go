package cluster

import (
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// readError marks the error of a read of the named object: [lease.ErrNotFound]
// or nothing.
func readError(err error, what, name string) error {
	if absent(err, name) {
		return fmt.Errorf("read %s: %w: %w", what, lease.ErrNotFound, err)
	}
	return fmt.Errorf("read %s: %w", what, err)
}

// createError marks the error of a creation.
func createError(err error, what string) error {
	switch {
	case apierrors.IsAlreadyExists(err):
		return fmt.Errorf("create %s: %w: %w", what, lease.ErrConflict, err)
	case apierrors.IsNotFound(err), refused(err): // no such namespace, or kind
		return fmt.Errorf("create %s: %w: %w", what, refusal(err), err)
	}
	return fmt.Errorf("create %s: %w", what, err)
}

// changeError marks the error of an update or a removal of the named object. verb is for the
// message.
func changeError(err error, verb, what, name string) error {
	switch {
	case apierrors.IsConflict(err), absent(err, name):
		return fmt.Errorf("%s %s: %w: %w", verb, what, lease.ErrConflict, err)
	case apierrors.IsNotFound(err), refused(err):
		return fmt.Errorf("%s %s: %w: %w", verb, what, refusal(err), err)
	}
	return fmt.Errorf("%s %s: %w", verb, what, err)
}

// refusal returns the error of package lease for a write that was refused.
func refusal(err error) error {
	if apierrors.IsInvalid(err) {
		return lease.ErrInvalid
	}
	return lease.ErrRefused
}

// absent reports whether the error means that the named object does not exist. A 404 of an
// API server that does not serve the kind names no object, or is the generic error that
// client-go makes of an unknown body.
func absent(err error, name string) bool {
	var status apierrors.APIStatus
	if !apierrors.IsNotFound(err) || !errors.As(err, &status) {
		return false
	}
	details := status.Status().Details
	return details != nil && details.Name == name &&
		!apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse)
}

// refused reports whether the API server rejected a write before it was stored. After any
// other error, the write may have been stored: timeouts, 5xx, lost connections.
func refused(err error) bool {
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

// errDeleting is the error of an object that is being deleted. The parameter what names
// the object for messages, and resource is its kind as kubectl takes it.
func errDeleting(what, resource string, object metav1.Object) error {
	in := ""
	if object.GetNamespace() != "" {
		in = " -n " + object.GetNamespace()
	}
	return fmt.Errorf("%s is being deleted and finalizers %q hold it: remove them (kubectl%s patch %s %s --type=merge -p '{\"metadata\":{\"finalizers\":null}}')",
		what, object.GetFinalizers(), in, resource, object.GetName())
}

// IgnoreNotFound returns nil for [lease.ErrNotFound], and any other error unchanged.
func IgnoreNotFound(err error) error {
	if errors.Is(err, lease.ErrNotFound) {
		return nil
	}
	return err
}
