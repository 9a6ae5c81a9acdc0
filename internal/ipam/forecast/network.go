package forecast

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// OwnIPAM is the name of Holdfast's IPAM plugin.
const OwnIPAM = "spiderpool"

// Network is a CNI configuration as the runtime will use it. The zero value is a network of which nothing is known.
type Network struct {
	// Name is the namespace/name of a NetworkAttachmentDefinition. It is empty for the nodes' default network.
	Name string
	// Missing is set if the NetworkAttachmentDefinition does not exist.
	Missing bool
	// Invalid says why every pod of the network is refused, or is empty.
	Invalid string
	// Plugins lists the plugins in the order of their calls.
	Plugins []Plugin
	// Config identifies the network as a SpiderEndpoint does, and has the ranges of a former IPAM.
	Config selection.NetworkConfig
	// Masters are the links that a node must have.
	Masters []string
	// MAC is the MAC address that a plugin gives every pod, or nil.
	MAC net.HardwareAddr
	// AllowsPersistentIPs is set if KubeVirt's ipam-extensions give each virtual machine of the network an IPAMClaim.
	AllowsPersistentIPs bool

	// IPAM is the type of the IPAM plugin, "none" if there is no such plugin, or empty if that is unknown.
	IPAM string
	// IPv4 and IPv6 are the pools for pods that name none.
	IPv4, IPv6 []string
	// MatchMasterSubnet restricts the network to pools in whose subnet the node's master has an address.
	MatchMasterSubnet bool
	// StaticAddresses lists the addresses in args.cni.ips.
	StaticAddresses []string
	// Routes lists the destinations of the key "routes" that compete with the first interface's default route.
	Routes []netip.Prefix
	// CleanGateway is set if a pool's gateway makes no default route. HasFormerKeys is set if that holds only for a secondary
	// interface, because the keys of a former IPAM stand in for clean_gateway.
	CleanGateway, HasFormerKeys bool
}

// Plugin is one plugin of a network.
type Plugin struct {
	Type, Mode string
	// IsGateway is set for a bridge that gives the node the gateway's address.
	IsGateway bool
}

// pluginConfig holds the keys of a plugin's configuration that Holdfast looks at.
type pluginConfig struct {
	Plugin
	IsDefaultGateway bool
	Master, Bridge   string
	MAC              string
	// Interfaces are the links of which the plugin ifacer makes the master.
	Interfaces      []string
	LinkInContainer bool
	VLAN, VLANID    int
	Args            struct{ CNI struct{ IPs []string } }
	IPAM            json.RawMessage
}

// ParseNetwork parses a CNI configuration or configuration list. An empty text means that the configuration is a file on
// the nodes. With an error, only the name is known, and whether the runtime refuses the text too.
func ParseNetwork(name, text string) (Network, error) {
	n := Network{Name: name}
	if strings.TrimSpace(text) == "" {
		return n, nil
	}
	err := n.parse(text)
	if err == nil {
		return n, nil
	}
	if n = (Network{Name: name}); !bounded.IsExceeded(err) {
		n.Invalid = "its configuration is invalid: " + bounded.Shorten(err.Error(), bounded.NameBytes) + ": correct spec.config"
	}
	return n, fmt.Errorf("network %s has an invalid configuration: %w", name, err)
}

func (n *Network) parse(text string) error {
	var list struct {
		Name               string
		AllowPersistentIPs bool
		pluginConfig
		Plugins []pluginConfig
	}
	err := bounded.JSON(text, &list)
	wrong, isWrongType := errors.AsType[*json.UnmarshalTypeError](err)
	isOtherPluginsKey := isWrongType && wrong.Field != "" && !strings.EqualFold(strings.TrimRight(wrong.Field, "0123456789."), "plugins")
	if err != nil && !isOtherPluginsKey { // Such a key stays empty, and the others are decoded.
		return err
	}
	n.Config.Name, n.AllowsPersistentIPs, n.IPAM = list.Name, list.AllowPersistentIPs, "none"
	plugins := append([]pluginConfig{list.pluginConfig}, list.Plugins...)
	for _, p := range plugins {
		if p.IsGateway = p.IsGateway || p.IsDefaultGateway; p.Type != "" {
			n.Plugins = append(n.Plugins, p.Plugin)
		}
		if mac, err := net.ParseMAC(p.MAC); err == nil {
			n.MAC = mac
		}
	}
	main := slices.IndexFunc(plugins, func(p pluginConfig) bool { return p.IPAM != nil && string(p.IPAM) != "null" })
	if main < 0 {
		return nil
	}
	p := &plugins[main]
	n.Config.Plugin, n.Config.Link, n.StaticAddresses = p.Type, cmp.Or(p.Master, p.Bridge), p.Args.CNI.IPs
	if vlan := cmp.Or(p.VLAN, p.VLANID); n.Config.Link != "" && vlan != 0 {
		n.Config.Link = fmt.Sprintf("%s.%d", n.Config.Link, vlan)
	}
	if p.Master != "" && !p.LinkInContainer {
		n.Masters = []string{p.Master}
	}
	for _, other := range plugins {
		if other.Type == "ifacer" && len(other.Interfaces) > 0 && !slices.Equal(other.Interfaces, []string{"lo"}) {
			n.Masters = other.Interfaces
		}
	}
	return n.parseIPAM(p.IPAM)
}

// parseIPAM reads the main plugin's "ipam" as package cni does.
func (n *Network) parseIPAM(text json.RawMessage) error {
	var own struct {
		Type              string
		IPv4              []string `json:"default_ipv4_ippool"`
		IPv6              []string `json:"default_ipv6_ippool"`
		MatchMasterSubnet bool     `json:"match_master_subnet"`
		CleanGateway      *bool    `json:"clean_gateway"`
	}
	var section ipamkeys.Section
	if err := cmp.Or(bounded.JSON(text, &own), bounded.JSON(text, &section)); err != nil {
		return err
	}
	n.IPAM, n.IPv4, n.IPv6, n.MatchMasterSubnet = cmp.Or(own.Type, "none"), own.IPv4, own.IPv6, own.MatchMasterSubnet
	if strings.EqualFold(own.Type, "holdfast") {
		n.IPAM, n.Invalid = OwnIPAM, MisnamedIPAM(own.Type).Error()
	}
	if n.IPAM != OwnIPAM {
		return nil
	}
	keys, err := ipamkeys.Decode(section, false, nil)
	if err == nil {
		n.Config.Ranges, err = keys.ParseRanges()
	}
	if err != nil {
		n.Config.Ranges, n.Invalid = nil, bounded.Shorten(err.Error(), bounded.MessageBytes)
	}
	n.Routes, n.CleanGateway = keys.CompetingRoutes(), own.CleanGateway != nil && *own.CleanGateway
	n.HasFormerKeys = own.CleanGateway == nil && len(n.Config.Ranges)+len(keys.Routes) > 0
	return nil
}

// HasOtherIPAM reports whether the network is known to get no addresses from Holdfast.
func (n *Network) HasOtherIPAM() bool { return n.IPAM != "" && n.IPAM != OwnIPAM }

// HasPlugin reports whether one of the network's plugins has one of the types.
func (n *Network) HasPlugin(types ...string) bool {
	return slices.ContainsFunc(n.Plugins, func(p Plugin) bool { return slices.Contains(types, p.Type) })
}

// HasCoordinator reports whether the network has a coordinator that is not disabled. If modes are given, it has to be in
// one of them.
func (n *Network) HasCoordinator(modes ...string) bool {
	return slices.ContainsFunc(n.Plugins, func(p Plugin) bool {
		isInMode := len(modes) == 0 || slices.Contains(modes, cmp.Or(p.Mode, "auto"))
		return p.Type == "coordinator" && p.Mode != "disabled" && p.Mode != "disable" && isInMode
	})
}
