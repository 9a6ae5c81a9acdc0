package selection

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
)

// CheckNetwork returns an [*InputError] if the pod attaches the interface to a Multus network of another
// namespace that is not shared. sharedNamespaces is a comma-separated list; an empty list shares all
// namespaces. Multus itself checks this only for secondary interfaces. Only the fields Pod, Interface and
// ClusterNetwork have to be set.
func (in *Input) CheckNetwork(sharedNamespaces string) error {
	key := networksAnnotation
	if in.Interface == firstInterface {
		key = defaultNetworkAnnotation
	}
	if sharedNamespaces == "" || dra.IsInterface(in.Interface) || in.Pod.Annotations[key] == "" {
		// Without the annotation, the interface is in the cluster's default network.
		return nil
	}
	network, err := in.Network()
	if err != nil {
		return &InputError{Where: describePodAnnotation(key), Reason: err.Error()}
	}
	namespace, _, _ := strings.Cut(network, "/")
	if namespace == in.Pod.Namespace || slices.Contains(strings.Split(sharedNamespaces, ","), namespace) {
		return nil
	}
	return &InputError{Where: describePodAnnotation(key), Reason: fmt.Sprintf(
		"network %s is for pods of namespace %s only: name one of namespace %s, or ask an administrator to share it (the chart's value multus.sharedNamespaces)",
		network, namespace, in.Pod.Namespace)}
}

// Network returns the namespace/name of the interface's Multus network. Only the fields Pod, Interface and
// ClusterNetwork have to be set.
func (in *Input) Network() (string, error) {
	return in.withDecodedPod().Decoded.networkOf(in.Interface, in.ClusterNetwork)
}
