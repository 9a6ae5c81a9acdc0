package identity

import (
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
)

func TestPolicyHasTheWordsOfKubernetes(t *testing.T) {
	for text, want := range map[string]RetentionPolicy{
		"": {},
		"{whenScaled: Retain, whenDeleted: Retain}": {WhenScaled: true, WhenDeleted: true},
		`{"whenDeleted": "Retain"}`:                 {WhenDeleted: true},
		"whenScaled: Retain\nwhenDeleted: Delete\n": {WhenScaled: true},
		"{}": {},
		"{whenScaled: &r Retain, whenDeleted: *r}": {WhenScaled: true, WhenDeleted: true},
	} {
		if got, err := ParseRetention(text); err != nil || got != want {
			t.Errorf("%q is %+v, %v, want %+v", text, got, err, want)
		}
	}
}

func TestFaultIsNamedAndTheRestOfThePolicyCounts(t *testing.T) {
	for text, want := range map[string]struct {
		RetentionPolicy
		fault string
	}{
		"{whenScalde: Retain, whenDeleted: Retain}": {RetentionPolicy{WhenDeleted: true}, `unknown key "whenScalde"`},
		"{whenscaled: Retain}":                      {RetentionPolicy{}, `unknown key "whenscaled"`},
		"{whenScaled: retain, whenDeleted: Retain}": {RetentionPolicy{WhenDeleted: true}, `unknown value "retain" of whenScaled`},
		"{whenScaled: true}":                        {RetentionPolicy{}, "unknown value true of whenScaled"},
		"{whenScaled: }":                            {RetentionPolicy{}, "unknown value null of whenScaled"},
		"{whenScaled: Retain, whenScaled: Retain}":  {RetentionPolicy{}, "is not valid"},
		"Retain":               {RetentionPolicy{}, "is not valid"},
		"{whenScaled: Retain":  {RetentionPolicy{}, "is not valid"},
		"[whenScaled, Retain]": {RetentionPolicy{}, "is not valid"},
		`{a: 1, "\e[2J": 1}`:   {RetentionPolicy{}, `unknown key "\x1b[2J", unknown key "a"`},
	} {
		got, err := ParseRetention(text)
		if err == nil || got != want.RetentionPolicy || !strings.HasPrefix(err.Error(), want.fault) || strings.ContainsAny(err.Error(), "\n\x1b") {
			t.Errorf("%q is %+v with the fault %v, want %+v with %s", text, got, err, want.RetentionPolicy, want.fault)
		}
	}
}

func TestOrdinalThatIsNotWantedKeepsItsAddresses(t *testing.T) {
	scaled, deleted := RetentionPolicy{WhenScaled: true}, RetentionPolicy{WhenDeleted: true}
	for claim, test := range map[string]struct {
		set   StatefulSetRetention
		after string
		want  bool
	}{
		"by default not": {StatefulSetRetention{UID: "a"}, "", false},
		"above the replica count, with whenScaled":            {StatefulSetRetention{UID: "a", RetentionPolicy: scaled}, "", true},
		"above the replica count, not with whenDeleted":       {StatefulSetRetention{UID: "a", RetentionPolicy: deleted}, "a", false},
		"after the deletion, with whenDeleted":                {StatefulSetRetention{}, "a", true},
		"after the deletion, not by default":                  {StatefulSetRetention{}, "", false},
		"of a deleted StatefulSet that is there again":        {StatefulSetRetention{UID: "b", RetentionPolicy: deleted}, "a", true},
		"not if the new StatefulSet does not keep it":         {StatefulSetRetention{UID: "b"}, "a", false},
		"after the deletion, although its note is not stored": {StatefulSetRetention{UID: "a", RetentionPolicy: deleted}.AfterStatefulSetDeletion(), "", true},
		"after the deletion, not with whenScaled alone":       {StatefulSetRetention{UID: "a", RetentionPolicy: scaled}.AfterStatefulSetDeletion(), "", false},
	} {
		if got := test.set.KeepsRemovedPodAddresses(test.after); got != test.want {
			t.Errorf("%s: %t", claim, got)
		}
	}
}

func TestEndpointNotesThePolicyBeforeTheDeletion(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	const at, before = "2026-03-01T12:00:00Z", "2026-02-01T12:00:00Z"
	both := RetentionPolicy{WhenScaled: true, WhenDeleted: true}
	for claim, test := range map[string]struct {
		set    StatefulSetRetention
		was    EndpointRetentionAnnotations
		wanted bool
		want   EndpointRetentionAnnotations
	}{
		"nothing by default":                         {StatefulSetRetention{UID: "a"}, EndpointRetentionAnnotations{}, true, EndpointRetentionAnnotations{}},
		"the StatefulSet that keeps it":              {StatefulSetRetention{UID: "a", RetentionPolicy: both}, EndpointRetentionAnnotations{}, true, EndpointRetentionAnnotations{After: "a"}},
		"since when no pod is wanted":                {StatefulSetRetention{UID: "a", RetentionPolicy: both}, EndpointRetentionAnnotations{After: "a"}, false, EndpointRetentionAnnotations{After: "a", Since: at}},
		"not anew at each look":                      {StatefulSetRetention{UID: "a", RetentionPolicy: both}, EndpointRetentionAnnotations{After: "a", Since: before}, false, EndpointRetentionAnnotations{After: "a", Since: before}},
		"that a pod is wanted again":                 {StatefulSetRetention{UID: "a", RetentionPolicy: both}, EndpointRetentionAnnotations{After: "a", Since: before}, true, EndpointRetentionAnnotations{After: "a"}},
		"nothing of a deletion with whenScaled":      {StatefulSetRetention{UID: "a", WhenScaled: true}, EndpointRetentionAnnotations{}, false, EndpointRetentionAnnotations{Since: at}},
		"that the policy was removed":                {StatefulSetRetention{UID: "a"}, EndpointRetentionAnnotations{After: "a"}, true, EndpointRetentionAnnotations{}},
		"the deletion":                               {StatefulSetRetention{}, EndpointRetentionAnnotations{After: "a"}, false, EndpointRetentionAnnotations{After: "a", Since: at}},
		"nothing after a deletion by default":        {StatefulSetRetention{}, EndpointRetentionAnnotations{}, false, EndpointRetentionAnnotations{}},
		"the earlier StatefulSet, until a pod is":    {StatefulSetRetention{UID: "b", RetentionPolicy: both}, EndpointRetentionAnnotations{After: "a", Since: before}, false, EndpointRetentionAnnotations{After: "a", Since: before}},
		"the StatefulSet of the pod that is again":   {StatefulSetRetention{UID: "b", RetentionPolicy: both}, EndpointRetentionAnnotations{After: "a", Since: before}, true, EndpointRetentionAnnotations{After: "b"}},
		"a policy that was set with the scaling":     {StatefulSetRetention{UID: "a", RetentionPolicy: both}, EndpointRetentionAnnotations{}, false, EndpointRetentionAnnotations{After: "a", Since: at}},
		"a policy that was set before the deletion":  {StatefulSetRetention{UID: "a", RetentionPolicy: both}.AfterStatefulSetDeletion(), EndpointRetentionAnnotations{}, false, EndpointRetentionAnnotations{After: "a", Since: at}},
		"a policy that was removed just before that": {StatefulSetRetention{UID: "a"}.AfterStatefulSetDeletion(), EndpointRetentionAnnotations{After: "a"}, false, EndpointRetentionAnnotations{}},
	} {
		if got := test.set.DesiredAnnotations(test.was, test.wanted, now); got != test.want {
			t.Errorf("%s: %+v, want %+v", claim, got, test.want)
		}
	}
}

func TestOrphaningDeletionKeepsWhatTheStatefulSetKept(t *testing.T) {
	set := &appsv1.StatefulSet{
		UID: types.UID("a"), Finalizers: []string{metav1.FinalizerOrphanDependents},
		Annotations: map[string]string{RetentionAnnotation: "{whenScaled: Retain}"}}
	if !RetentionOf(set).WhenDeleted {
		t.Error("the addresses that it has kept are given back")
	}
	set.Annotations = nil
	if (RetentionOf(set) != StatefulSetRetention{UID: "a"}) {
		t.Error("a StatefulSet without policy keeps addresses")
	}
}

func TestPolicyBeyondALimitCostsLittleAndRetainsAll(t *testing.T) {
	for name, text := range map[string]string{
		"many aliases of a long anchor": "{a: &a " + strings.Repeat("x", 4<<10) + ", b: [" + strings.Repeat("*a,", 4<<10) + "]}",
		"aliases of aliases":            "{a: &a " + strings.Repeat("x", 400) + ", b: &b [" + strings.Repeat("*a,", 80) + "], c: [" + strings.Repeat("*b,", 80) + "]}",
		"a long comment":                "whenScaled: Retain #" + strings.Repeat("x", 255<<10),
	} {
		boundedtest.AllocatesAtMost(t, 64<<10, func() {
			if got, err := ParseRetention(text); !bounded.IsExceeded(err) || !got.WhenScaled || !got.WhenDeleted {
				t.Errorf("%s: the policy is %+v, with the fault %.200v", name, got, err)
			}
		})
	}
}
