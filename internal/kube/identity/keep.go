package identity

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// KeepAnnotation is the pod annotation that decides whether the next pod of the same name gets this pod's
// addresses. "true" turns that on for a pod of any owner, and "false" turns it off for a pod that would
// otherwise keep them.
const KeepAnnotation = "holdfast.dev/keep-address"

// maxOwnerFieldLength is the maximum length of each field of an owner reference that is stored with an
// address. The API server does not limit these fields, but no object has a longer name.
const maxOwnerFieldLength = 253

// stableOwnerOf returns the pod's controller, whose deletion releases the addresses kept for the pod's name.
// If the pod cannot keep addresses, the function returns the reason instead.
func stableOwnerOf(pod *corev1.Pod) (stableOwner lease.Reference, reason string) {
	owner := metav1.GetControllerOf(pod)
	switch {
	case owner == nil:
		return stableOwner, "it is a bare pod, without an owner whose deletion would release the address"
	case owner.Kind == "Pod" && owner.APIVersion == "v1":
		return stableOwner, "its owner is a pod, which may not outlive it"
	case len(content.IsPathSegmentName(owner.Name)) > 0 ||
		max(len(owner.APIVersion), len(owner.Kind), len(owner.Name), len(owner.UID)) > maxOwnerFieldLength:
		return stableOwner, "its owner reference names no object that can exist"
	case hasGeneratedName(pod):
		return stableOwner, "its name was generated, and no other pod gets that name"
	}
	return lease.Reference{APIVersion: owner.APIVersion, Kind: owner.Kind, Name: owner.Name, UID: string(owner.UID)}, ""
}

// WhyKeepAnnotationIsIgnored returns why a pod does not keep its addresses although [KeepAnnotation] asks for
// that, or an empty string. The string is also empty for the pod of a Job. Operators copy the annotation to
// their Jobs too, and that deserves no warning.
func (r AddressKeepingRules) WhyKeepAnnotationIsIgnored(pod *corev1.Pod) string {
	switch pod.Annotations[KeepAnnotation] {
	case "", "false":
		return ""
	case "true":
		owner := metav1.GetControllerOf(pod)
		ofJob := owner != nil && owner.Kind == "Job"
		if r.IdentityOf(pod).Sticky || ofJob {
			return ""
		}
		_, reason := stableOwnerOf(pod)
		return reason
	}
	return `want "true" or "false"`
}

// The API server generates a name by cutting [metav1.ObjectMeta.GenerateName] to 58 characters and appending
// five random characters (names.SimpleNameGenerator of k8s.io/apiserver).
const (
	randomSuffixLetters   = "bcdfghjklmnpqrstvwxz2456789"
	randomSuffixLength    = 5
	maxGenerateNameLength = 58
)

// hasGeneratedName reports whether the pod's name has a random suffix, added by the API server or by a
// controller that uses the same scheme. metadata.generateName alone does not show that, because StatefulSets
// set it too.
func hasGeneratedName(pod *corev1.Pod) bool {
	base := pod.GenerateName[:min(len(pod.GenerateName), maxGenerateNameLength)]
	end, ok := strings.CutPrefix(pod.Name, base)
	return base != "" && ok && len(end) == randomSuffixLength && strings.Trim(end, randomSuffixLetters) == ""
}

// Ordinal returns the number at the end of a pod's name. ok is true only for a StatefulSet's pod, or one with a controller and a
// stable name. A pod that runs a virtual machine of a VirtualMachinePool has the ordinal of that machine.
func Ordinal(pod *corev1.Pod) (ordinal int32, ok bool) {
	if machine, ok := VirtualMachineNameOf(pod); ok && pod.Labels[machinePoolLabel] != "" {
		if _, ordinal, ok := SplitStatefulSetPodName(machine); ok {
			return ordinal, true
		}
	}
	if _, reason := stableOwnerOf(pod); reason != "" && !isStatefulSetPod(pod) {
		return 0, false
	}
	_, ordinal, ok = SplitStatefulSetPodName(pod.Name)
	return ordinal, ok
}

// IsOfAnyStatefulSet reports whether a pod's controller is a StatefulSet of any API group.
func IsOfAnyStatefulSet(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind == "StatefulSet"
}
