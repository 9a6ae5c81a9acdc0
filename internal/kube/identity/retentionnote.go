package identity

import (
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// These annotations of a SpiderEndpoint store a copy of its StatefulSet's address retention policy, see
// [EndpointRetentionAnnotations].
const (
	RetainedAfterAnnotation  = "holdfast.dev/retained-after"
	RetainedSinceAnnotation  = "holdfast.dev/retained-since"
	retainedOrphanAnnotation = "holdfast.dev/retained-orphan"
)

// StatefulSetRetention is the retention policy of a StatefulSet together with the StatefulSet's UID. The zero
// value stands for a StatefulSet that does not exist.
type StatefulSetRetention struct {
	UID string
	RetentionPolicy
}

// RetentionOf returns the retention policy of a StatefulSet. If the annotation is partly invalid, its valid
// settings apply.
//
// Kubernetes keeps the volumes of a StatefulSet that is deleted with --cascade=orphan, regardless of
// whenDeleted. In the same way, such a deletion keeps the addresses that whenScaled retains. It keeps all other
// addresses for a limited time (orphan.go).
func RetentionOf(set *appsv1.StatefulSet) StatefulSetRetention {
	s := StatefulSetRetention{UID: string(set.UID)}
	if text, ok := set.Annotations[RetentionAnnotation]; ok {
		s.RetentionPolicy, _ = ParseRetention(text)
	}
	if slices.Contains(set.Finalizers, metav1.FinalizerOrphanDependents) {
		s.WhenDeleted = s.WhenDeleted || s.WhenScaled
		s.WhenOrphaned = set.DeletionTimestamp != nil
	}
	return s
}

// AfterStatefulSetDeletion returns the policy that applies after the StatefulSet's deletion. A deleted
// StatefulSet is treated as scaled to zero, with WhenDeleted in the place of WhenScaled.
func (s StatefulSetRetention) AfterStatefulSetDeletion() StatefulSetRetention {
	s.WhenScaled = s.WhenDeleted
	return s
}

// EndpointRetentionAnnotations is a copy of a StatefulSet's address retention policy that outlives the
// StatefulSet. It is stored in annotations of each pod's SpiderEndpoint.
type EndpointRetentionAnnotations struct {
	// After is the UID of the StatefulSet, if the addresses are to be kept after its deletion. It is empty if
	// they are released when the StatefulSet is deleted, and [AfterOrphaning] if they are kept for a limited time.
	After string
	// Since is the time since which the addresses have been retained although no StatefulSet wants the pod.
	// It is empty while the pod is wanted. The time limit for orphaned pods counts from it.
	Since string
	// Orphan names the orphaned pod whose addresses have been retained since then. The agent's record of that
	// orphaning counts no more, so a retention that has ended does not begin again.
	Orphan string
}

// RetentionAnnotationsOf reads the copy of a StatefulSet's address retention policy from the annotations of a
// SpiderEndpoint.
func RetentionAnnotationsOf(endpoint metav1.Object) EndpointRetentionAnnotations {
	of := endpoint.GetAnnotations()
	return EndpointRetentionAnnotations{After: of[RetainedAfterAnnotation], Since: of[RetainedSinceAnnotation], Orphan: of[retainedOrphanAnnotation]}
}

// Patch returns the annotations for a merge patch, in which nil removes one.
func (a EndpointRetentionAnnotations) Patch() map[string]*string {
	patch := map[string]*string{RetainedAfterAnnotation: &a.After, RetainedSinceAnnotation: &a.Since, retainedOrphanAnnotation: &a.Orphan}
	for key, value := range patch {
		if *value == "" {
			patch[key] = nil
		}
	}
	return patch
}

// KeepsRemovedPodAddresses reports whether a pod outside the StatefulSet's ordinals keeps its addresses.
// after is the StatefulSet UID stored in the pod's SpiderEndpoint ([EndpointRetentionAnnotations].After).
// That UID may belong to an earlier StatefulSet of the same name. The current StatefulSet has then never had
// this pod, so the pod does not count as scaled down.
func (s StatefulSetRetention) KeepsRemovedPodAddresses(after string) bool {
	if s.WhenOrphaned {
		return true
	}
	if s.UID == "" {
		return after != ""
	}
	keptFromEarlierSet := s.WhenDeleted && after != "" && after != AfterOrphaning && after != s.UID
	return s.WhenScaled || keptFromEarlierSet
}

// DesiredAnnotations returns the retention annotations that a pod's SpiderEndpoint should have under this
// policy. was holds the current annotations. wanted is set if the pod's ordinal is within the StatefulSet's
// replicas.
func (s StatefulSetRetention) DesiredAnnotations(was EndpointRetentionAnnotations, wanted bool, now time.Time) EndpointRetentionAnnotations {
	next := was
	switch {
	case s.UID == "" && was.hasOrphanRetentionExpired(now):
		next.After = ""
	case s.UID == "" && was.After+was.Orphan != "":
	case s.UID == "" && s.WhenOrphaned:
		next.After, next.Since = AfterOrphaning, "" // The time is that of an earlier retention.
	case s.WhenOrphaned && !s.WhenDeleted:
		next.After = AfterOrphaning
	case !s.WhenDeleted:
		next.After = ""
	case was.After == AfterOrphaning && !wanted && !s.WhenScaled:
		next.After = "" // The StatefulSet has returned with fewer replicas.
	case wanted || was.After == "" || was.After == AfterOrphaning:
		next.After = s.UID
	}
	switch {
	case wanted:
		next.Since = ""
	case next.Since == "" && s.KeepsRemovedPodAddresses(next.After):
		next.Since = now.UTC().Format(time.RFC3339)
	}
	return next
}
