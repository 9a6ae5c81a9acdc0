package identity

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// KeepAnnotation of a pod says whether the next pod of its name gets its addresses: "true" for a pod
// of any owner, "false" for one that would otherwise keep them.
const KeepAnnotation = "holdfast.dev/keep-address"

// maxReference bounds each part of an owner reference that is stored with an address. The API server does not, and no
// object has a longer name.
const maxReference = 253

// endOf returns the object with whose end the pod's name ends: its controller. If the name cannot
// keep an address, endOf returns the reason.
func endOf(pod *corev1.Pod) (end lease.Reference, reason string) {
	owner := metav1.GetControllerOf(pod)
	switch {
	case owner == nil:
		return end, "it is a bare pod, without an owner whose deletion would release the address"
	case owner.Kind == "Pod" && owner.APIVersion == "v1":
		return end, "its owner is a pod, which may not outlive it"
	case len(content.IsPathSegmentName(owner.Name)) > 0 || max(len(owner.APIVersion), len(owner.Kind), len(owner.Name), len(owner.UID)) > maxReference:
		return end, "its owner reference names no object that can exist"
	case isGenerated(pod):
		return end, "its name was generated, and no other pod gets that name"
	}
	return lease.Reference{APIVersion: owner.APIVersion, Kind: owner.Kind, Name: owner.Name, UID: string(owner.UID)}, ""
}

// NotKept returns why a pod does not keep its addresses although its annotation asks for it, or an
// empty text. Operators pass the annotation on to their Jobs too, which is no mistake.
func (r Rules) NotKept(pod *corev1.Pod) string {
	switch pod.Annotations[KeepAnnotation] {
	case "", "false":
		return ""
	case "true":
		if owner := metav1.GetControllerOf(pod); r.Of(pod).Sticky || owner != nil && owner.Kind == "Job" {
			return ""
		}
		_, reason := endOf(pod)
		return reason
	}
	return `want "true" or "false"`
}

// The name that the API server generates is [metav1.ObjectMeta.GenerateName], cut off to 58
// characters, and five of these (names.SimpleNameGenerator of k8s.io/apiserver).
const (
	generatedLetters = "bcdfghjklmnpqrstvwxz2456789"
	generatedLength  = 5
	maxGeneratedBase = 58
)

// isGenerated reports whether the API server, or a controller in the same way, has generated the
// pod's name. The field alone does not tell: StatefulSets set it too.
func isGenerated(pod *corev1.Pod) bool {
	base := pod.GenerateName[:min(len(pod.GenerateName), maxGeneratedBase)]
	end, ok := strings.CutPrefix(pod.Name, base)
	return base != "" && ok && len(end) == generatedLength && strings.Trim(end, generatedLetters) == ""
}

// Ordinal returns the ordinal of a pod that has a controller and a name that stays.
func Ordinal(pod *corev1.Pod) (ordinal int32, ok bool) {
	if _, reason := endOf(pod); reason != "" {
		return 0, false
	}
	_, ordinal, ok = SplitPodName(pod.Name)
	return ordinal, ok
}
