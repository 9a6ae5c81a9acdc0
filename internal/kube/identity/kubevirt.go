package identity

import (
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/lease"
)

// KindMachine is KubeVirt's kind for a running or finished virtual machine (kubevirt.io/api/core/v1). The
// identity of a virtual machine has the same kind.
const KindMachine = lease.KindMachine

const (
	// KubeVirtGroup is KubeVirt's API group.
	KubeVirtGroup = "kubevirt.io"
	// LauncherSelector selects the pods that run virtual machines.
	LauncherSelector = launcherLabel + "=" + launcherLabelValue

	launcherLabel      = "kubevirt.io"
	launcherLabelValue = "virt-launcher"
	machinePoolLabel   = "kubevirt.io/vm-pool-revision-name"
)

// VirtualMachineNameOf returns the name of the VirtualMachineInstance that the pod runs. A pod without KubeVirt's
// launcher label belongs to no virtual machine, whatever its owner is, because listing the machine's pods by
// label would not find it. A pod whose owner has an invalid name belongs to none either.
func VirtualMachineNameOf(pod metav1.Object) (name string, ok bool) {
	owner := metav1.GetControllerOf(pod)
	if owner == nil || owner.Kind != KindMachine || pod.GetLabels()[launcherLabel] != launcherLabelValue {
		return "", false
	}
	if group, _, _ := strings.Cut(owner.APIVersion, "/"); group != KubeVirtGroup || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return "", false
	}
	return owner.Name, true
}

// VirtualMachinePodSelector returns a label selector that matches all pods of the pod's
// VirtualMachineInstance, and possibly other pods.
func VirtualMachinePodSelector(pod metav1.Object) string {
	const createdBy = "kubevirt.io/created-by"
	if uid := pod.GetLabels()[createdBy]; uid != "" {
		return LauncherSelector + "," + createdBy + "=" + uid
	}
	return LauncherSelector
}

// IsMigrationTarget reports whether KubeVirt created the pod as the target of a live migration. The virtual
// machine uses its addresses on the source node until the migration is complete, and cannot change them.
func IsMigrationTarget(pod metav1.Object) bool {
	return pod.GetAnnotations()["kubevirt.io/migrationJobName"] != ""
}

// RefersToIPAMClaim reports whether the pod's Multus networks annotation refers to an IPAMClaim.
func RefersToIPAMClaim(pod metav1.Object) bool {
	return strings.Contains(pod.GetAnnotations()[nadv1.NetworkAttachmentAnnot], `"ipam-claim-reference"`)
}

// IsMigrationReceiver reports whether the pod is the target of a live migration from another virtual machine,
// which may be in another namespace or cluster. KubeVirt calls such a migration decentralized.
func IsMigrationReceiver(pod metav1.Object) bool {
	return IsMigrationTarget(pod) && pod.GetAnnotations()["kubevirt.io/create-migration-target"] == "true"
}

// UsesMasquerade reports whether the pod's virtual machine has the binding masquerade. KubeVirt gives such a pod
// two annotations for Istio, of which older versions set only the first.
func UsesMasquerade(pod metav1.Object) bool {
	annotations := pod.GetAnnotations()
	return annotations["traffic.sidecar.istio.io/kubevirtInterfaces"] != "" || annotations["istio.io/reroute-virtual-interfaces"] != ""
}
