package identity

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

var (
	kruise = StablePodOwnerKind{APIVersion: "apps.kruise.io/v1beta1", Kind: "StatefulSet", Resource: "statefulsets", Replicas: ".spec.replicas"}
	cnpg   = StablePodOwnerKind{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Resource: "clusters", Pods: ".status.instanceNames"}
	strimz = StablePodOwnerKind{APIVersion: "core.strimzi.io/v1beta2", Kind: "StrimziPodSet", Resource: "strimzipodsets", Pods: ".spec.pods[*].metadata.name"}
)

func TestOwnerSaysWhichPodsItHas(t *testing.T) {
	for _, c := range []struct {
		claim       string
		kind        StablePodOwnerKind
		object      string
		wants, lets string // pods, separated by spaces
	}{
		{"replicas", kruise, `{"spec":{"replicas":2}}`, "web-0 web-1", "web-2 web-9"},
		{"no replicas", kruise, `{"spec":{"replicas":0}}`, "", "web-0"},
		{"a first ordinal", kruise, `{"spec":{"replicas":2,"ordinals":{"start":5}}}`, "web-5 web-6", "web-0 web-4 web-7"},
		{"reserved ordinals", kruise, `{"spec":{"replicas":4,"ordinals":{"start":2},"reserveOrdinals":[1,3]}}`, "web-2 web-4 web-5 web-6", "web-1 web-3 web-7"},
		{"ranges that overlap", kruise, `{"spec":{"replicas":2,"reserveOrdinals":["1-3",2,"3-4"]}}`, "web-0 web-5", "web-1 web-2 web-3 web-4 web-6"},
		{"a huge range", kruise, `{"spec":{"replicas":1,"reserveOrdinals":["0-2147483646"]}}`, "web-2147483647", "web-0 web-2147483646"},
		{"an object without the field", kruise, `{"spec":{}}`, "web-0 web-9", ""},
		{"a name without ordinal", kruise, `{"spec":{"replicas":1}}`, "web-0 web-a", "web-1"},
		{"names", cnpg, `{"status":{"instanceNames":["pg-1","pg-3"]}}`, "pg-1 pg-3", "pg-2"},
		{"no names yet", cnpg, `{"spec":{"instances":3}}`, "pg-1", ""},
		{"an empty list", cnpg, `{"status":{"instanceNames":[]}}`, "pg-1", ""},
		{"names in objects", strimz, `{"spec":{"pods":[{"metadata":{"name":"k-0"}},{"metadata":{"name":"k-2"}}]}}`, "k-0 k-2", "k-1"},
		{"a kind that is not read", StablePodOwnerKind{APIVersion: "a/v1", Kind: "A"}, `{}`, "a-1 b", ""},
	} {
		m, err := c.kind.ParseWantedPods([]byte(c.object))
		if err != nil {
			t.Errorf("%s: %v", c.claim, err)
		}
		for pod := range strings.FieldsSeq(c.wants) {
			if !m.Wants(pod) {
				t.Errorf("%s: it does not want %s", c.claim, pod)
			}
		}
		for pod := range strings.FieldsSeq(c.lets) {
			if m.Wants(pod) {
				t.Errorf("%s: it wants %s", c.claim, pod)
			}
		}
	}
}

func TestOwnerThatCannotBeReadIsAnError(t *testing.T) {
	for object, kind := range map[string]StablePodOwnerKind{
		`{"spec":{"replicas":"two"}}`:                     kruise,
		`{"spec":{"replicas":2,"reserveOrdinals":["a"]}}`: kruise,
		`{"status":{"instanceNames":[{"name":"pg-1"}]}}`:  cnpg,
		`{"status":{"instanceNames":"pg-1"}`:              cnpg,
		`{"spec":{"pods":[{"metadata":{"name":7}}]}}`:     strimz,
	} {
		if m, err := kind.ParseWantedPods([]byte(object)); err == nil {
			t.Errorf("%s gives %+v", object, m)
		}
	}
}

func TestKindIsFoundWhateverItsVersion(t *testing.T) {
	rules := AddressKeepingRules{Kinds: StablePodOwnerKinds{kruise, {APIVersion: "v1", Kind: "ConfigMap"}}}
	for _, c := range []struct {
		apiVersion, kind string
		sticky, counts   bool
	}{
		{"apps.kruise.io/v1alpha1", "StatefulSet", true, true},
		{"apps.kruise.io/v1beta1", "CloneSet", false, false},
		{"apps/v1", "StatefulSet", false, true},
		{"v1", "ConfigMap", true, false},
		{"example.com/v1", "ConfigMap", false, false},
	} {
		if got := rules.IdentityOf(owned(c.apiVersion, c.kind, "web", nil)).Sticky; got != c.sticky {
			t.Errorf("a pod of %s %s keeps its address: %t, want %t", c.apiVersion, c.kind, got, c.sticky)
		}
		if _, got := rules.OwnerKindListingPods(lease.Reference{APIVersion: c.apiVersion, Kind: c.kind}); got != c.counts {
			t.Errorf("%s %s says which pods it has: %t, want %t", c.apiVersion, c.kind, got, c.counts)
		}
	}
}

func TestIncompleteKindIsRefusedByName(t *testing.T) {
	if err := (StablePodOwnerKinds{kruise, cnpg, strimz, {APIVersion: "v1", Kind: "ConfigMap"}}).Validate(); err != nil {
		t.Error(err)
	}
	other := kruise
	other.APIVersion = "apps.kruise.io/v1alpha1"
	for word, kinds := range map[string]StablePodOwnerKinds{
		"apiVersion":        {{Kind: "Cluster"}},
		"enableStatefulSet": {{APIVersion: "apps/v1", Kind: "StatefulSet"}},
		"resource":          {{APIVersion: "a/v1", Kind: "A", Pods: ".status.pods"}},
		"name one":          {{APIVersion: "a/v1", Kind: "A", Resource: "as", Pods: ".a", Replicas: ".b"}},
		"like .spec":        {{APIVersion: "a/v1", Kind: "A", Resource: "as", Replicas: "spec.replicas"}},
		"unterminated":      {{APIVersion: "a/v1", Kind: "A", Resource: "as", Pods: ".spec.pods[*"}},
		"[1]: StatefulSet":  {kruise, other},
	} {
		if err := kinds.Validate(); err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("%+v: %v; want an error that says %s", kinds, err, word)
		}
	}
}
