package identity

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A StatefulSet that is deleted with --cascade=orphan is usually created again, so its pods keep their addresses
// for a while. Two programs record such a deletion in the SpiderEndpoints, so that either may be down. The
// controller sees the StatefulSet's finalizer, and writes [AfterOrphaning]. An agent sees a pod lose its owner,
// and writes the pod itself as the owner.

const (
	// AfterOrphaning is the value of [RetainedAfterAnnotation] for a pod that its StatefulSet has orphaned. A
	// controller of an earlier release takes it for a UID, and keeps the addresses until the StatefulSet returns.
	AfterOrphaning = "orphaned"
	// OrphanRetentionPeriod is how long the addresses of orphaned pods wait for their StatefulSet.
	OrphanRetentionPeriod = 7 * 24 * time.Hour
	// OwnerKindOfBarePod is the kind that [TopOwner] returns for a bare pod.
	OwnerKindOfBarePod = "Pod"
)

// RetainedAfter returns [EndpointRetentionAnnotations].After of a SpiderEndpoint. It returns [AfterOrphaning] if
// only the agent has recorded so far that the pod was orphaned. ownerKind and podUID are from the endpoint's status.
func RetainedAfter(endpoint metav1.Object, ownerKind, podUID string) string {
	noted, orphan := RetentionAnnotationsOf(endpoint), OrphanNote(ownerKind, podUID)
	if orphan != "" && orphan != noted.Orphan && noted.After == "" && len(endpoint.GetOwnerReferences()) == 0 {
		return AfterOrphaning
	}
	return noted.After
}

// OrphanNote returns [EndpointRetentionAnnotations].Orphan for the pod of an endpoint, or "" if that pod has an owner.
func OrphanNote(ownerKind, podUID string) string {
	if ownerKind != OwnerKindOfBarePod {
		return ""
	}
	return "pod/" + podUID
}

// hasOrphanRetentionExpired reports whether an orphaned pod's addresses have waited long enough for the
// StatefulSet.
func (a EndpointRetentionAnnotations) hasOrphanRetentionExpired(now time.Time) bool {
	since, err := time.Parse(time.RFC3339, a.Since)
	return a.After == AfterOrphaning && err == nil && now.Sub(since) > OrphanRetentionPeriod
}
