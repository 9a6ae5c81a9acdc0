package admission

import (
	"fmt"
	"strings"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
)

// poolWarnings returns warnings about fields without effect, for a pool that breaks no rule. reserved are the
// addresses of all SpiderReservedIPs.
func poolWarnings(p *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool, reserved *netipx.IPSet) []string {
	listed, err := listedIn(p)
	if err != nil {
		return nil
	}
	left, err := p.Spec.Addresses()
	if err != nil {
		return nil
	}
	var warnings []string
	switch {
	case empty(listed):
		return []string{"spec.ips is empty: no pod gets an address of this pool"}
	case empty(left):
		warnings = append(warnings, "spec.excludeIPs leaves no address of spec.ips that a pod can have: no pod gets one of this pool")
	case empty(without(left, reserved)):
		warnings = append(warnings, "SpiderReservedIPs have every address of this pool: no pod gets one")
	}
	for _, item := range p.Spec.ExcludeIPs {
		if excluded, err := v2beta1.ParseRanges([]string{item}); err == nil && empty(shared(excluded, listed)) {
			warnings = append(warnings, fmt.Sprintf("spec.excludeIPs: %s is not among spec.ips, so it excludes nothing", item))
		}
	}
	return append(warnings, subnetWarnings(p, others)...)
}

// listedIn returns the addresses of a pool before any are excluded.
func listedIn(p *v2beta1.SpiderIPPool) (*netipx.IPSet, error) {
	if p.Spec.PerNode != nil {
		return (&v2beta1.IPPoolSpec{Subnet: p.Spec.Subnet, PerNode: p.Spec.PerNode}).Addresses()
	}
	return v2beta1.ParseRanges(p.Spec.IPs)
}

// subnetWarnings names the pools of the same network that still have another subnet.
func subnetWarnings(p *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) []string {
	subnet, err := p.Spec.Prefix()
	if err != nil {
		return nil
	}
	var differ []string
	for i := range others {
		if _, ok := subnetFault(subnet, &others[i]); ok && others[i].Name != p.Name && others[i].DeletionTimestamp == nil {
			differ = append(differ, fmt.Sprintf("%s (%s)", others[i].Name, others[i].Spec.Subnet))
		}
	}
	if len(differ) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("spec.subnet is %s, and other pools of this network have another one: change it there too: %s", subnet, holder.Few(differ, shown))}
}

// reservedWarnings returns a warning if a SpiderReservedIP has no address of any pool.
func reservedWarnings(r *v2beta1.SpiderReservedIP, pools []v2beta1.SpiderIPPool) []string {
	addrs, err := r.Spec.Addresses()
	if err != nil || empty(addrs) {
		return nil
	}
	for i := range pools {
		if its, err := listedIn(&pools[i]); err == nil && !empty(shared(addrs, its)) {
			return nil
		}
	}
	return []string{fmt.Sprintf("spec.ips: no pool has %s, so nothing is reserved until one does", ranges(addrs))}
}

// networkWarnings returns a warning if Multus does not read the network's name in the short form of
// annotations, and one if its NetworkAttachmentDefinition was written by hand. Such a definition is left
// alone.
func networkWarnings(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) []string {
	var warnings []string
	if name := smc.DefinitionName(); strings.Contains(name, ".") {
		warnings = append(warnings, fmt.Sprintf("Multus refuses the name %s in a pod's annotation, because of the dot: write '[%s]' there, or choose a name without a dot", name, selector(smc.Namespace, name)))
	}
	if definition == nil || metav1.GetControllerOf(definition) != nil || definition.Labels[v2beta1.LabelRendered] != "" {
		return warnings
	}
	return append(warnings, fmt.Sprintf(
		"NetworkAttachmentDefinition %s was not rendered from a SpiderMultusConfig and stays as it is: delete it, give this network another name with the annotation %s, or label the other %s=true to have it replaced",
		smc.DefinitionName(), v2beta1.AnnotationDefinitionName, v2beta1.LabelRendered))
}
