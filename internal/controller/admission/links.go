package admission

import (
	"context"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

// bondOptionFaults returns a fault for each option of a network's bond that would not take effect.
func bondOptionFaults(smc *v2beta1.SpiderMultusConfig) (faults []fault) {
	for _, err := range multus.BondOptionFaults(smc) {
		faults = append(faults, networkFault(smc, err))
	}
	return faults
}

// linkUse says how a network of type macvlan, ipvlan or vlan uses the links of a node.
type linkUse struct {
	cniType string
	// parent is the NIC or the bond, and vlan the VLAN on it, or 0.
	parent string
	vlan   int32
}

// linkUseOf returns false for a network of another type.
func linkUseOf(smc *v2beta1.SpiderMultusConfig) (linkUse, bool) {
	sub := multus.SubInterfaceOf(&smc.Spec)
	if sub == nil || len(sub.Master) == 0 {
		return linkUse{}, false
	}
	use := linkUse{cniType: smc.Spec.CNIType, parent: parentLink(sub)}
	if sub.VlanID != nil {
		use.vlan = *sub.VlanID
	}
	return use, true
}

// parentLink returns the name of a network's bond, or else of its master, or "".
func parentLink(sub *v2beta1.SubInterface) string {
	switch {
	case len(sub.Master) > 1 && sub.Bond != nil:
		return sub.Bond.Name
	case len(sub.Master) > 0:
		return sub.Master[0]
	}
	return ""
}

// master returns the name by which other networks can refer to the VLAN, or to the parent if there is no VLAN.
func (u linkUse) master() string {
	if u.vlan == 0 {
		return u.parent
	}
	return fmt.Sprintf("%s.%d", u.parent, u.vlan)
}

// describeClash says why a node cannot have pods of both networks, or returns "".
func (u linkUse) describeClash(other linkUse) string {
	hasVLANPlugin := u.cniType == v2beta1.CNITypeVlan || other.cniType == v2beta1.CNITypeVlan
	switch {
	case u.master() != other.master():
		return ""
	case hasVLANPlugin && max(u.vlan, other.vlan) > 0:
		return fmt.Sprintf("Linux allows one interface for the VLAN %s: use cniType macvlan with a vlanID for both", u.master())
	case !hasVLANPlugin && u.cniType != other.cniType:
		return fmt.Sprintf(`Linux allows macvlan or ipvlan on %s, not both ("device or resource busy"): give both the same cniType`, u.master())
	}
	return ""
}

// linkWarnings returns the warnings about what Linux cannot do for a network, alone or beside the others. It names the
// first network that clashes, and that only if the namespace of smc may use it.
func (h *Handler) linkWarnings(ctx context.Context, smc *v2beta1.SpiderMultusConfig) (warnings []string) {
	use, ok := linkUseOf(smc)
	if !ok {
		return nil
	}
	if use.cniType == v2beta1.CNITypeVlan && smc.Spec.Vlan != nil && smc.Spec.Vlan.VlanMode != "auto" {
		warnings = append(warnings, "cniType vlan serves one pod on each node, because Linux allows one interface for each VLAN of a NIC: for more pods, use cniType macvlan with a vlanID")
	}
	if returnsToPrimaryUnannounced(smc.Spec.IPvlan) {
		warnings = append(warnings, "spec.ipvlan.bond.options has primary: on nodes without IPv6, older kernels cut idle ipvlan pods off when the bond returns to that NIC: add fail_over_mac=active or primary_reselect=failure")
	}
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	_, _ = bounded.List(ctx, h.config.CRDs.MultusConfigs(metav1.NamespaceAll).List, metav1.ListOptions{}, func(other *v2beta1.SpiderMultusConfig) bool {
		its, ok := linkUseOf(other)
		isSame := other.Namespace == smc.Namespace && other.Name == smc.Name
		clash := use.describeClash(its)
		if !ok || isSame || other.DeletionTimestamp != nil || clash == "" {
			return ctx.Err() == nil
		}
		name := "a network of another namespace"
		if shared := h.config.SharedNamespaces; other.Namespace == smc.Namespace || shared == "" || hasItem(shared, ",", other.Namespace) {
			name = "network " + other.Namespace + "/" + other.Name
		}
		warnings = append(warnings, fmt.Sprintf("no node can have pods of both this network and %s, because %s", name, clash))
		return false
	})
	return warnings
}

// returnsToPrimaryUnannounced reports whether an active-backup bond leaves a working NIC, and keeps its MAC address.
// The switch then goes on sending to that NIC until it sees a frame from the other one. sub may be nil.
func returnsToPrimaryUnannounced(sub *v2beta1.SubInterface) bool {
	if sub == nil || len(sub.Master) < 2 || sub.Bond == nil || sub.Bond.Mode != 1 {
		return false
	}
	options := strings.ReplaceAll(sub.Bond.Options, " ", "")
	for _, remedy := range []string{"fail_over_mac=active", "fail_over_mac=1", "primary_reselect=failure", "primary_reselect=2"} {
		if hasItem(options, ";", remedy) {
			return false
		}
	}
	return strings.Contains(options, "primary=")
}

// hasItem reports whether a list, whose items separator divides, has an item.
func hasItem(list, separator, item string) bool {
	return strings.Contains(separator+list+separator, separator+item+separator)
}
