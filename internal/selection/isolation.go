package selection

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
)

// CheckNetwork returns an [*InputError] if the pod names a Multus network of another namespace for
// the interface, and the network's namespace is not among the shared ones: a list with commas, empty
// for all namespaces. Multus has such a check for further interfaces only. Of the input, it needs
// Pod, Interface and ClusterNetwork.
func (in *Input) CheckNetwork(shared string) error {
	key := networksAnnotation
	if in.Interface == firstInterface {
		key = defaultNetworkAnnotation
	}
	if shared == "" || dranet.IsCard(in.Interface) || in.Pod.Annotations[key] == "" { // without the annotation, it is the cluster's network
		return nil
	}
	network, err := in.networkOf()
	if err != nil {
		return &InputError{Where: ofPod(key), Reason: err.Error()}
	}
	namespace, _, _ := strings.Cut(network, "/")
	if namespace == in.Pod.Namespace || slices.Contains(strings.Split(shared, ","), namespace) {
		return nil
	}
	return &InputError{Where: ofPod(key), Reason: fmt.Sprintf(
		"network %s is for pods of namespace %s only: name one of namespace %s, or ask an administrator to share it (the chart's value multus.sharedNamespaces)",
		network, namespace, in.Pod.Namespace)}
}

// Network returns namespace/name of the Multus network of the interface. Of the input, it needs Pod,
// Interface and ClusterNetwork.
func (in *Input) Network() (string, error) { return in.networkOf() }
