package multus

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"

	"github.com/containernetworking/cni/pkg/utils"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validation"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// annotationCNIVersion and annotationNetworkName are set on a SpiderMultusConfig, and change the CNI
// configuration that is rendered from it. annotationResourceName is set on a NetworkAttachmentDefinition and
// names a device plugin's resource.
const (
	annotationCNIVersion   = "multus.spidernet.io/cni-version"
	annotationNetworkName  = "cni.spidernet.io/cniconfig-name"
	annotationResourceName = "k8s.v1.cni.cncf.io/resourceName"
	defaultCNIVersion      = "0.3.1"
)

// CNITypeOfClouds is Spiderpool's type of networks whose interfaces a cloud provider creates. [Render] refuses it.
const CNITypeOfClouds = "eni-vlan"

// RenderedNetworkAttachment holds the fields of a NetworkAttachmentDefinition that follow from a
// SpiderMultusConfig.
type RenderedNetworkAttachment struct {
	Name        string
	Annotations map[string]string
	// Config is spec.config, a CNI configuration list. It is empty for a custom network without
	// spec.customCNI, whose configuration is in files on the nodes.
	Config string
}

// Render returns the NetworkAttachmentDefinition for a SpiderMultusConfig. An error names the field to
// correct.
func Render(smc *v2beta1.SpiderMultusConfig) (RenderedNetworkAttachment, error) {
	d := RenderedNetworkAttachment{Name: smc.DefinitionName(), Annotations: maps.Clone(smc.Annotations)}
	// If this annotation were copied, kubectl would mistake it for the definition's own last applied
	// configuration.
	delete(d.Annotations, corev1.LastAppliedConfigAnnotation)
	if wrong := validation.NameIsDNSSubdomain(d.Name, false); len(wrong) > 0 {
		return RenderedNetworkAttachment{}, fmt.Errorf("annotation %s: %q cannot be the name of a NetworkAttachmentDefinition: use lower-case letters, digits, '-' and '.', like macvlan-ens192", v2beta1.AnnotationDefinitionName, d.Name)
	}
	if err := checkSpecMatchesCNIType(&smc.Spec); err != nil {
		return RenderedNetworkAttachment{}, err
	}
	list, err := newCNIConfigList(smc, d.Name)
	if err != nil {
		return RenderedNetworkAttachment{}, err
	}
	if isCustomNetwork(&smc.Spec) {
		d.Config = smc.Spec.CustomCNI
		if err := checkCustomConfig(d.Config); err != nil {
			return RenderedNetworkAttachment{}, err
		}
		return d, nil
	}
	plugins, resource, err := buildPluginChain(&smc.Spec)
	if err != nil {
		return RenderedNetworkAttachment{}, err
	}
	if resource != "" {
		if d.Annotations == nil {
			d.Annotations = make(map[string]string)
		}
		d.Annotations[annotationResourceName] = resource
	}
	if smc.Spec.SinglePlugin {
		d.Config, err = renderSinglePlugin(list, plugins)
		return d, err
	}
	// The CHECK of the plugin bridge fails without an IPAM of its own.
	list.Plugins, list.DisableCheck = plugins, smc.Spec.Bridge != nil
	d.Config, err = marshalCompactJSON(list)
	return d, err
}

// renderSinglePlugin renders the configuration of a single plugin instead of a list: it merges the top-level
// keys of head, such as name and cniVersion, with the plugin's keys.
func renderSinglePlugin(head cniConfigList, plugins []any) (string, error) {
	if len(plugins) > 1 {
		return "", errors.New("spec.singlePlugin is set, and the network needs several plugins: a bridge, a bond, the vlanID of macvlan and ipvlan, the mtu and rdmaIsolation of sriov, and chainCNIJsonData each add one")
	}
	headJSON, err := marshalCompactJSON(head)
	if err != nil {
		return "", err
	}
	pluginJSON, err := marshalCompactJSON(plugins[0])
	return strings.TrimSuffix(headJSON, "}") + "," + strings.TrimPrefix(pluginJSON, "{"), err
}

// newCNIConfigList returns a CNI configuration list without plugins. Its name and CNI version come from the
// annotations of smc. The annotations are validated even for a network of type custom, which does not use the
// list.
func newCNIConfigList(smc *v2beta1.SpiderMultusConfig, name string) (cniConfigList, error) {
	list := cniConfigList{CNIVersion: defaultCNIVersion, Name: name, AllowPersistentIPs: smc.Spec.AllowPersistentIPs}
	switch version := smc.Annotations[annotationCNIVersion]; version {
	case "":
	case "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0":
		list.CNIVersion = version
	default:
		return cniConfigList{}, fmt.Errorf("annotation %s: CNI version %q is not known: use 0.3.0, 0.3.1, 0.4.0, 1.0.0 or 1.1.0", annotationCNIVersion, version)
	}
	if name := smc.Annotations[annotationNetworkName]; name != "" {
		if err := checkNetworkName(name); err != nil {
			return cniConfigList{}, fmt.Errorf("annotation %s: %w", annotationNetworkName, err)
		}
		list.Name = name
	}
	return list, nil
}

// checkNetworkName refuses a name that every plugin would refuse (CNI spec, section 1).
func checkNetworkName(name string) error {
	if utils.ValidateNetworkName(name) != nil {
		return fmt.Errorf("%q cannot be the name of a CNI network: begin with a letter or digit, and use letters, digits, '_', '.' and '-'", name)
	}
	return nil
}

func isCustomNetwork(spec *v2beta1.MultusConfigSpec) bool {
	return spec.CNIType == v2beta1.CNITypeCustom || spec.CNIType == ""
}

// checkCustomConfig rejects a custom configuration from which Multus could not start any plugin. An empty
// configuration is valid: Multus then reads it from files on the nodes.
func checkCustomConfig(config string) error {
	if config == "" {
		return nil
	}
	var conf struct {
		Name    string
		Type    string
		Plugins []struct{ Type string }
	}
	if err := bounded.JSON(config, &conf); err != nil {
		return fmt.Errorf("spec.customCNI is not a CNI configuration in JSON: correct it: %w", err)
	}
	if conf.Name != "" { // Without a name, the network gets the definition's name.
		if err := checkNetworkName(conf.Name); err != nil {
			return fmt.Errorf("spec.customCNI: name %w", err)
		}
	}
	if conf.Type == "" && len(conf.Plugins) == 0 {
		return errors.New(`spec.customCNI names no plugin: write a configuration like {"type":"bridge"}, or a list like {"plugins":[{"type":"bridge"}]}`)
	}
	for i, plugin := range conf.Plugins {
		if plugin.Type == "" {
			return fmt.Errorf(`spec.customCNI has no type in plugins[%d]: name the plugin, like {"type":"bridge"}`, i)
		}
	}
	return nil
}

// cniConfigList is a CNI network configuration list (CNI spec, section 1). In this and the following structs,
// the order of the fields sets the order of the rendered JSON keys.
type cniConfigList struct {
	CNIVersion         string `json:"cniVersion"`
	Name               string `json:"name"`
	AllowPersistentIPs bool   `json:"allowPersistentIPs,omitempty"`
	DisableCheck       bool   `json:"disableCheck,omitempty"`
	Plugins            []any  `json:"plugins,omitempty"`
}

func marshalCompactJSON(v any) (string, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return "", fmt.Errorf("render the CNI configuration: %w", err)
	}
	return strings.TrimSuffix(b.String(), "\n"), nil
}

// buildPluginChain returns the CNI plugin configurations of a network whose cniType is not custom. The order
// is: ifacer (prepares and checks the node's interface), the main plugin, rdma, the plugins of
// spec.chainCNIJsonData, coordinator, tuning. resource is the network's device plugin resource, if any.
func buildPluginChain(spec *v2beta1.MultusConfigSpec) (plugins []any, resource string, err error) {
	plugins, resource, err = pluginsForCNIType(spec)
	if err != nil {
		return nil, "", err
	}
	plugins = addLinkChecks(spec, plugins)
	if spec.SRIOV != nil && spec.SRIOV.RdmaIsolation {
		plugins = append(plugins, typeOnlyPlugin{Type: "rdma"})
	}
	for i, text := range spec.ChainCNIJSONData {
		var conf struct{ Type string }
		if err := bounded.JSON(text, &conf); err != nil || conf.Type == "" {
			return nil, "", fmt.Errorf("spec.chainCNIJsonData[%d] is not a JSON object with a type: write the configuration of one plugin, like {\"type\":\"tuning\",\"mtu\":8000}", i)
		}
		plugins = append(plugins, json.RawMessage(text))
	}
	if hasCoordinator(spec) {
		plugins = append(plugins, buildCoordinatorConf(spec.Coordinator))
	}
	if spec.SRIOV != nil && spec.SRIOV.MTU > 0 {
		plugins = append(plugins, tuningPlugin{Type: "tuning", MTU: spec.SRIOV.MTU})
	}
	return plugins, resource, nil
}

// hasCoordinator reports whether a network's plugins include the coordinator. A bridge network has none: that plugin
// moves the interface's routes out of the main table, where KubeVirt needs them.
func hasCoordinator(spec *v2beta1.MultusConfigSpec) bool {
	wantsCoordinator := spec.EnableCoordinator == nil || *spec.EnableCoordinator
	return wantsCoordinator && spec.Bridge == nil && !spec.SinglePlugin
}

type typeOnlyPlugin struct {
	Type string `json:"type"`
}

type tuningPlugin struct {
	Type string `json:"type"`
	MTU  int32  `json:"mtu"`
}

// pluginsForCNIType returns the configuration of the main plugin for spec.cniType, preceded by ifacer if the
// node's interface has to be prepared.
func pluginsForCNIType(spec *v2beta1.MultusConfigSpec) (plugins []any, resource string, err error) {
	switch spec.CNIType {
	case v2beta1.CNITypeMacvlan:
		plugins, err = macvlanPlugins(spec)
	case v2beta1.CNITypeIPvlan:
		plugins, err = ipvlanPlugins(spec)
	case v2beta1.CNITypeVlan:
		plugins, err = vlanPlugins(spec)
	case v2beta1.CNITypeBridge:
		plugins, err = bridgePlugins(spec)
	case v2beta1.CNITypeSRIOV:
		return []any{buildSRIOVPlugin(spec)}, spec.SRIOV.ResourceName, checkSRIOV(spec.SRIOV)
	case v2beta1.CNITypeIBSRIOV:
		return []any{buildIBSRIOVPlugin(spec)}, spec.IBSRIOV.ResourceName, checkResourceName("ibsriov", spec.IBSRIOV.ResourceName)
	case v2beta1.CNITypeIPoIB:
		plugins = []any{ipoibPlugin{Type: "ipoib", Master: spec.IPoIB.Master, IPAM: buildIPAMConf(spec, spec.IPoIB.IPPools)}}
		err = checkMasterInterfaceName("spec.ipoib.master", spec.IPoIB.Master, "ib0")
	case v2beta1.CNITypeOVS:
		if spec.OVS.DeviceID != "" {
			resource = "ovs-cni.network.kubevirt.io/" + spec.OVS.Bridge
		}
		plugins, err = []any{buildOVSPlugin(spec)}, checkOVS(spec.OVS)
	case CNITypeOfClouds:
		err = fmt.Errorf("spec.cniType %s needs a cloud provider, and Holdfast works with none: use another type", spec.CNIType)
	default:
		err = fmt.Errorf("spec.cniType %q is not known: use macvlan, ipvlan, vlan, sriov, ib-sriov, ipoib, ovs, bridge or custom", spec.CNIType)
	}
	return plugins, resource, err
}

// checkSpecMatchesCNIType rejects a spec that lacks the section for its cniType, such as spec.macvlan, or
// that has the section of another type.
func checkSpecMatchesCNIType(spec *v2beta1.MultusConfigSpec) error {
	for _, b := range []struct {
		name, cniType string
		set           bool
	}{
		{"macvlan", v2beta1.CNITypeMacvlan, spec.Macvlan != nil},
		{"ipvlan", v2beta1.CNITypeIPvlan, spec.IPvlan != nil},
		{"vlan", v2beta1.CNITypeVlan, spec.Vlan != nil},
		{"sriov", v2beta1.CNITypeSRIOV, spec.SRIOV != nil},
		{"ibsriov", v2beta1.CNITypeIBSRIOV, spec.IBSRIOV != nil},
		{"ipoib", v2beta1.CNITypeIPoIB, spec.IPoIB != nil},
		{"ovs", v2beta1.CNITypeOVS, spec.OVS != nil},
		{"bridge", v2beta1.CNITypeBridge, spec.Bridge != nil},
		{"customCNI", v2beta1.CNITypeCustom, spec.CustomCNI != ""},
	} {
		switch own := cmp.Or(spec.CNIType, v2beta1.CNITypeCustom) == b.cniType; {
		case own && !b.set && !isCustomNetwork(spec):
			// A custom network needs no section: its configuration may be in files on the nodes.
			return fmt.Errorf("spec.%s is missing: a network of type %s needs it", b.name, b.cniType)
		case !own && b.set:
			return fmt.Errorf("spec.%s does not belong to a network of type %s: remove it or change spec.cniType", b.name, cmp.Or(spec.CNIType, v2beta1.CNITypeCustom))
		}
	}
	return nil
}

// hasIPAM reports whether a network's interfaces get addresses. As in Spiderpool, spec.ipam.enabled takes precedence
// over spec.disableIPAM.
func hasIPAM(spec *v2beta1.MultusConfigSpec) bool {
	if spec.IPAM != nil && spec.IPAM.Enabled != nil {
		return *spec.IPAM.Enabled
	}
	return !spec.DisableIPAM
}

type ipamConf struct {
	Type              string   `json:"type"`
	DefaultIPv4Pools  []string `json:"default_ipv4_ippool,omitempty"`
	DefaultIPv6Pools  []string `json:"default_ipv6_ippool,omitempty"`
	MatchMasterSubnet bool     `json:"match_master_subnet,omitempty"`
	// Announce is false if the coordinator announces the addresses, and otherwise nil.
	Announce *bool `json:"announce,omitempty"`
}

// buildIPAMConf returns the ipam section of a plugin's configuration. It returns nil, which omits the
// section, for a network without an IPAM.
func buildIPAMConf(spec *v2beta1.MultusConfigSpec, pools *v2beta1.NetworkPools) *ipamConf {
	if !hasIPAM(spec) {
		return nil
	}
	conf := &ipamConf{Type: "spiderpool"}
	// The mode that turns the coordinator off is spelled "disable" or "disabled".
	if hasCoordinator(spec) && !strings.HasPrefix(buildCoordinatorConf(spec.Coordinator).Mode, "disable") {
		conf.Announce = new(false)
	}
	if pools != nil {
		conf.DefaultIPv4Pools, conf.DefaultIPv6Pools = pools.IPv4, pools.IPv6
		isSRIOV := spec.CNIType == v2beta1.CNITypeSRIOV || spec.CNIType == v2beta1.CNITypeIBSRIOV
		conf.MatchMasterSubnet = pools.MatchMasterSubnet && isSRIOV
	}
	return conf
}

type coordinatorConf struct {
	TxQueueLen         int64                 `json:"txQueueLen"`
	TunePodRoutes      bool                  `json:"tunePodRoutes"`
	PodDefaultRouteNIC string                `json:"podDefaultRouteNic,omitempty"`
	PodMACPrefix       string                `json:"podMACPrefix,omitempty"`
	HijackCIDR         []string              `json:"hijackCIDR,omitempty"`
	PolicyRoutes       []v2beta1.PolicyRoute `json:"policyRoutes,omitempty"`
	PodRPFilter        *int64                `json:"podRPFilter,omitempty"`
	VethLinkAddress    string                `json:"vethLinkAddress,omitempty"`
	VethMTU            *int64                `json:"vethMTU,omitempty"`
	Mode               string                `json:"mode"`
	Type               string                `json:"type"`
	// Capabilities lists the runtime arguments that Multus passes on to the plugin.
	Capabilities map[string]bool `json:"capabilities"`
}

// buildCoordinatorConf returns the coordinator plugin's configuration with only the settings that are
// specific to this network. The plugin takes the other settings from the SpiderCoordinator. hostRuleTable
// always comes from there, because a node has only one such table. A podRPFilter of 0 may be just a default,
// so it is usually omitted too. It is kept if podCIDRType is set, which shows that the network has its own
// settings.
func buildCoordinatorConf(spec *v2beta1.CoordinatorSpec) coordinatorConf {
	conf := coordinatorConf{TunePodRoutes: true, Mode: "auto", Type: "coordinator", Capabilities: map[string]bool{"portMappings": true}}
	if spec == nil {
		return conf
	}
	if spec.Mode != "" {
		conf.Mode = spec.Mode
	}
	if spec.TxQueueLen != nil {
		conf.TxQueueLen = *spec.TxQueueLen
	}
	if spec.TunePodRoutes != nil {
		conf.TunePodRoutes = *spec.TunePodRoutes
	}
	filterIsSet := spec.PodRPFilter != nil && *spec.PodRPFilter != 0
	if spec.PodCIDRType != "" || filterIsSet {
		conf.PodRPFilter = spec.PodRPFilter
	}
	conf.PodDefaultRouteNIC = spec.PodDefaultRouteNIC
	conf.PodMACPrefix = spec.PodMACPrefix
	conf.HijackCIDR = addressesToPrefixes(spec.HijackCIDR)
	conf.PolicyRoutes = spec.PolicyRoutes
	conf.VethLinkAddress = spec.VethLinkAddress
	conf.VethMTU = spec.VethMTU
	return conf
}

// addressesToPrefixes converts each bare address in texts to a /32 or /128 prefix, and keeps the other
// elements.
func addressesToPrefixes(texts []string) []string {
	var all []string
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil {
			text = netip.PrefixFrom(addr, addr.BitLen()).String()
		}
		all = append(all, text)
	}
	return all
}

type ifacerPlugin struct {
	VlanID     int32     `json:"vlanID,omitempty"`
	Type       string    `json:"type"`
	Interfaces []string  `json:"interfaces"`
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

func valueOrZero(id *int32) int32 {
	if id == nil {
		return 0
	}
	return *id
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

func macvlanPlugins(spec *v2beta1.MultusConfigSpec) ([]any, error) {
	plugins, master, err := buildIfacerPlugin("macvlan", spec.Macvlan, valueOrZero(spec.Macvlan.VlanID))
	return append(plugins, macvlanPlugin{
		Type: "macvlan", Master: master, Mode: "bridge", MTU: spec.Macvlan.MTU, IPAM: buildIPAMConf(spec, spec.Macvlan.IPPools),
		MasterIsCreated: len(plugins) > 0,
	}), err
}

func ipvlanPlugins(spec *v2beta1.MultusConfigSpec) ([]any, error) {
	plugins, master, err := buildIfacerPlugin("ipvlan", spec.IPvlan, valueOrZero(spec.IPvlan.VlanID))
	return append(plugins, macvlanPlugin{
		Type: "ipvlan", Master: master, MTU: spec.IPvlan.MTU, IPAM: buildIPAMConf(spec, spec.IPvlan.IPPools),
		MasterIsCreated: len(plugins) > 0,
	}), cmp.Or(err, checkIPvlanHasIPAM(spec))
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
		id := valueOrZero(spec.Vlan.VlanID)
		p.VlanMode, p.VlanID = "manual", &id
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

func buildSRIOVPlugin(spec *v2beta1.MultusConfigSpec) sriovPlugin {
	return sriovPlugin{
		Vlan: valueOrZero(spec.SRIOV.VlanID), MinTxRate: spec.SRIOV.MinTxRateMbps, MaxTxRate: spec.SRIOV.MaxTxRateMbps,
		Type: "sriov", IPAM: buildIPAMConf(spec, spec.SRIOV.IPPools),
	}
}

type ibsriovPlugin struct {
	Type          string    `json:"type"`
	Pkey          string    `json:"pkey"`
	LinkState     string    `json:"link_state"`
	RdmaIsolation bool      `json:"rdmaIsolation"`
	IBKubernetes  bool      `json:"ibKubernetesEnabled"`
	IPAM          *ipamConf `json:"ipam,omitempty"`
}

func buildIBSRIOVPlugin(spec *v2beta1.MultusConfigSpec) ibsriovPlugin {
	p := ibsriovPlugin{
		Type: "ib-sriov", Pkey: spec.IBSRIOV.Pkey, LinkState: spec.IBSRIOV.LinkState, RdmaIsolation: true,
		IBKubernetes: spec.IBSRIOV.EnableIbKubernetes, IPAM: buildIPAMConf(spec, spec.IBSRIOV.IPPools),
	}
	if p.LinkState == "" {
		p.LinkState = "enable"
	}
	if isolate := spec.IBSRIOV.RdmaIsolation; isolate != nil {
		p.RdmaIsolation = *isolate
	}
	return p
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

func buildOVSPlugin(spec *v2beta1.MultusConfigSpec) ovsPlugin {
	return ovsPlugin{
		Vlan: valueOrZero(spec.OVS.Vlan), Type: "ovs", Bridge: spec.OVS.Bridge, DeviceID: spec.OVS.DeviceID,
		IPAM: buildIPAMConf(spec, spec.OVS.IPPools), Trunk: spec.OVS.Trunk, LocalBridge: spec.OVS.Local,
	}
}
