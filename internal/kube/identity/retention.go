package identity

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// RetentionAnnotation is the StatefulSet annotation that holds its address retention policy, in YAML or JSON.
// It has the keys and values of Kubernetes' persistentVolumeClaimRetentionPolicy (KEP-1847).
const RetentionAnnotation = "holdfast.dev/address-retention"

const exampleRetentionPolicy = "{whenScaled: Retain, whenDeleted: Retain}, where Delete is the default of each"

// RetentionPolicy says when a StatefulSet's addresses stay pinned although their pods will not be recreated.
type RetentionPolicy struct {
	// WhenScaled keeps the addresses of the pods that a scale-down removes.
	WhenScaled bool
	// WhenDeleted keeps the addresses of all pods after the StatefulSet is deleted.
	WhenDeleted bool
	// WhenOrphaned keeps the addresses of all pods for [OrphanRetentionPeriod]. No annotation sets it: it is set
	// for a StatefulSet that is deleted with --cascade=orphan.
	WhenOrphaned bool
}

// ParseRetention parses the value of [RetentionAnnotation]. The error names all unknown keys and values in
// one line. Even with an error, the returned policy contains the valid settings. A text that is too
// large to be read may ask for anything, so its policy retains all addresses.
func ParseRetention(text string) (RetentionPolicy, error) {
	var p RetentionPolicy
	var fields map[string]any
	switch err := bounded.YAML(text, &fields); {
	case bounded.IsExceeded(err):
		return RetentionPolicy{WhenScaled: true, WhenDeleted: true}, fmt.Errorf("%w, and so counts as Retain: want %s", err, exampleRetentionPolicy)
	case err != nil:
		return p, fmt.Errorf("is not valid: want %s", exampleRetentionPolicy)
	}
	var faults []string
	settings := map[string]*bool{"whenScaled": &p.WhenScaled, "whenDeleted": &p.WhenDeleted}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		switch retains := settings[key]; {
		case retains == nil:
			faults = append(faults, fmt.Sprintf("unknown key %q", key))
		case fields[key] == "Retain":
			*retains = true
		case fields[key] != "Delete":
			value, _ := json.Marshal(fields[key]) // Marshaling cannot fail: the value was decoded from JSON.
			faults = append(faults, fmt.Sprintf("unknown value %s of %s", value, key))
		}
	}
	if len(faults) > 0 {
		return p, fmt.Errorf("%s: want %s", strings.Join(faults, ", "), exampleRetentionPolicy)
	}
	return p, nil
}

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
// addresses for a limited time ([OrphanRetentionPeriod]).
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

// A StatefulSet that is deleted with --cascade=orphan is usually created again, so its pods keep their addresses
// for a while. Two programs record such a deletion in the SpiderEndpoints, so that either may be down. The
// controller sees the StatefulSet's finalizer, and writes [AfterOrphaning]. An agent sees a pod lose its owner,
// and writes the pod itself as the owner.

const (
	// AfterOrphaning is the value of [RetainedAfterAnnotation] for a pod that its StatefulSet has orphaned.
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

func (a EndpointRetentionAnnotations) hasOrphanRetentionExpired(now time.Time) bool {
	since, err := time.Parse(time.RFC3339, a.Since)
	return a.After == AfterOrphaning && err == nil && now.Sub(since) > OrphanRetentionPeriod
}
