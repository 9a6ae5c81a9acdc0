package affinity

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/bounded"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// holdfastIPAMType is the name of Holdfast's IPAM plugin.
const holdfastIPAMType = "spiderpool"

// Network holds what a network's CNI configuration makes the plugin send to the agent. The zero value is a
// network about which nothing is known.
type Network struct {
	why.NetworkIPAMSettings
	// ConfigName and Link identify the network as they do in a SpiderEndpoint. ConfigName is the name in the CNI
	// configuration, and Link is the parent interface or bridge with its VLAN ID.
	ConfigName, Link string
	// StaticAddresses lists the addresses that the configuration itself requests.
	StaticAddresses []string
}

// pluginConfig holds the keys of a main plugin's configuration that package cni reads besides the pools.
type pluginConfig struct {
	Master, Bridge string
	VLAN, VLANID   int
	Args           struct{ CNI struct{ IPs []string } }
	IPAM           *struct {
		Addresses []struct{ Address string }
		// Subnet and Ranges mark a section that was written for host-local, in which Addresses has no effect.
		Subnet, Ranges json.RawMessage
	}
}

// ParseNetwork parses the CNI configuration or configuration list of the network namespace/name. An invalid
// configuration counts as unknown.
func ParseNetwork(name, config string) Network {
	settings, _ := why.ParseNetwork(name, config)
	var list struct {
		Name string
		pluginConfig
		Plugins []pluginConfig
	}
	_ = bounded.JSON(config, &list) // A key of another type stays empty, and the other keys are decoded.
	n := Network{NetworkIPAMSettings: settings, ConfigName: list.Name}
	for _, p := range append([]pluginConfig{list.pluginConfig}, list.Plugins...) {
		if p.IPAM == nil {
			continue
		}
		n.Link, n.StaticAddresses = cmp.Or(p.Master, p.Bridge), p.Args.CNI.IPs
		if vlan := cmp.Or(p.VLAN, p.VLANID); n.Link != "" && vlan != 0 {
			n.Link = fmt.Sprintf("%s.%d", n.Link, vlan)
		}
		if len(n.StaticAddresses)+len(p.IPAM.Subnet)+len(p.IPAM.Ranges) == 0 {
			for _, a := range p.IPAM.Addresses {
				n.StaticAddresses = append(n.StaticAddresses, a.Address)
			}
		}
		break
	}
	return n
}

func (n *Network) usesHoldfast() bool { return n.IPAM == holdfastIPAMType }

func (n *Network) usesOtherIPAM() bool { return n.IPAM != "" && !n.usesHoldfast() }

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
