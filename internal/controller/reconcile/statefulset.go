package reconcile

import (
	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// StatefulSet is the form in which a StatefulSet is cached.
type StatefulSet struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	Ordinals  identity.StatefulSetOrdinals
	Retention identity.StatefulSetRetention
	// Policy is what [identity.RetentionAnnotation] asks for, and PolicyFault says why that annotation is invalid.
	Policy      identity.RetentionPolicy
	PolicyFault string
}

func decodeStatefulSet(stored *appsv1.StatefulSet) *StatefulSet {
	set := &StatefulSet{ObjectMeta: bounded.Meta(&stored.ObjectMeta), Ordinals: identity.StatefulSetOrdinalsOf(stored), Retention: identity.RetentionOf(stored)}
	if text, ok := stored.Annotations[identity.RetentionAnnotation]; ok {
		var err error
		if set.Policy, err = identity.ParseRetention(text); err != nil {
			set.PolicyFault = bounded.Shorten(err.Error(), bounded.MessageBytes)
		}
	}
	return set
}

// Invalidate marks a StatefulSet that could not be decoded. It retains all addresses.
func (s *StatefulSet) Invalidate(reason error) {
	s.Retention = identity.StatefulSetRetention{UID: string(s.UID), WhenScaled: true, WhenDeleted: true}
	s.PolicyFault = reason.Error()
}

// DeepCopyObject implements [runtime.Object].
func (s *StatefulSet) DeepCopyObject() runtime.Object {
	c := *s
	s.DeepCopyInto(&c.ObjectMeta)
	return &c
}
