package coordinator

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni"
)

// networkConfig is the network configuration of the plugin. The agent provides the values of missing keys
// ([cni.Coordination]). Spiderpool's keys logOptions, multusNicPrefix and hostRPFilter are ignored: errors
// appear in the pod's events, and starting a pod does not change the node's reverse path filter.
type networkConfig struct {
	types.PluginConf
	// Mode is auto, underlay, overlay or disabled.
	Mode          string `json:"mode"`
	TunePodRoutes *bool  `json:"tunePodRoutes"`
	// PodDefaultRouteNIC is the interface with the pod's default route.
	PodDefaultRouteNIC string `json:"podDefaultRouteNic"`
	// PodDefaultCniNIC is the pod's first interface; empty means eth0.
	PodDefaultCniNIC string `json:"podDefaultCniNic"`
	PodMACPrefix     string `json:"podMACPrefix"`
	// Each of these lists is nil if the network configuration omits its key. The cluster-wide list from the
	// agent then applies. An empty list overrides the cluster-wide list.
	OverlayPodCIDR *[]string      `json:"overlayPodCIDR"`
	ServiceCIDR    *[]string      `json:"serviceCIDR"`
	HijackCIDR     *[]string      `json:"hijackCIDR"`
	PolicyRoutes   *[]policyRoute `json:"policyRoutes"`
	HostRuleTable  *int64         `json:"hostRuleTable"`
	PodRPFilter    *int64         `json:"podRPFilter"`
	// TxQueueLen is treated as unset if it is 0.
	TxQueueLen      int64  `json:"txQueueLen"`
	VethLinkAddress string `json:"vethLinkAddress"`
	// VethMTU is treated as unset if it is 0.
	VethMTU int64 `json:"vethMTU"`
	// Socket is the path of the agent's socket; empty means cni.DefaultSocket.
	// Spiderpool's coordinator has no such key.
	Socket string `json:"ipam_unix_socket_path"`

	RuntimeConfig runtimeConfig `json:"runtimeConfig"`

	ValidAttachments cni.ValidAttachments `json:"cni.dev/valid-attachments"`
}

type policyRoute struct {
	Destination string `json:"dst"`
	Gateway     string `json:"gw"`
}

// defaultRouteAnnotation is the pod annotation that names the interface for the default route. The agent
// reads it. The plugin only mentions it in messages.
const defaultRouteAnnotation = "ipam.spidernet.io/default-route-nic"

const (
	modeAuto     = "auto"
	modeUnderlay = "underlay"
	modeOverlay  = "overlay"
	modeDisabled = cni.ModeDisabled
)

// These defaults apply if neither the network configuration nor the SpiderCoordinator sets a value.
const (
	defaultFirstNICName   = "eth0"
	defaultHostRouteTable = 500
	defaultVethMTU        = 1500
)

const (
	// minMTU is the smallest MTU of IPv4 (RFC 791, section 3.2), and minIPv6MTU the smallest of IPv6 (RFC 8200,
	// section 5). maxMTU is the largest MTU of a veth pair in Linux.
	minMTU, minIPv6MTU, maxMTU = 68, 1280, 65535
	maxTxQueueLen              = 1<<31 - 1
	maxRouteTableID            = 1<<32 - 1
	// maxIfNameLen is the maximum length of an interface name in bytes (IFNAMSIZ - 1).
	maxIfNameLen = 15
)

// parseConfig decodes a network configuration. All errors in this file are
// *types.Error with ErrDecodingFailure or ErrInvalidNetworkConfig.
func parseConfig(stdin []byte) (*networkConfig, error) {
	var conf networkConfig
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "invalid network configuration", err.Error())
	}
	var err error
	if conf.Mode, err = parseMode(conf.Mode); err != nil {
		return nil, err
	}
	conf.Socket = cmp.Or(conf.Socket, cni.DefaultSocket)
	if !filepath.IsAbs(conf.Socket) {
		return nil, configError(fmt.Sprintf("ipam_unix_socket_path %q is not an absolute path", conf.Socket),
			"set the absolute path of the agent's socket, or omit the key for "+cni.DefaultSocket)
	}
	conf.PodDefaultCniNIC = cmp.Or(conf.PodDefaultCniNIC, defaultFirstNICName)
	if len(conf.PodDefaultCniNIC) > maxIfNameLen {
		return nil, configError(fmt.Sprintf("podDefaultCniNic %q cannot be the name of an interface", conf.PodDefaultCniNIC), "use a name of up to 15 characters")
	}
	return &conf, nil
}

// parseMode validates a mode and normalizes "disable" to "disabled". An empty mode stays empty.
func parseMode(word string) (string, error) {
	switch word {
	case "", modeAuto, modeUnderlay, modeOverlay, modeDisabled:
		return word, nil
	case "disable": // This is the spelling of Spiderpool's plugin. The CRD has "disabled".
		return modeDisabled, nil
	}
	return "", configError(fmt.Sprintf("the coordinator has no mode %q", word), "use auto, underlay, overlay or disabled")
}

// parsePrevResult decodes the result of the previous plugins in the chain.
func (c *networkConfig) parsePrevResult(verb string) error {
	if c.RawPrevResult == nil {
		return configError(verb+" needs prevResult, and the network configuration has none",
			"the coordinator is a chained plugin: add it after a main plugin such as macvlan")
	}
	if err := version.ParsePrevResult(&c.PluginConf); err != nil {
		return types.NewError(types.ErrDecodingFailure, "invalid prevResult", err.Error())
	}
	return nil
}

// interfaceSettings holds the validated settings of one interface, merged from the network configuration, the
// SpiderCoordinator and the pod's annotations.
type interfaceSettings struct {
	// agentSettings holds the cluster-wide settings as the agent sent them, before they were merged with the
	// network configuration.
	agentSettings *cni.Coordination
	mode          string
	tunePodRoutes bool
	firstNIC      string
	// defaultRouteNIC names the interface for the pod's default route, or is empty. routeNICFromPod is set if
	// the pod's annotation names an interface, and routeNICFromNetwork is set if the network configuration
	// names one. If neither is set, the name comes from the cluster-wide setting.
	defaultRouteNIC                      string
	routeNICFromPod, routeNICFromNetwork bool
	// expectedInterfaces lists the interfaces that the pod will have, or is nil if they are unknown.
	expectedInterfaces []string
	macPrefix          cni.MACPrefix
	// hijackCIDRs are the networks that the pod reaches through its node. detectedPodCIDRs are the cluster's
	// pod networks as the agent detected them, some of which may be on the pod's own link.
	hijackCIDRs, detectedPodCIDRs []netip.Prefix
	// policyRoutes come from the network configuration. If it sets none, clusterRoutes holds the cluster-wide
	// policy routes, some of which may be meant for other interfaces.
	policyRoutes, clusterRoutes []cni.PolicyRoute
	hostTable                   int
	// rpFilter is the rp_filter value for the pod's interfaces. A negative value leaves them unchanged.
	rpFilter    int
	txQueueLen  int
	vethAddress netip.Addr
	vethMTU     int
}

// mergeSettings returns the network's settings, with the cluster-wide values for the keys that it omits.
func (c *networkConfig) mergeSettings(cluster *cni.Coordination) (*interfaceSettings, error) {
	mode, err := parseMode(cmp.Or(c.Mode, cluster.Mode))
	if err != nil {
		return nil, err
	}
	s := &interfaceSettings{
		agentSettings:       cluster,
		mode:                mode,
		tunePodRoutes:       *cmp.Or(c.TunePodRoutes, cluster.TunePodRoutes, new(true)),
		firstNIC:            c.PodDefaultCniNIC,
		defaultRouteNIC:     cmp.Or(cluster.DefaultRouteInterface, c.PodDefaultRouteNIC, cluster.PodDefaultRouteNIC),
		routeNICFromPod:     cluster.DefaultRouteInterface != "",
		routeNICFromNetwork: c.PodDefaultRouteNIC != "",
		expectedInterfaces:  cluster.Interfaces,
	}
	if s.defaultRouteNIC == podVethName || s.defaultRouteNIC == "lo" {
		return nil, configError(fmt.Sprintf("%s cannot have the pod's default route", s.defaultRouteNIC),
			"set podDefaultRouteNic or the pod's annotation "+defaultRouteAnnotation+" to an interface of one of the pod's networks, like eth0 or net1")
	}
	if err := cmp.Or(s.setKernelSettings(c, cluster), s.setCIDRsRoutedViaNode(c, cluster), s.setPolicyRoutes(c, cluster)); err != nil {
		return nil, err
	}
	return s, nil
}

// setKernelSettings validates and sets the node's table and the settings of the pod's interfaces.
func (s *interfaceSettings) setKernelSettings(c *networkConfig, cluster *cni.Coordination) (err error) {
	table := *cmp.Or(c.HostRuleTable, cluster.HostRuleTable, new(int64(defaultHostRouteTable)))
	reserved := table >= unix.RT_TABLE_DEFAULT && table <= unix.RT_TABLE_LOCAL
	if table < 1 || table > maxRouteTableID || reserved {
		return configError(fmt.Sprintf("hostRuleTable is %d", table), "use the number of a routing table that no other program on the nodes uses, like 500; the system uses 253 to 255")
	}
	rpFilter := *cmp.Or(c.PodRPFilter, cluster.PodRPFilter, new(int64(0)))
	if rpFilter > 2 {
		return configError(fmt.Sprintf("podRPFilter is %d", rpFilter), "use 0, 1 or 2 as for the kernel's rp_filter, or -1 to keep the pod's value")
	}
	queue := cmp.Or(c.TxQueueLen, *cmp.Or(cluster.TxQueueLen, new(int64(0))))
	if queue < 0 || queue > maxTxQueueLen {
		return configError(fmt.Sprintf("txQueueLen is %d", queue), "use a number of packets, or 0 to keep the interface's value")
	}
	mtu := cmp.Or(c.VethMTU, *cmp.Or(cluster.VethMTU, new(int64(defaultVethMTU))))
	if mtu < minMTU || mtu > maxMTU {
		return configError(fmt.Sprintf("vethMTU is %d", mtu), fmt.Sprintf("use a number of bytes from %d to %d, for IPv6 from %d", minMTU, maxMTU, minIPv6MTU))
	}
	s.hostTable, s.rpFilter, s.txQueueLen, s.vethMTU = int(table), int(rpFilter), int(queue), int(mtu)

	s.vethAddress = cluster.VethLinkAddress
	if c.VethLinkAddress != "" {
		if s.vethAddress, err = netip.ParseAddr(c.VethLinkAddress); err != nil || s.vethAddress.Zone() != "" {
			return configError(fmt.Sprintf("vethLinkAddress %q is not an IP address", c.VethLinkAddress), "use an address without a prefix length, like 169.254.100.1, or omit it")
		}
	}
	s.macPrefix, err = cni.ParseMACPrefix(cmp.Or(c.PodMACPrefix, cluster.PodMACPrefix))
	return err
}

func (s *interfaceSettings) setCIDRsRoutedViaNode(c *networkConfig, cluster *cni.Coordination) error {
	for _, list := range []struct {
		key     string
		network *[]string
		cluster []netip.Prefix
		found   *[]netip.Prefix
	}{
		{"overlayPodCIDR", c.OverlayPodCIDR, cluster.PodCIDR, &s.detectedPodCIDRs},
		{"serviceCIDR", c.ServiceCIDR, cluster.ServiceCIDR, &s.hijackCIDRs},
		{"hijackCIDR", c.HijackCIDR, cluster.HijackCIDR, &s.hijackCIDRs},
	} {
		if list.network == nil {
			*list.found = append(*list.found, list.cluster...)
			continue
		}
		for _, text := range *list.network {
			prefix, ok := parseNetwork(text)
			if !ok {
				return configError(fmt.Sprintf("%s has %q, which is not a network", list.key, text), "use networks like 10.96.0.0/12 and addresses like 169.254.20.10")
			}
			s.hijackCIDRs = append(s.hijackCIDRs, prefix)
		}
	}
	return nil
}

// parseNetwork parses a network, or an address as a network of one address.
func parseNetwork(text string) (netip.Prefix, bool) {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" {
		return hostPrefix(addr.Unmap()), true
	}
	prefix, err := netip.ParsePrefix(text)
	return prefix.Masked(), err == nil && !prefix.Addr().Is4In6()
}

func (s *interfaceSettings) setPolicyRoutes(c *networkConfig, cluster *cni.Coordination) error {
	if c.PolicyRoutes == nil {
		s.clusterRoutes = cluster.PolicyRoutes
		return nil
	}
	for i, r := range *c.PolicyRoutes {
		destination, ok := parseNetwork(r.Destination)
		if !ok {
			return configError(fmt.Sprintf("policyRoutes[%d].dst %q is not a network", i, r.Destination), "use a network like 10.0.0.0/8 or an address")
		}
		gateway, err := netip.ParseAddr(r.Gateway)
		if err != nil || gateway.Zone() != "" {
			return configError(fmt.Sprintf("policyRoutes[%d].gw %q is not an address", i, r.Gateway), "use the address of a router on the interface's network")
		}
		if gateway = gateway.Unmap(); gateway.Is4() != destination.Addr().Is4() {
			return configError(fmt.Sprintf("policyRoutes[%d] leads to %s through %s", i, destination, gateway), "use a destination and a gateway of the same IP version")
		}
		s.policyRoutes = append(s.policyRoutes, cni.PolicyRoute{Destination: destination, Gateway: gateway})
	}
	return nil
}

func configError(message, advice string) error {
	return types.NewError(types.ErrInvalidNetworkConfig, message, advice)
}
