package reconcile

import (
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/lease"
)

// WriteError returns the error of a write that was guarded by the version read before.
// It is a [lease.ErrConflict] if the object has changed since: then reading it again
// helps.
func WriteError(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) {
		return fmt.Errorf("%w: %w", lease.ErrConflict, err)
	}
	return err
}
