package admission

import (
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// retentionFaults returns the faults of a StatefulSet's policy for the addresses of its pods. One
// that was there before is not judged. was is nil for a new StatefulSet.
func retentionFaults(is, was *appsv1.StatefulSet) field.ErrorList {
	text := is.Annotations[identity.RetentionAnnotation]
	_, err := identity.ParseRetention(text)
	if err == nil || was != nil && text == was.Annotations[identity.RetentionAnnotation] {
		return nil
	}
	at := field.NewPath("metadata", "annotations").Key(identity.RetentionAnnotation)
	return field.ErrorList{field.Invalid(at, text, err.Error())}
}
