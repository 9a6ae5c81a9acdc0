package multus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// CheckNamespaceMayChangeNodes returns an error if a SpiderMultusConfig of an untrusted namespace would make
// CNI plugins act as root on the nodes, outside the pods. trustedNamespaces is a comma-separated list of
// namespaces. An empty list trusts all. The error begins with the offending field.
func CheckNamespaceMayChangeNodes(smc *v2beta1.SpiderMultusConfig, trustedNamespaces string) error {
	if trustedNamespaces == "" || slices.Contains(strings.Split(trustedNamespaces, ","), smc.Namespace) {
		return nil
	}
	field, effect := findFieldAffectingNodes(&smc.Spec)
	if field == "" {
		return nil
	}
	return fmt.Errorf("spec.%s %s, which namespace %s may not: leave it out, or ask an administrator for this network (the chart's value multus.pluginNamespaces)", field, effect, smc.Namespace)
}

// findFieldAffectingNodes returns the first field of a spec that changes the nodes, and a description of its
// effect. Both are empty for a network that only creates interfaces in pods.
func findFieldAffectingNodes(spec *v2beta1.MultusConfigSpec) (field, effect string) {
	sub := SubInterfaceOf(spec)
	switch {
	case isCustomNetwork(spec):
		return "cniType", "custom runs any CNI plugin as root on the nodes"
	case len(spec.ChainCNIJSONData) > 0:
		return "chainCNIJsonData", "runs any CNI plugin as root on the nodes"
	case spec.Bridge != nil:
		return "bridge", "makes or changes a bridge of the nodes"
	case spec.OVS != nil && spec.OVS.DeviceID != "":
		return "ovs.deviceID", "takes a device of the nodes"
	case sub != nil && len(sub.Master) > 1:
		return spec.CNIType + ".bond", "bonds interfaces of the nodes"
	case sub != nil && valueOrZero(sub.VlanID) > 0 && spec.Vlan == nil:
		// The vlan plugin is exempt: it creates its interface in the pod.
		return spec.CNIType + ".vlanID", "makes an interface on the nodes"
	}
	return "", ""
}
