package multus

import (
	"cmp"
	"errors"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

type bridgePlugin struct {
	Type   string `json:"type"`
	Bridge string `json:"bridge"`
	Vlan   int32  `json:"vlan,omitempty"`
	MTU    int32  `json:"mtu,omitempty"`
	// PreserveDefaultVlan must be false for a network with a VLAN, or the bridge port would stay in VLAN 1
	// too.
	PreserveDefaultVlan       bool `json:"preserveDefaultVlan"`
	DisableContainerInterface bool `json:"disableContainerInterface"`
	// LocalBridge is read by Holdfast's plugins, and allows a bridge without an uplink.
	LocalBridge bool `json:"localBridge,omitempty"`
}

// holdfastQuietPluginConf is the configuration of the plugin holdfast-quiet (package cni/quiet).
type holdfastQuietPluginConf struct {
	Type         string          `json:"type"`
	IPAM         *ipamConf       `json:"ipam"`
	Capabilities map[string]bool `json:"capabilities"`
	MainPlugin   bridgePlugin    `json:"mainPlugin"`
}

// bridgePlugins returns the configurations of two plugins: the reference bridge plugin, which leaves the
// pod's interface down, and holdfast-quiet (package cni/quiet), which brings it up with its addresses.
func bridgePlugins(spec *v2beta1.MultusConfigSpec) ([]any, error) {
	b := spec.Bridge
	if spec.Coordinator != nil {
		return nil, errors.New("spec.coordinator does not belong to a network of type bridge, which has no coordinator: remove it")
	}
	bridge := bridgePlugin{
		Type: "bridge", Bridge: b.Name, Vlan: valueOrZero(b.VlanID), MTU: b.MTU,
		PreserveDefaultVlan: valueOrZero(b.VlanID) == 0, DisableContainerInterface: true, LocalBridge: b.Local,
	}
	plugins := []any{bridge}
	if hasIPAM(spec) {
		plugins = append(plugins, holdfastQuietPluginConf{
			Type: "holdfast-quiet", IPAM: buildIPAMConf(spec, b.IPPools), Capabilities: map[string]bool{"mac": true}, MainPlugin: bridge,
		})
	}
	return plugins, cmp.Or(
		checkMasterInterfaceName("spec.bridge.name", b.Name, "br120"),
		checkVLAN("spec.bridge.vlanID", b.VlanID),
		checkMTU("spec.bridge.mtu", b.MTU),
	)
}
