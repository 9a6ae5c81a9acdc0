package reconcile

import (
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/lease"
)

// WrapIfWriteConflict classifies the error of a write that was conditional on a resourceVersion. If the object has
// changed since it was read, the result wraps [lease.ErrConflict], and the caller should read it again.
func WrapIfWriteConflict(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) {
		return fmt.Errorf("%w: %w", lease.ErrConflict, err)
	}
	return err
}
