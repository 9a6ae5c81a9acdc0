package multus

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// addLinkChecks adds the plugin ifacer where the IPAM's own check of the node's link is not enough. plugins is the
// result of [pluginsForCNIType].
//
// On a Linux bridge, the check has to precede the main plugin, which would create a missing bridge and lower the MTU of
// an existing one. The plugin vlan fails for a node's second pod before it calls the IPAM, and names no cause. In other
// networks the main plugin stays first, because multi-networkpolicy judges a network by its first plugin. If they have no
// IPAM, ifacer follows it and does what the IPAM would do.
func addLinkChecks(spec *v2beta1.MultusConfigSpec, plugins []any) []any {
	if ifacer, ok := plugins[0].(ifacerPlugin); ok {
		ifacer.MainPlugin = plugins[1]
		return append([]any{ifacer}, plugins[1:]...)
	}
	if spec.SinglePlugin {
		return plugins
	}
	// Plugins of earlier releases ignore mainPlugin and need an interface. They leave lo as it is.
	check := ifacerPlugin{Type: "ifacer", Interfaces: []string{"lo"}, MainPlugin: plugins[0]}
	takesVLAN := spec.Vlan != nil && spec.Vlan.VlanMode != "auto"
	if !hasIPAM(spec) && !takesVLAN {
		plugins = append(plugins, check) // On a bridge, this run also sets the MTU of the new port.
	}
	if spec.Bridge != nil || takesVLAN {
		plugins = slices.Insert(plugins, 0, any(check))
	}
	return plugins
}
