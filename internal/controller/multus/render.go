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
	"k8s.io/apimachinery/pkg/labels"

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
		d.Annotations = labels.Merge(d.Annotations, labels.Set{annotationResourceName: resource})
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

// cniConfigList is a CNI network configuration list (CNI spec, section 1). In this and the plugins' structs,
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
		plugins = append(plugins, chainedPlugin{Type: "rdma"})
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
		plugins = append(plugins, chainedPlugin{Type: "tuning", MTU: spec.SRIOV.MTU})
	}
	return plugins, resource, nil
}

// hasCoordinator reports whether a network's plugins include the coordinator. A bridge network has none: that plugin
// moves the interface's routes out of the main table, where KubeVirt needs them.
func hasCoordinator(spec *v2beta1.MultusConfigSpec) bool {
	return isOnByDefault(spec.EnableCoordinator) && spec.Bridge == nil && !spec.SinglePlugin
}

// chainedPlugin is the configuration of the plugins rdma and tuning.
type chainedPlugin struct {
	Type string `json:"type"`
	MTU  int32  `json:"mtu,omitempty"`
}

// HasIPAM reports whether a network's interfaces get addresses. As in Spiderpool, spec.ipam.enabled takes precedence
// over spec.disableIPAM.
func HasIPAM(spec *v2beta1.MultusConfigSpec) bool {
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
	SLAAC             *bool    `json:"slaac,omitempty"`
	// MACPrefix lets the interface have its MAC address before it is up.
	MACPrefix string `json:"mac_prefix,omitempty"`
	// Announce is false if the coordinator announces the addresses, and otherwise nil.
	Announce *bool `json:"announce,omitempty"`
	// CoordinatorIsNext lets the probe for other holders of an address overlap with the plugins. A plugin in between
	// might announce the address, or empty the table in which the kernel notes an answer.
	CoordinatorIsNext bool `json:"coordinator_is_next,omitempty"`
}

// buildIPAMConf returns the ipam section of a plugin's configuration. It returns nil, which omits the
// section, for a network without an IPAM.
func buildIPAMConf(spec *v2beta1.MultusConfigSpec, pools *v2beta1.NetworkPools) *ipamConf {
	if !HasIPAM(spec) {
		return nil
	}
	conf := &ipamConf{Type: "spiderpool"}
	if spec.IPAM != nil {
		conf.SLAAC = spec.IPAM.SLAAC
	}
	// The mode that turns the coordinator off is spelled "disable" or "disabled".
	if hasCoordinator(spec) && !strings.HasPrefix(buildCoordinatorConf(spec.Coordinator).Mode, "disable") {
		conf.Announce, conf.MACPrefix = new(false), buildCoordinatorConf(spec.Coordinator).PodMACPrefix
		conf.CoordinatorIsNext = spec.CNIType == v2beta1.CNITypeMacvlan && len(spec.ChainCNIJSONData) == 0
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
	spec = cmp.Or(spec, &v2beta1.CoordinatorSpec{})
	conf := coordinatorConf{
		Type: "coordinator", Mode: cmp.Or(spec.Mode, "auto"), Capabilities: map[string]bool{"portMappings": true},
		TxQueueLen: valueOrZero(spec.TxQueueLen), TunePodRoutes: isOnByDefault(spec.TunePodRoutes),
		PodDefaultRouteNIC: spec.PodDefaultRouteNIC, PodMACPrefix: spec.PodMACPrefix, PolicyRoutes: spec.PolicyRoutes,
		VethLinkAddress: spec.VethLinkAddress, VethMTU: spec.VethMTU,
	}
	if spec.PodCIDRType != "" || valueOrZero(spec.PodRPFilter) != 0 {
		conf.PodRPFilter = spec.PodRPFilter
	}
	for _, text := range spec.HijackCIDR {
		if addr, err := netip.ParseAddr(text); err == nil { // A bare address becomes a /32 or /128.
			text = netip.PrefixFrom(addr, addr.BitLen()).String()
		}
		conf.HijackCIDR = append(conf.HijackCIDR, text)
	}
	return conf
}

func valueOrZero[T int32 | int64](n *T) T {
	if n == nil {
		return 0
	}
	return *n
}

// isOnByDefault returns the value of a setting that is true unless it is set to false.
func isOnByDefault(setting *bool) bool { return setting == nil || *setting }
