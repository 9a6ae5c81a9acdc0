package cni

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/containernetworking/cni/pkg/types"
)

// config is a network configuration as a main plugin hands it to its IPAM
// plugin (CNI spec, section 1 and section 4 "Delegated plugins").
type config struct {
	CNIVersion string `json:"cniVersion"`
	Name       string `json:"name"`
	// Type is the main plugin.
	Type string      `json:"type"`
	IPAM *ipamConfig `json:"ipam"`
	// DeviceID is the PCI address of the virtual function, which Multus adds
	// for the sriov plugin. match_master_subnet and lowerLink use it.
	DeviceID json.RawMessage `json:"deviceID"`
	// Master is the main plugin's interface of the node, and LinkState the state
	// that it gives a virtual function.
	Master    json.RawMessage `json:"master"`
	LinkState json.RawMessage `json:"link_state"`
	// Bridge is that of the plugins bridge and ovs, and VLAN their VLAN ID. VLANID is that of the plugin vlan.
	Bridge json.RawMessage `json:"bridge"`
	VLAN   json.RawMessage `json:"vlan"`
	VLANID json.RawMessage `json:"vlanId"`
	// RuntimeConfig and Args have what the runtime adds for one pod. Only ADD decodes them.
	RuntimeConfig json.RawMessage `json:"runtimeConfig"`
	Args          json.RawMessage `json:"args"`
	// PrevResult is decoded only by CHECK, so that a DEL does not fail for it.
	PrevResult json.RawMessage `json:"prevResult"`
	// ValidAttachments is read by GC only.
	ValidAttachments ValidAttachments `json:"cni.dev/valid-attachments"`
}

// ValidAttachments are the attachments that a GC keeps, cni.dev/valid-attachments in a
// network configuration (CNI spec 1.1.0, section 2).
type ValidAttachments struct {
	// Given is false if the configuration has no list: no attachment is then known to be
	// over. A list that is null is empty. CRI-O passes it for a network without pods.
	Given bool
	List  []types.GCAttachment
}

// UnmarshalJSON implements [json.Unmarshaler]. It is called for null too.
func (v *ValidAttachments) UnmarshalJSON(text []byte) error {
	v.Given, v.List = true, nil
	return json.Unmarshal(text, &v.List)
}

// ipamConfig has the keys of "ipam" that the plugin uses. Spiderpool's keys for
// a log file (log_level, log_file_path, log_file_max_size, log_file_max_age,
// log_file_max_count) are ignored: the agent logs every request, and the pod's
// event has earlier errors.
type ipamConfig struct {
	DefaultIPv4Pools  []string `json:"default_ipv4_ippool"`
	DefaultIPv6Pools  []string `json:"default_ipv6_ippool"`
	CleanGateway      bool     `json:"clean_gateway"`
	MatchMasterSubnet bool     `json:"match_master_subnet"`
	// Socket is DefaultSocket if the key is missing.
	Socket string `json:"ipam_unix_socket_path"`
}

// parseConfig decodes a network configuration. Errors are *types.Error with
// ErrDecodingFailure or ErrInvalidNetworkConfig.
func parseConfig(stdin []byte) (*config, error) {
	var conf config
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	if conf.IPAM == nil {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, `the network configuration has no "ipam"`,
			`spiderpool is an IPAM plugin: set {"ipam":{"type":"spiderpool"}} in the configuration of a main plugin such as macvlan`)
	}
	if conf.IPAM.Socket == "" {
		conf.IPAM.Socket = DefaultSocket
	}
	if !filepath.IsAbs(conf.IPAM.Socket) {
		return nil, types.NewError(types.ErrInvalidNetworkConfig,
			fmt.Sprintf("ipam_unix_socket_path %q is not an absolute path", conf.IPAM.Socket),
			"set the absolute path of the agent's socket, or omit the key for "+DefaultSocket)
	}
	return &conf, nil
}

// prevResult has the part of a result that CHECK uses. It is the same in all
// CNI versions since 0.3.0.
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

// addresses returns the addresses of the interface in prevResult: those that
// name it, and those without an interface, as in the result of an IPAM plugin.
// It ignores an index out of range, which is for the CHECK of the main plugin.
// Errors are *types.Error.
func (c *config) addresses(ifName string) ([]netip.Prefix, error) {
	if len(c.PrevResult) == 0 {
		return nil, types.NewError(types.ErrInvalidNetworkConfig, "CHECK needs prevResult, and the network configuration has none", "")
	}
	var result prevResult
	if err := json.Unmarshal(c.PrevResult, &result); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	prefixes := []netip.Prefix{}
	for _, ip := range result.IPs {
		if i := ip.Interface; i != nil && (*i < 0 || *i >= len(result.Interfaces) || result.Interfaces[*i].Name != ifName) {
			continue
		}
		if !ip.Address.IsValid() {
			return nil, types.NewError(types.ErrDecodingFailure, "invalid prevResult", "an element of ips has no address")
		}
		prefixes = append(prefixes, ip.Address)
	}
	return prefixes, nil
}
