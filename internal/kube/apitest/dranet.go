package apitest

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// CardRequest returns the body of DRANET's GetProfileConfig for a NIC of a pod. The UID of the ResourceClaim
// is "claim-" followed by the pod's UID, and its request is named after the profile.
func CardRequest(pod *corev1.Pod, device, profile string) string {
	return fmt.Sprintf(`{"device": {"name": %[1]q}, "config": {"profile": %[2]q, "interface": {}}, "claim": {
		"metadata": {"namespace": %[3]q, "name": "cards-%[5]s", "uid": "claim-%[5]s", "annotations": {"resource.kubernetes.io/pod-claim-name": "cards"}},
		"status": {"reservedFor": [{"resource": "pods", "name": %[4]q, "uid": %[5]q}],
			"allocation": {"devices": {"results": [{"request": %[2]q, "driver": "dra.net", "device": %[1]q}]}}}}}`,
		device, profile, pod.Namespace, pod.Name, pod.UID)
}
