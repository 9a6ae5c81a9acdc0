package multus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// CheckTrust returns an error if a SpiderMultusConfig chooses the acts of CNI plugins as root on the
// nodes, outside of the pods, and its namespace is not among the trusted ones: a list with commas,
// empty for all namespaces. The error begins with the field.
func CheckTrust(smc *v2beta1.SpiderMultusConfig, trusted string) error {
	if trusted == "" || slices.Contains(strings.Split(trusted, ","), smc.Namespace) {
		return nil
	}
	field, does := onNodes(&smc.Spec)
	if field == "" {
		return nil
	}
	return fmt.Errorf("spec.%s %s, which namespace %s may not: leave it out, or ask an administrator for this network (the chart's value multus.pluginNamespaces)", field, does, smc.Namespace)
}

// onNodes returns the first field by which a spec acts on the nodes, and the effect. It is
// empty for a network that only makes interfaces of pods.
func onNodes(spec *v2beta1.MultusConfigSpec) (field, does string) {
	sub := cmp.Or(spec.Macvlan, spec.IPvlan)
	if spec.Vlan != nil {
		sub = &spec.Vlan.SubInterface
	}
	switch {
	case isCustom(spec):
		return "cniType", "custom runs any CNI plugin as root on the nodes"
	case len(spec.ChainCNIJSONData) > 0:
		return "chainCNIJsonData", "runs any CNI plugin as root on the nodes"
	case spec.Bridge != nil:
		return "bridge", "makes or changes a bridge of the nodes"
	case spec.OVS != nil && spec.OVS.DeviceID != "":
		return "ovs.deviceID", "takes a device of the nodes"
	case sub != nil && len(sub.Master) > 1:
		return spec.CNIType + ".bond", "bonds interfaces of the nodes"
	case sub != nil && valueOf(sub.VlanID) > 0 && spec.Vlan == nil: // plugin vlan makes its interface in the pod
		return spec.CNIType + ".vlanID", "makes an interface on the nodes"
	}
	return "", ""
}
