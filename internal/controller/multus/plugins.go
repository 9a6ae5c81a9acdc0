package multus

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// pluginsForCNIType returns the configuration of the main plugin for spec.cniType, preceded by ifacer if the
// node's interface has to be prepared.
func pluginsForCNIType(spec *v2beta1.MultusConfigSpec) (plugins []any, resource string, err error) {
	switch spec.CNIType {
	case v2beta1.CNITypeMacvlan:
		plugins, err = macvlanPlugins(spec, spec.Macvlan, "bridge")
	case v2beta1.CNITypeIPvlan:
		plugins, err = macvlanPlugins(spec, spec.IPvlan, "")
		err = cmp.Or(err, checkIPvlanHasIPAM(spec))
	case v2beta1.CNITypeVlan:
		plugins, err = vlanPlugins(spec)
	case v2beta1.CNITypeBridge:
		plugins, err = bridgePlugins(spec)
	case v2beta1.CNITypeSRIOV:
		s := spec.SRIOV
		plugins = []any{sriovPlugin{
			Type: "sriov", Vlan: valueOrZero(s.VlanID), MinTxRate: s.MinTxRateMbps, MaxTxRate: s.MaxTxRateMbps, IPAM: buildIPAMConf(spec, s.IPPools),
		}}
		resource, err = s.ResourceName, checkSRIOV(s)
	case v2beta1.CNITypeIBSRIOV:
		s := spec.IBSRIOV
		plugins = []any{ibsriovPlugin{
			Type: "ib-sriov", Pkey: s.Pkey, LinkState: cmp.Or(s.LinkState, "enable"), RdmaIsolation: isOnByDefault(s.RdmaIsolation),
			IBKubernetes: s.EnableIbKubernetes, IPAM: buildIPAMConf(spec, s.IPPools),
		}}
		resource, err = s.ResourceName, checkResourceName("ibsriov", s.ResourceName)
	case v2beta1.CNITypeIPoIB:
		plugins = []any{ipoibPlugin{Type: "ipoib", Master: spec.IPoIB.Master, IPAM: buildIPAMConf(spec, spec.IPoIB.IPPools)}}
		err = checkMasterInterfaceName("spec.ipoib.master", spec.IPoIB.Master, "ib0")
	case v2beta1.CNITypeOVS:
		s := spec.OVS
		plugins = []any{ovsPlugin{
			Type: "ovs", Vlan: valueOrZero(s.Vlan), Bridge: s.Bridge, DeviceID: s.DeviceID,
			IPAM: buildIPAMConf(spec, s.IPPools), Trunk: s.Trunk, LocalBridge: s.Local,
		}}
		if s.DeviceID != "" {
			resource = "ovs-cni.network.kubevirt.io/" + s.Bridge
		}
		err = checkOVS(s)
	case CNITypeOfClouds:
		err = fmt.Errorf("spec.cniType %s needs a cloud provider, and Holdfast works with none: use another type", spec.CNIType)
	default:
		err = fmt.Errorf("spec.cniType %q is not known: use macvlan, ipvlan, vlan, sriov, ib-sriov, ipoib, ovs, bridge or custom", spec.CNIType)
	}
	return plugins, resource, err
}

type ifacerPlugin struct {
	VlanID     int32     `json:"vlanID,omitempty"`
	Type       string    `json:"type"`
	Interfaces []string  `json:"interfaces,omitempty"`
	Bond       *bondConf `json:"bond,omitempty"`
	// MainPlugin is a copy of the main plugin's configuration. It makes ifacer check that plugin's link.
	MainPlugin any `json:"mainPlugin,omitempty"`
}

type bondConf struct {
	Name    string `json:"name"`
	Mode    int32  `json:"mode"`
	Options string `json:"options"`
}

// buildIfacerPlugin returns the configuration of the ifacer plugin, which creates the bond and, if vlanID is
// not 0, the VLAN interface on the node. master is the interface that the main plugin attaches to. A network
// with one master and no VLAN needs no ifacer.
func buildIfacerPlugin(section string, sub *v2beta1.SubInterface, vlanID int32) (plugins []any, master string, err error) {
	if err := checkSubInterface(section, sub); err != nil {
		return nil, "", err
	}
	p := ifacerPlugin{VlanID: vlanID, Type: "ifacer", Interfaces: sub.Master}
	master = sub.Master[0]
	if len(sub.Master) > 1 {
		p.Bond = &bondConf{Name: sub.Bond.Name, Mode: sub.Bond.Mode, Options: sub.Bond.Options}
		master = sub.Bond.Name
	}
	if vlanID == 0 && p.Bond == nil {
		return nil, master, nil
	}
	if vlanID > 0 {
		master = fmt.Sprintf("%s.%d", master, vlanID)
	}
	return []any{p}, master, checkIfacerConfig(section, p)
}

type macvlanPlugin struct {
	Type   string    `json:"type"`
	Master string    `json:"master"`
	Mode   string    `json:"mode,omitempty"`
	MTU    int32     `json:"mtu"`
	IPAM   *ipamConf `json:"ipam,omitempty"`
	// MasterIsCreated is read by Holdfast's IPAM. It is set if ifacer creates the master, which may then be missing.
	MasterIsCreated bool `json:"masterIsCreated,omitempty"`
}

// macvlanPlugins returns the plugins of a network of type macvlan or ipvlan, whose configurations are alike.
func macvlanPlugins(spec *v2beta1.MultusConfigSpec, sub *v2beta1.SubInterface, mode string) ([]any, error) {
	plugins, master, err := buildIfacerPlugin(spec.CNIType, sub, valueOrZero(sub.VlanID))
	return append(plugins, macvlanPlugin{
		Type: spec.CNIType, Master: master, Mode: mode, MTU: sub.MTU, IPAM: buildIPAMConf(spec, sub.IPPools),
		MasterIsCreated: len(plugins) > 0,
	}), err
}

type vlanPlugin struct {
	Type     string    `json:"type"`
	Master   string    `json:"master"`
	VlanMode string    `json:"vlanMode"`
	VlanID   *int32    `json:"vlanId,omitempty"`
	MTU      int32     `json:"mtu"`
	IPAM     *ipamConf `json:"ipam,omitempty"`
}

// vlanPlugins returns the plugin configurations of a vlan network. It needs ifacer only for a bond, because
// the vlan plugin creates the VLAN interface itself.
func vlanPlugins(spec *v2beta1.MultusConfigSpec) ([]any, error) {
	plugins, master, err := buildIfacerPlugin("vlan", &spec.Vlan.SubInterface, 0)
	p := vlanPlugin{
		Type: "vlan", Master: master, VlanMode: spec.Vlan.VlanMode, MTU: spec.Vlan.MTU, IPAM: buildIPAMConf(spec, spec.Vlan.IPPools),
	}
	if p.VlanMode != "auto" {
		p.VlanMode, p.VlanID = "manual", new(valueOrZero(spec.Vlan.VlanID))
	}
	return append(plugins, p), err
}

type sriovPlugin struct {
	Vlan      int32     `json:"vlan"`
	MinTxRate int32     `json:"min_tx_rate"`
	MaxTxRate int32     `json:"max_tx_rate"`
	Type      string    `json:"type"`
	IPAM      *ipamConf `json:"ipam,omitempty"`
}

type ibsriovPlugin struct {
	Type          string    `json:"type"`
	Pkey          string    `json:"pkey"`
	LinkState     string    `json:"link_state"`
	RdmaIsolation bool      `json:"rdmaIsolation"`
	IBKubernetes  bool      `json:"ibKubernetesEnabled"`
	IPAM          *ipamConf `json:"ipam,omitempty"`
}

type ipoibPlugin struct {
	Type   string    `json:"type"`
	Master string    `json:"master"`
	IPAM   *ipamConf `json:"ipam,omitempty"`
}

type ovsPlugin struct {
	Vlan     int32               `json:"vlan"`
	Type     string              `json:"type"`
	Bridge   string              `json:"bridge"`
	DeviceID string              `json:"deviceID,omitempty"`
	IPAM     *ipamConf           `json:"ipam,omitempty"`
	Trunk    []v2beta1.VLANRange `json:"trunk,omitempty"`
	// LocalBridge is read by Holdfast's plugins, and allows a bridge without an uplink.
	LocalBridge bool `json:"localBridge,omitempty"`
}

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
	if HasIPAM(spec) {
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
	check := ifacerPlugin{Type: "ifacer", MainPlugin: plugins[0]}
	takesVLAN := spec.Vlan != nil && spec.Vlan.VlanMode != "auto"
	if !HasIPAM(spec) && !takesVLAN {
		plugins = append(plugins, check) // On a bridge, this run also sets the MTU of the new port.
	}
	if spec.Bridge != nil || takesVLAN {
		plugins = slices.Insert(plugins, 0, any(check))
	}
	return plugins
}
