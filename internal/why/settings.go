package why

import (
	"cmp"
	"fmt"
	"strings"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/bounded"
)

// AgentSettings holds only the agents' settings that decide which pools a pod may use.
type AgentSettings struct {
	EnableIPv4        bool   `json:"enableIPv4"`
	EnableIPv6        bool   `json:"enableIPv6"`
	EnableStatefulSet bool   `json:"enableStatefulSet"`
	PoolChange        string `json:"statefulSetPoolChange"`
	ClusterNetwork    string `json:"clusterNetwork"`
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

// MergeYAML parses a YAML file of the agents' ConfigMap, and overwrites the settings that the file contains.
func (s *AgentSettings) MergeYAML(text string) error {
	if err := yaml.Unmarshal([]byte(text), s); err != nil {
		return fmt.Errorf("read the agents' settings: %w", err)
	}
	return nil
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
	return NetworkIPAMSettings{Name: name, IPAM: cmp.Or(found.Type, "none"), IPv4: found.IPv4, IPv6: found.IPv6, MatchMasterSubnet: found.MatchMasterSubnet}, nil
}
