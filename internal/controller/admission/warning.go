package admission

import (
	"fmt"
	"slices"
	"strings"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// poolWarnings returns warnings about fields of a valid pool that have no effect. reserved holds the
// addresses of all SpiderReservedIPs.
func poolWarnings(p *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool, reserved *netipx.IPSet) []string {
	listed, err := addressesBeforeExclusion(p)
	if err != nil {
		return nil
	}
	left, err := p.Spec.Addresses()
	if err != nil {
		return nil
	}
	var warnings []string
	switch {
	case isEmpty(listed):
		return []string{"spec.ips is empty: no pod gets an address of this pool"}
	case isEmpty(left):
		warnings = append(warnings, "spec.excludeIPs leaves no address of spec.ips that a pod can have: no pod gets one of this pool")
	case isEmpty(subtractSet(left, reserved)):
		warnings = append(warnings, "SpiderReservedIPs have every address of this pool: no pod gets one")
	}
	return slices.Concat(warnings, uselessExclusionWarnings(p, listed), subnetMismatchWarnings(p, others))
}

// uselessExclusionWarnings warns about each item of spec.excludeIPs that has none of the listed addresses.
func uselessExclusionWarnings(p *v2beta1.SpiderIPPool, listed *netipx.IPSet) (warnings []string) {
	for _, item := range p.Spec.ExcludeIPs {
		if excluded, err := v2beta1.ParseRanges([]string{item}); err == nil && isEmpty(intersectSets(excluded, listed)) {
			warnings = append(warnings, fmt.Sprintf("spec.excludeIPs: %s is not among spec.ips, so it excludes nothing", item))
		}
	}
	return warnings
}

// addressesBeforeExclusion returns the addresses of a pool before any are excluded.
func addressesBeforeExclusion(p *v2beta1.SpiderIPPool) (*netipx.IPSet, error) {
	if p.Spec.PerNode != nil {
		return (&v2beta1.IPPoolSpec{Subnet: p.Spec.Subnet, PerNode: p.Spec.PerNode}).Addresses()
	}
	return v2beta1.ParseRanges(p.Spec.IPs)
}

// subnetMismatchWarnings warns if the subnet of p overlaps the subnet of another pool without being equal to it.
func subnetMismatchWarnings(p *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) []string {
	subnet, err := p.Spec.Prefix()
	if err != nil {
		return nil
	}
	var differ []string
	for i := range others {
		if _, ok := subnetMismatchFault(subnet, &others[i]); ok && others[i].Name != p.Name && others[i].DeletionTimestamp == nil {
			differ = append(differ, fmt.Sprintf("%s (%s)", others[i].Name, others[i].Spec.Subnet))
		}
	}
	if len(differ) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("spec.subnet is %s, and other pools of this network have another one: change it there too: %s", subnet, holder.JoinFirstNames(differ, maxNamesPerMessage))}
}

// reservedIPWarnings warns if none of a SpiderReservedIP's addresses is in any pool.
func reservedIPWarnings(r *v2beta1.SpiderReservedIP, pools []v2beta1.SpiderIPPool) []string {
	addrs, err := r.Spec.Addresses()
	if err != nil || isEmpty(addrs) {
		return nil
	}
	for i := range pools {
		if its, err := addressesBeforeExclusion(&pools[i]); err == nil && !isEmpty(intersectSets(addrs, its)) {
			return nil
		}
	}
	return []string{fmt.Sprintf("spec.ips: no pool has %s, so nothing is reserved until one does", formatRanges(addrs))}
}

// multusConfigWarnings returns the warnings for a SpiderMultusConfig. One warning is about a name with a dot,
// which Multus rejects in the short form of a pod's annotation. The other is about a hand-written
// NetworkAttachmentDefinition with the same name, which the controller will not overwrite.
func multusConfigWarnings(smc *v2beta1.SpiderMultusConfig, definition *metav1.PartialObjectMetadata) []string {
	var warnings []string
	if name := smc.DefinitionName(); strings.Contains(name, ".") {
		warnings = append(warnings, fmt.Sprintf("Multus refuses the name %s in a pod's annotation, because of the dot: write '[%s]' there, or choose a name without a dot", name, networkSelectionJSON(smc.Namespace, name)))
	}
	if definition == nil || metav1.GetControllerOf(definition) != nil || definition.Labels[v2beta1.LabelRendered] != "" {
		return warnings
	}
	return append(warnings, fmt.Sprintf(
		"NetworkAttachmentDefinition %s was not rendered from a SpiderMultusConfig and stays as it is: delete it, give this network another name with the annotation %s, or label the other %s=true to have it replaced",
		smc.DefinitionName(), v2beta1.AnnotationDefinitionName, v2beta1.LabelRendered))
}
