package why

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// AgentSettings holds only the agents' settings that decide which pools a pod may use.
type AgentSettings struct {
	EnableIPv4        bool   `json:"enableIPv4"`
	EnableIPv6        bool   `json:"enableIPv6"`
	EnableStatefulSet bool   `json:"enableStatefulSet"`
	PoolChange        string `json:"statefulSetPoolChange"`
	ClusterNetwork    string `json:"clusterNetwork"`
	RoutedNetwork     string `json:"routedNetwork"`
	SharedNamespaces  string `json:"sharedNamespaces"`
	PluginNamespaces  string `json:"pluginNamespaces"`
	// InstallNamespace is the namespace of the agents.
	InstallNamespace string `json:"-"`
	// NoAutomaticPools is set if the agents refuse pods that name a subnet.
	NoAutomaticPools bool `json:"-"`
}

// DefaultAgentSettings returns the settings that an agent has without a configuration.
func DefaultAgentSettings() AgentSettings {
	return AgentSettings{EnableIPv4: true, EnableIPv6: true, EnableStatefulSet: true, PoolChange: "keep", InstallNamespace: "kube-system"}
}

// NetworkIPAMSettings is the part of a network's configuration that is about addresses.
type NetworkIPAMSettings struct {
	// Name is the "namespace/name" of a NetworkAttachmentDefinition. It is empty for the nodes' default CNI
	// configuration.
	Name string
	// IPAM is the type of the network's IPAM plugin. It is empty if the type is unknown.
	IPAM string
	// IPv4 and IPv6 are the default pools, for pods that name no pool.
	IPv4, IPv6 []string
	// MatchMasterSubnet restricts the network to pools whose subnet is configured on the node's master
	// interface.
	MatchMasterSubnet bool
	// AllowsPersistentIPs is set if KubeVirt's ipam-extensions give each virtual machine of the network an IPAMClaim.
	AllowsPersistentIPs bool
	// Plugin is the type of the main plugin. Masters are the links that a node must have for it.
	Plugin  string
	Masters []string
	// HasCoordinator is set if the coordinator connects the interface with its node.
	HasCoordinator bool
	// Config identifies the network as a SpiderEndpoint does, and has the ranges of a former IPAM.
	Config selection.NetworkConfig
	// StaticAddresses lists the addresses in args.cni.ips.
	StaticAddresses []string
	// Invalid says why the plugin refuses the keys of a former IPAM. It is empty if they are valid.
	Invalid string
	// Missing is set if the NetworkAttachmentDefinition does not exist.
	Missing bool
}

// ipamConfig is the part of a plugin's configuration that names pools.
type ipamConfig struct {
	Type              string   `json:"type"`
	IPv4              []string `json:"default_ipv4_ippool"`
	IPv6              []string `json:"default_ipv6_ippool"`
	MatchMasterSubnet bool     `json:"match_master_subnet"`
}

// holdfastIPAMType is the name of Holdfast's IPAM plugin.
const holdfastIPAMType = "spiderpool"

// ParseNetwork parses a CNI configuration or configuration list. An empty text means that the configuration
// is a file on the nodes, so only the name is known.
func ParseNetwork(name, text string) (NetworkIPAMSettings, error) {
	if strings.TrimSpace(text) == "" {
		return NetworkIPAMSettings{Name: name}, nil
	}
	var conf struct {
		IPAM    *ipamConfig `json:"ipam"`
		Plugins []struct {
			IPAM *ipamConfig `json:"ipam"`
		} `json:"plugins"`
	}
	if err := bounded.JSON(text, &conf); err != nil {
		return NetworkIPAMSettings{}, fmt.Errorf("network %s has an invalid configuration: %w", name, err)
	}
	found := conf.IPAM
	for _, p := range conf.Plugins {
		found = cmp.Or(found, p.IPAM)
	}
	if found == nil {
		return NetworkIPAMSettings{Name: name, IPAM: "none"}, nil
	}
	n := NetworkIPAMSettings{Name: name, IPAM: cmp.Or(found.Type, "none"), IPv4: found.IPv4, IPv6: found.IPv6, MatchMasterSubnet: found.MatchMasterSubnet}
	n.parseMainPlugin(text)
	return n, nil
}

// pluginConfig holds the keys of a main plugin's configuration that package cni reads besides the pools.
type pluginConfig struct {
	Type, Mode     string
	Master, Bridge string
	// Interfaces are the links of which the plugin ifacer makes the master.
	Interfaces      []string
	LinkInContainer bool
	VLAN, VLANID    int
	Args            struct{ CNI struct{ IPs []string } }
	IPAM            ipamkeys.Section
}

// parseMainPlugin adds what the first plugin with an IPAM sends to the agent besides the pools.
func (n *NetworkIPAMSettings) parseMainPlugin(text string) {
	var list struct {
		Name               string
		AllowPersistentIPs bool
		pluginConfig
		Plugins []pluginConfig
	}
	_ = bounded.JSON(text, &list) // A key of another type stays empty, and the other keys are decoded.
	plugins := append([]pluginConfig{list.pluginConfig}, list.Plugins...)
	p := plugins[max(0, slices.IndexFunc(plugins, func(p pluginConfig) bool { return p.IPAM != nil }))]
	n.Config.Name, n.Config.Link, n.StaticAddresses = list.Name, cmp.Or(p.Master, p.Bridge), p.Args.CNI.IPs
	if n.Plugin, n.Config.Plugin = p.Type, p.Type; p.Master != "" && !p.LinkInContainer {
		n.Masters = []string{p.Master}
	}
	for _, other := range list.Plugins {
		if other.Type == "ifacer" && !slices.Equal(other.Interfaces, []string{"lo"}) {
			n.Masters = other.Interfaces
		}
		if other.Type == "coordinator" {
			n.HasCoordinator = slices.Contains([]string{"", "auto", "underlay"}, other.Mode)
		}
	}
	n.AllowsPersistentIPs = list.AllowPersistentIPs
	if vlan := cmp.Or(p.VLAN, p.VLANID); n.Config.Link != "" && vlan != 0 {
		n.Config.Link = fmt.Sprintf("%s.%d", n.Config.Link, vlan)
	}
	if n.IPAM != holdfastIPAMType {
		return
	}
	keys, err := ipamkeys.Decode(p.IPAM, false, nil)
	if err == nil {
		n.Config.Ranges, err = keys.ParseRanges()
	}
	if err != nil {
		n.Config.Ranges, n.Invalid = nil, bounded.Shorten(err.Error(), bounded.MessageBytes)
	}
}

// ApplyTo completes the input of a selection with what the plugin would send for the interface in this network.
func (n *NetworkIPAMSettings) ApplyTo(in *selection.Input) {
	in.DefaultIPv4, in.DefaultIPv6, in.Config = n.IPv4, n.IPv6, n.Config
	if in.Addresses = parseAddresses(in.Decoded.AddressesInCNIArgs(in.Interface)); len(in.Addresses) == 0 {
		in.Addresses = parseAddresses(n.StaticAddresses)
	}
	if len(in.Config.Ranges) > 0 && selection.HasRuntimeAddresses(in) {
		in.Config.Ranges = in.Config.Ranges.WithoutStatic()
	}
}

// parseAddresses returns the valid addresses of a list, without their prefix lengths.
func parseAddresses(texts []string) (addrs []netip.Addr) {
	for _, text := range texts {
		text, _, _ = strings.Cut(strings.TrimSpace(text), "/")
		if addr, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
