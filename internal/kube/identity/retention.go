package identity

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// RetentionAnnotation is the StatefulSet annotation that holds its address retention policy, in YAML or JSON.
// It has the keys and values of Kubernetes' persistentVolumeClaimRetentionPolicy (KEP-1847).
const RetentionAnnotation = "holdfast.dev/address-retention"

// exampleRetentionPolicy shows a valid policy in error messages.
const exampleRetentionPolicy = "{whenScaled: Retain, whenDeleted: Retain}, where Delete is the default of each"

// These are the keys of a retention policy.
const (
	retentionKeyWhenScaled  = "whenScaled"
	retentionKeyWhenDeleted = "whenDeleted"
)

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
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		retain, known := parseRetentionAction(fields[key])
		switch {
		case key != retentionKeyWhenScaled && key != retentionKeyWhenDeleted:
			faults = append(faults, fmt.Sprintf("unknown key %q", key))
		case !known:
			value, _ := json.Marshal(fields[key]) // Marshaling cannot fail: the value was decoded from JSON.
			faults = append(faults, fmt.Sprintf("unknown value %s of %s", value, key))
		case key == retentionKeyWhenScaled:
			p.WhenScaled = retain
		default:
			p.WhenDeleted = retain
		}
	}
	if len(faults) > 0 {
		return p, fmt.Errorf("%s: want %s", strings.Join(faults, ", "), exampleRetentionPolicy)
	}
	return p, nil
}

// parseRetentionAction decodes Retain or Delete.
func parseRetentionAction(value any) (retain, known bool) {
	switch value {
	case string(appsv1.RetainPersistentVolumeClaimRetentionPolicyType):
		return true, true
	case string(appsv1.DeletePersistentVolumeClaimRetentionPolicyType):
		return false, true
	}
	return false, false
}
