package affinity

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// DecodePod decodes a pod as its agent will. A restored pod counts as adopted by its StatefulSet.
func DecodePod(pod *corev1.Pod, rules identity.AddressKeepingRules) *selection.Pod {
	adopted := *pod
	identity.AnticipateAdoption(&adopted)
	return selection.DecodePod(&adopted, rules)
}

// keepAddressesBeforeBackup counts the addresses in a restored pod's network status as kept, because Velero creates
// the pod before its endpoint. A tenant can write that annotation, so only the interface's own pools count.
func (i *podInterface) keepAddressesBeforeBackup() {
	if !identity.IsRestored(i.input.Pod) {
		return
	}
	pools := slices.Concat(i.selected.IPv4, i.selected.IPv6)
	for _, was := range cluster.ReportedAddresses(i.input.Pod) {
		if was.Interface != i.input.Interface || i.hasExpired() {
			continue
		}
		found := slices.IndexFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(was.Addr) })
		if found >= 0 && !i.keepsAddressOfVersion(was.Addr.Is6()) {
			i.kept = append(i.kept, keptAddress{KeptAddress: selection.KeptAddress{Addr: was.Addr, Interface: was.Interface, Pool: pools[found].Name}})
		}
	}
}
