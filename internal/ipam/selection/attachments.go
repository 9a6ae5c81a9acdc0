package selection

import corev1 "k8s.io/api/core/v1"

// NamedNetworks maps each interface for which the pod's annotations name a Multus network to that network's
// namespace/name. clusterNetwork is the cluster's default network, which decides the namespace of a network
// for eth0, and may be empty. An invalid annotation names no network, because Multus refuses it.
func NamedNetworks(pod *corev1.Pod, clusterNetwork string) map[string]string {
	p, networks := decodePodNetworks(pod), map[string]string{}
	for _, n := range p.secondaryNetworks.value {
		networks[n.Interface] = n.String()
	}
	if text := pod.Annotations[defaultNetworkAnnotation]; text != "" {
		p.defaultNetwork = newParsedAnnotation(parseNetworks(defaultNetworkAnnotation, text, ""))
		if network, err := p.networkOfFirstInterface(clusterNetwork); err == nil {
			networks[firstInterface] = network
		}
	}
	return networks
}
