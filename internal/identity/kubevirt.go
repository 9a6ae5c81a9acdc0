package identity

import (
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// KindMachine is KubeVirt's kind of a virtual machine that runs or has run
// (kubevirt.io/api/core/v1), and the kind of its identities.
const KindMachine = "VirtualMachineInstance"

const (
	// KubeVirtGroup is KubeVirt's API group.
	KubeVirtGroup = "kubevirt.io"
	// LauncherSelector selects the pods that run virtual machines.
	LauncherSelector = launcherLabel + "=" + launcher

	launcherLabel = "kubevirt.io"
	launcher      = "virt-launcher"
)

// MachineOf returns the name of the VirtualMachineInstance that the pod runs. A pod
// without KubeVirt's label is none of a machine's, whatever owner it names: no search
// for the machine's pods would find it. Neither is one whose owner has a name that no object can have.
func MachineOf(pod metav1.Object) (name string, ok bool) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || owner.Kind != KindMachine || pod.GetLabels()[launcherLabel] != launcher {
		return "", false
	}
	if group, _, _ := strings.Cut(owner.APIVersion, "/"); group != KubeVirtGroup || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return "", false
	}
	return owner.Name, true
}

// InstanceSelector selects the pods of the same VirtualMachineInstance as a pod, and may select others.
func InstanceSelector(pod metav1.Object) string {
	const createdBy = "kubevirt.io/created-by"
	if uid := pod.GetLabels()[createdBy]; uid != "" {
		return LauncherSelector + "," + createdBy + "=" + uid
	}
	return LauncherSelector
}

// IsMigrationTarget reports whether KubeVirt has made the pod for a virtual machine that runs already. The
// machine uses its addresses on another node until the migration is complete, and cannot change them.
func IsMigrationTarget(pod metav1.Object) bool {
	return pod.GetAnnotations()["kubevirt.io/migrationJobName"] != ""
}

// NamesIPAMClaim reports whether the pod's annotation of Multus refers to an IPAMClaim.
func NamesIPAMClaim(pod metav1.Object) bool {
	return strings.Contains(pod.GetAnnotations()[nadv1.NetworkAttachmentAnnot], `"ipam-claim-reference"`)
}
