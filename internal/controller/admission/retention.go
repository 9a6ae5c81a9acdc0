package admission

import (
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// retentionPolicyErrors validates a StatefulSet's retention policy for addresses. An unchanged policy always
// passes. was is nil for a new StatefulSet.
func retentionPolicyErrors(is, was *appsv1.StatefulSet) field.ErrorList {
	text := is.Annotations[identity.RetentionAnnotation]
	_, err := identity.ParseRetention(text)
	unchanged := was != nil && text == was.Annotations[identity.RetentionAnnotation]
	if err == nil || unchanged {
		return nil
	}
	at := field.NewPath("metadata", "annotations").Key(identity.RetentionAnnotation)
	return field.ErrorList{field.Invalid(at, text, err.Error())}
}
