package selection

import (
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// InterfacesWithAnnotatedPools returns the interfaces whose pools follow from the pod's annotations alone. A
// caller that has already decoded the pod uses [Pod.InterfacesWithAnnotatedPools].
func InterfacesWithAnnotatedPools(pod *corev1.Pod) []string {
	return DecodePod(pod, identity.AddressKeepingRules{}).InterfacesWithAnnotatedPools()
}

// InterfacesWithAnnotatedPools returns the interfaces whose pools follow from the pod's annotations alone:
// the interfaces that [PoolListAnnotation] lists by name, those with a subnet, or the only interface of a pod that names pools.
// For every other interface, the network's configuration decides.
func (p *Pod) InterfacesWithAnnotatedPools() (named []string) {
	interfaces, _ := p.Interfaces()
	namesPools := p.Object.Annotations[PoolAnnotation] != "" || p.Object.Annotations[PoolListAnnotation] != ""
	if len(interfaces) == 1 && namesPools {
		return interfaces
	}
	for _, ifname := range interfaces {
		if uses, _ := p.Subnets(ifname); len(uses) > 0 { // An invalid annotation names none.
			named = append(named, ifname)
		}
	}
	for _, e := range p.poolsByInterface.value { // An invalid annotation has no elements.
		i := p.findInterface(interfaces, e.Interface)
		if i >= 0 && len(e.IPv4)+len(e.IPv6) > 0 && !slices.Contains(named, interfaces[i]) {
			named = append(named, interfaces[i])
		}
	}
	return named
}

// NamedPools returns the existing pools that are named for the interface, whether or not it can use them. The
// result isNamed reports whether a pool name matches one of the names or patterns for the interface. It also
// works for a pool that does not exist.
func (in *Input) NamedPools() (pools []*v2beta1.SpiderIPPool, isNamed func(pool string) bool) {
	named, _ := in.withDecodedPod().findPoolNames() // An invalid annotation names no pool.
	all := slices.Concat(named.ipv4, named.ipv6)
	for _, name := range all {
		if pool, ok := in.Pools.Get(name); ok {
			pools = append(pools, pool)
		}
	}
	return pools, func(pool string) bool {
		return slices.ContainsFunc(all, func(name string) bool { ok, _ := path.Match(name, pool); return ok })
	}
}
