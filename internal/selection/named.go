package selection

import (
	"encoding/json"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// NamedInterfaces returns the interfaces of which the pod alone says that they get addresses from a pool, and
// from which: those that its annotation ippools has by name, or the only interface of a pod that names pools.
// For all others, the configuration of the network decides.
func NamedInterfaces(pod *corev1.Pod) (named []string) {
	interfaces, err := Interfaces(pod)
	if len(interfaces) == 1 && (pod.Annotations[PoolAnnotation] != "" || pod.Annotations[PoolListAnnotation] != "") {
		return interfaces
	}
	var list []interfacePools
	if err != nil || json.Unmarshal([]byte(pod.Annotations[PoolListAnnotation]), &list) != nil {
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

// NamedPools returns the pools that are named for the interface, whether it can use them or not. names reports whether
// the pool of a name is named, which need not exist.
func (in *Input) NamedPools() (pools []*v2beta1.SpiderIPPool, names func(pool string) bool) {
	said, _ := in.named() // an invalid annotation names no pool
	all := slices.Concat(said.ipv4, said.ipv6)
	for _, name := range all {
		if pool, ok := in.Pools.Get(name); ok {
			pools = append(pools, pool)
		}
	}
	return pools, func(pool string) bool {
		return slices.ContainsFunc(all, func(name string) bool { ok, _ := path.Match(name, pool); return ok })
	}
}
