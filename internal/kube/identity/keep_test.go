package identity

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// kept returns a pod with the annotation, and the base of a generated name.
func kept(pod *corev1.Pod, value, generateName string) *corev1.Pod {
	pod.Annotations = map[string]string{KeepAnnotation: value}
	pod.GenerateName = generateName
	return pod
}

func TestAnnotationKeepsTheAddressesOfANameThatStays(t *testing.T) {
	on := AddressKeepingRules{StatefulSets: true}
	const cnpg = "postgresql.cnpg.io/v1"
	ofJob := kept(owned("batch/v1", "Job", "web-join", nil), "true", "web-join-")
	ofJob.Name = "web-join-x2x4z"
	for _, c := range []struct {
		claim  string
		pod    *corev1.Pod
		rules  AddressKeepingRules
		sticky bool
		reason string
	}{
		{"an operator's pod", kept(owned(cnpg, "Cluster", "web", nil), "true", ""), on, true, ""},
		{"the same without the annotation", owned(cnpg, "Cluster", "web", nil), on, false, ""},
		{"a pod of another StatefulSet, which sets generateName too", kept(owned("apps.kruise.io/v1beta1", "StatefulSet", "web", nil), "true", "web-"), on, true, ""},
		{"a StatefulSet's pod, when these keep nothing", kept(owned("apps/v1", "StatefulSet", "web", nil), "true", "web-"), AddressKeepingRules{}, true, ""},
		{"a StatefulSet's pod that is not to keep it", kept(owned("apps/v1", "StatefulSet", "web", nil), "false", "web-"), on, false, ""},
		{"a pod without owner", kept(owned("", "", "", nil), "true", ""), on, false, "bare pod"},
		{"a pod that a pod controls", kept(owned("v1", "Pod", "parent", nil), "true", ""), on, false, "is a pod"},
		{"a pod of an operator's Job", ofJob, on, false, ""},
		{"another value", kept(owned(cnpg, "Cluster", "web", nil), "yes", ""), on, false, `want "true"`},
	} {
		id := c.rules.IdentityOf(c.pod)
		if id.Sticky != c.sticky {
			t.Errorf("%s: %+v, want it sticky: %t", c.claim, id, c.sticky)
		}
		if reason := c.rules.WhyKeepAnnotationIsIgnored(c.pod); c.reason == "" && reason != "" || !strings.Contains(reason, c.reason) {
			t.Errorf("%s: the reason is %q, want %q", c.claim, reason, c.reason)
		}
	}
	pod := kept(owned(cnpg, "Cluster", "web", nil), "true", "")
	pod.OwnerReferences[0].UID = "uid"
	if got, want := on.IdentityOf(pod).EndsWith, (lease.Reference{APIVersion: cnpg, Kind: "Cluster", Name: "web", UID: "uid"}); got != want {
		t.Errorf("it ends with %+v, want %+v", got, want)
	}
	if got := on.IdentityOf(owned("apps/v1", "StatefulSet", "web", nil)); got.EndsWith != (lease.Reference{}) {
		t.Errorf("a StatefulSet's pod ends with %+v, and its replicas tell its end", got.EndsWith)
	}
}

func TestGeneratedNameKeepsNothing(t *testing.T) {
	var rules AddressKeepingRules
	long := strings.Repeat("a", 70) + "-"
	for _, c := range []struct {
		name, generateName string
		want               bool
	}{
		{"web-5d4f-x2x4z", "web-5d4f-", true},
		{long[:58] + "x2x4z", long, true},
		{"web-0", "web-", false},
		{"web-10013", "web-", false}, // 0, 1 and 3 are in no generated name
		{"web-x2x4z", "", false},
		{"other-x2x4z", "web-", false},
	} {
		pod := kept(owned("apps/v1", "ReplicaSet", "web", nil), "true", c.generateName)
		pod.Name = c.name
		got := strings.Contains(rules.WhyKeepAnnotationIsIgnored(pod), "generated")
		if got != c.want || rules.IdentityOf(pod).Sticky == c.want {
			t.Errorf("%s from %s is generated: %t, want %t", c.name, c.generateName, got, c.want)
		}
	}
}
