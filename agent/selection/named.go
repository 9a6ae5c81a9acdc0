package selection

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// NamedInterfaces returns the interfaces of a pod for which its annotation ippools names pools,
// by the interface's name. Of these, the pod alone says that they get addresses from a pool, and
// from which. For all others, the configuration of the network decides.
func NamedInterfaces(pod *corev1.Pod) (named []string) {
	var list []interfacePools
	if json.Unmarshal([]byte(pod.Annotations[PoolListAnnotation]), &list) != nil {
		return nil
	}
	interfaces, err := Interfaces(pod)
	if err != nil {
		return nil
	}
	for _, e := range list {
		i := slices.IndexFunc(interfaces, func(ifname string) bool { return means(pod, e.Interface, ifname) })
		if i >= 0 && len(e.IPv4)+len(e.IPv6) > 0 {
			named = append(named, interfaces[i])
		}
	}
	return named
}
