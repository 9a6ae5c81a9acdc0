package cluster

import (
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// wrapReadError wraps the error of a read, if any, and adds [lease.ErrNotFound] if the named object does not exist.
func wrapReadError(err error, description, name string) error {
	switch {
	case err == nil:
		return nil
	case IsObjectNotFound(err, name):
		return fmt.Errorf("read %s: %w: %w", description, lease.ErrNotFound, err)
	}
	return fmt.Errorf("read %s: %w", description, err)
}

// verbCreate is the one verb by which wrapWriteError judges an error differently.
const verbCreate = "create"

// wrapWriteError wraps the error of a write of the named object, if any. If the write definitely had no effect, the
// result also wraps [lease.ErrConflict], [lease.ErrInvalid] or [lease.ErrRefused].
func wrapWriteError(err error, verb, description, name string) error {
	if err == nil {
		return nil
	}
	isConflict := apierrors.IsConflict(err) || IsObjectNotFound(err, name)
	if verb == verbCreate { // A 404 then means that the namespace or the kind is missing.
		isConflict = apierrors.IsAlreadyExists(err)
	}
	switch {
	case isConflict:
		err = fmt.Errorf("%w: %w", lease.ErrConflict, err)
	case apierrors.IsInvalid(err):
		err = fmt.Errorf("%w: %w", lease.ErrInvalid, err)
	case isRejectedWrite(err):
		err = fmt.Errorf("%w: %w", lease.ErrRefused, err)
	}
	return fmt.Errorf("%s %s: %w", verb, description, err)
}

// IsObjectNotFound reports whether the error means that the named object does not exist. An API server that
// does not serve the kind also answers 404, but that error names no object, or is the generic error that
// client-go builds from an unknown response body.
func IsObjectNotFound(err error, name string) bool {
	var status apierrors.APIStatus
	if !apierrors.IsNotFound(err) || !errors.As(err, &status) {
		return false
	}
	details := status.Status().Details
	return details != nil && details.Name == name &&
		!apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse)
}

// isRejectedWrite reports whether the API server rejected a valid write before storing it. After a timeout, a 5xx or
// a lost connection, the write may have been stored.
func isRejectedWrite(err error) bool {
	return slices.ContainsFunc([]func(error) bool{
		apierrors.IsNotFound,
		apierrors.IsForbidden,
		apierrors.IsUnauthorized,
		apierrors.IsBadRequest,
		apierrors.IsRequestEntityTooLargeError,
		apierrors.IsTooManyRequests,
		apierrors.IsMethodNotSupported,
		apierrors.IsNotAcceptable,
		apierrors.IsUnsupportedMediaType,
	}, func(is func(error) bool) bool { return is(err) })
}

// beingDeletedError is for an object whose deletion is blocked by finalizers. resource is its kind as kubectl spells it.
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
