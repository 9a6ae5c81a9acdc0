package multus

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// addLinkChecks adds the plugin ifacer where the IPAM's own check of the node's link is not enough. plugins is the
// result of [pluginsForCNIType].
//
// A network without an IPAM has no other check. On a Linux bridge, the check has to precede the main plugin,
// which would create a missing bridge and lower the MTU of an existing one. The plugin vlan fails for a node's second
// pod before it calls the IPAM, and names no cause. Other networks get no further plugin: it would delay each pod, and
// multi-networkpolicy judges a network by its first one.
func addLinkChecks(spec *v2beta1.MultusConfigSpec, plugins []any) []any {
	if ifacer, ok := plugins[0].(ifacerPlugin); ok {
		ifacer.MainPlugin = plugins[1]
		return append([]any{ifacer}, plugins[1:]...)
	}
	takesVLAN := spec.Vlan != nil && spec.Vlan.VlanMode != "auto"
	needsCheck := !hasIPAM(spec) || spec.Bridge != nil || takesVLAN
	if !needsCheck || spec.SinglePlugin {
		return plugins
	}
	// Plugins of earlier releases ignore mainPlugin and need an interface. They leave lo as it is.
	check := ifacerPlugin{Type: "ifacer", Interfaces: []string{"lo"}, MainPlugin: plugins[0]}
	plugins = slices.Insert(plugins, 0, any(check))
	addsBridgePort := spec.Bridge != nil || spec.OVS != nil
	if !hasIPAM(spec) && addsBridgePort {
		plugins = append(plugins, check) // The second run sets the MTU of the new port, as an IPAM would.
	}
	return plugins
}
