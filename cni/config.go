package cni

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/containernetworking/cni/pkg/types"
)

// networkConfig is a network configuration as a main plugin passes it to its IPAM plugin (CNI spec, section 1 and
// section 4 "Delegated plugins").
type networkConfig struct {
	CNIVersion string `json:"cniVersion"`
	Name       string `json:"name"`
	// Type is the main plugin.
	Type string      `json:"type"`
	IPAM *ipamConfig `json:"ipam"`
	// DeviceID is the PCI address of the pod's SR-IOV virtual function. Multus adds it for the sriov plugin.
	// The option match_master_subnet uses it to find the NIC.
	DeviceID json.RawMessage `json:"deviceID"`
	// Master is the node's interface that the main plugin uses.
	Master json.RawMessage `json:"master"`
	// LinkInContainer is true if Master is an interface of the pod. MasterIsCreated is true if the plugin ifacer
	// creates it.
	LinkInContainer json.RawMessage `json:"linkInContainer"`
	MasterIsCreated json.RawMessage `json:"masterIsCreated"`
	// Bridge and VLAN are the bridge name and VLAN ID of the bridge and ovs plugins. VLANID is the VLAN ID of
	// the vlan plugin.
	Bridge json.RawMessage `json:"bridge"`
	VLAN   json.RawMessage `json:"vlan"`
	VLANID json.RawMessage `json:"vlanId"`
	// RuntimeConfig and Args hold the values that the runtime adds for one pod. Only ADD decodes them.
	RuntimeConfig json.RawMessage `json:"runtimeConfig"`
	Args          json.RawMessage `json:"args"`
	// PrevResult is decoded only by CHECK, so that a malformed value cannot fail a DEL.
	PrevResult json.RawMessage `json:"prevResult"`
	// ValidAttachments lists the pod interfaces that still exist. Only GC reads the list.
	ValidAttachments ValidAttachments `json:"cni.dev/valid-attachments"`
}

// ValidAttachments lists the attachments (pod interfaces) that a GC must keep. It is the key
// cni.dev/valid-attachments of a network configuration (CNI spec 1.1.0, section 2).
type ValidAttachments struct {
	// Given is false if the configuration has no list, in which case no attachment is known to be stale. A
	// JSON null counts as an empty list: CRI-O passes null for a network without pods.
	Given bool
	List  []types.GCAttachment
}

// UnmarshalJSON implements [json.Unmarshaler]. It is called for null too.
func (v *ValidAttachments) UnmarshalJSON(text []byte) error {
	v.Given, v.List = true, nil
	return json.Unmarshal(text, &v.List)
}

// ipamConfig holds the keys of "ipam" that the plugin uses. Spiderpool's keys for a log file (log_level,
// log_file_path, log_file_max_size, log_file_max_age, log_file_max_count) are ignored: the agent logs every
// request, and errors that occur before a request appear in the pod's events. The keys of other IPAMs
// are in [formerSection].
type ipamConfig struct {
	DefaultIPv4Pools  []string `json:"default_ipv4_ippool"`
	DefaultIPv6Pools  []string `json:"default_ipv6_ippool"`
	MatchMasterSubnet bool     `json:"match_master_subnet"`
	// CleanGateway is nil if the key is missing. The keys of a former IPAM then decide (former.go).
	CleanGateway *bool `json:"clean_gateway"`
	// SLAAC says whether the interface forms addresses in advertised prefixes. Without the key, only a further interface
	// without an IPv6 address does.
	SLAAC *bool `json:"slaac"`
	// MACPrefix is the podMACPrefix of the network's coordinator, which runs only when the interface is up.
	MACPrefix string `json:"mac_prefix"`
	// Announce is false if the coordinator is among the network's plugins, and so announces the addresses.
	Announce *bool `json:"announce"`
	// CoordinatorIsNext is set if the coordinator directly follows the main plugin, and so can end the probe.
	CoordinatorIsNext bool `json:"coordinator_is_next"`
	// Socket is DefaultSocket if the key is missing.
	Socket string `json:"ipam_unix_socket_path"`
}

func (c *ipamConfig) hasCoordinator() bool { return c.Announce != nil && !*c.Announce }

// parseConfig decodes a network configuration. Errors are *types.Error with
// ErrDecodingFailure or ErrInvalidNetworkConfig.
func parseConfig(stdin []byte) (*networkConfig, error) {
	var conf networkConfig
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	if conf.IPAM == nil {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, `the network configuration has no "ipam"`,
			`spiderpool is an IPAM plugin: set {"ipam":{"type":"spiderpool"}} in the configuration of a main plugin such as macvlan`)
	}
	conf.IPAM.Socket = cmp.Or(conf.IPAM.Socket, DefaultSocket)
	if !filepath.IsAbs(conf.IPAM.Socket) {
		return nil, types.NewError(types.ErrInvalidNetworkConfig,
			fmt.Sprintf("ipam_unix_socket_path %q is not an absolute path", conf.IPAM.Socket),
			"set the absolute path of the agent's socket, or omit the key for "+DefaultSocket)
	}
	return &conf, nil
}

// prevResult is the part of a CNI result that CHECK uses. This part is the same in all CNI versions since
// 0.3.0.
type prevResult struct {
	Interfaces []struct {
		Name string `json:"name"`
	} `json:"interfaces"`
	IPs []struct {
		Address netip.Prefix `json:"address"`
		// Interface is an index into Interfaces, or nil.
		Interface *int `json:"interface"`
	} `json:"ips"`
}

// prevResultAddresses returns the addresses that prevResult lists for the interface ifName. Addresses without
// an interface count too, because the result of an IPAM plugin names no interfaces. An address whose
// interface index is out of range is skipped: the main plugin's CHECK deals with it. Errors are *types.Error.
func (c *networkConfig) prevResultAddresses(ifName string) ([]netip.Prefix, error) {
	if len(c.PrevResult) == 0 {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, "CHECK needs prevResult, and the network configuration has none", "")
	}
	var result prevResult
	if err := json.Unmarshal(c.PrevResult, &result); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	prefixes := []netip.Prefix{}
	for _, ip := range result.IPs {
		if i := ip.Interface; i != nil {
			inRange := *i >= 0 && *i < len(result.Interfaces)
			if !inRange || result.Interfaces[*i].Name != ifName {
				continue
			}
		}
		if !ip.Address.IsValid() {
			return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", "an element of ips has no address")
		}
		prefixes = append(prefixes, ip.Address)
	}
	return prefixes, nil
}
