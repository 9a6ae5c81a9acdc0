package cni

import (
	"github.com/containernetworking/cni/pkg/types"
)

// podCNIArgs holds the keys of CNI_ARGS that container runtimes for Kubernetes pass (containerd, CRI-O, and
// Multus on their behalf). types.LoadArgs finds the fields by name.
type podCNIArgs struct {
	types.CommonArgs
	K8S_POD_NAMESPACE types.UnmarshallableString
	K8S_POD_NAME      types.UnmarshallableString
	K8S_POD_UID       types.UnmarshallableString
	// K8S_POD_INFRA_CONTAINER_ID repeats CNI_CONTAINERID.
	K8S_POD_INFRA_CONTAINER_ID types.UnmarshallableString
	// IP is the static address that the pod requests (static.go). MAC is the MAC address that the pod
	// requests (mac.go).
	IP  types.UnmarshallableString
	MAC types.UnmarshallableString
}

// ParsePod returns the pod in CNI_ARGS. K8S_POD_UID is optional: older runtimes
// do not pass it, and the agent knows the pods of its node. Errors are
// *types.Error with ErrInvalidEnvironmentVariables.
func ParsePod(args string) (Pod, error) {
	var parsed podCNIArgs
	if err := types.LoadArgs(args, &parsed); err != nil {
		return Pod{}, types.NewError(types.ErrInvalidEnvironmentVariables, "invalid CNI_ARGS", err.Error())
	}
	pod := Pod{
		Namespace: string(parsed.K8S_POD_NAMESPACE),
		Name:      string(parsed.K8S_POD_NAME),
		UID:       string(parsed.K8S_POD_UID),
	}
	if pod.Namespace == "" || pod.Name == "" {
		return Pod{}, types.NewError(types.ErrInvalidEnvironmentVariables,
			"CNI_ARGS names no pod",
			"the container runtime must pass K8S_POD_NAMESPACE and K8S_POD_NAME; got CNI_ARGS="+args)
	}
	return pod, nil
}
