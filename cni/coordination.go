package cni

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// CoordinationRequest asks for the settings with which the coordinator plugin
// connects a pod. Except for WithheldGateways, the answer is the same for all interfaces of the pod.
type CoordinationRequest struct {
	Attachment
	// Mode is the coordinator's mode in the network configuration, or empty. The agent normally answers only
	// after it has discovered the cluster's pod and service CIDRs. It does not wait for them if Mode or the
	// cluster-wide mode is "disabled".
	Mode string `json:"mode,omitempty"`
}

// ModeDisabled is the Mode that turns the coordinator off.
const ModeDisabled = "disabled"

// Coordination holds the settings of the SpiderCoordinator, the cluster's CIDRs from its status, and settings
// from the pod's annotations. The fields from Mode to VethMTU mirror the SpiderCoordinator's spec (`kubectl
// explain spidercoordinator.spec`), and nil selects the default. They apply where the network configuration
// does not set them. Without a SpiderCoordinator, the agent answers with the defaults and no CIDRs.
type Coordination struct {
	Mode               string         `json:"mode"` // Mode is never empty.
	HijackCIDR         []netip.Prefix `json:"hijackCIDR,omitempty"`
	PolicyRoutes       []PolicyRoute  `json:"policyRoutes,omitempty"`
	PodMACPrefix       string         `json:"podMACPrefix,omitempty"`
	TunePodRoutes      *bool          `json:"tunePodRoutes,omitempty"`
	PodDefaultRouteNIC string         `json:"podDefaultRouteNIC,omitempty"`
	HostRuleTable      *int64         `json:"hostRuleTable,omitempty"`
	PodRPFilter        *int64         `json:"podRPFilter,omitempty"`
	TxQueueLen         *int64         `json:"txQueueLen,omitempty"`
	VethLinkAddress    netip.Addr     `json:"vethLinkAddress,omitzero"`
	VethMTU            *int64         `json:"vethMTU,omitempty"`

	// PodCIDR and ServiceCIDR are the networks of the cluster's pods and
	// services. Pods reach them through their node.
	PodCIDR     []netip.Prefix `json:"overlayPodCIDR,omitempty"`
	ServiceCIDR []netip.Prefix `json:"serviceCIDR,omitempty"`

	// DefaultRouteInterface is the interface that the pod names in its
	// annotation ipam.spidernet.io/default-route-nic, or empty. It takes
	// precedence over PodDefaultRouteNIC and over the network configuration.
	DefaultRouteInterface string `json:"defaultRouteInterface,omitempty"`
	// Interfaces lists the interfaces that the pod will have: eth0, then one for each entry of its annotation
	// k8s.v1.cni.cncf.io/networks, in order. Nil means unknown.
	Interfaces []string `json:"interfaces,omitempty"`
	// WithheldGateways lists the gateways of the requested interface for which the IPAM plugin gave no default
	// route, because the route would have competed with the first interface's ([AddRequest.CleanGatewayImplied]).
	// The coordinator treats them like the gateways of default routes, and so uses them for replies.
	WithheldGateways []netip.Addr `json:"withheldGateways,omitempty"`
}

// PolicyRoute is a route in the routing table of one interface.
type PolicyRoute struct {
	// Destination is a network. A single address has its full prefix length.
	Destination netip.Prefix `json:"dst"`
	// Gateway is the router, of the same IP version.
	Gateway netip.Addr `json:"gw"`
}

// Coordination returns the coordinator's settings for a pod. The result has a
// mode, and its prefixes and routes are valid.
func (c *Client) Coordination(ctx context.Context, request CoordinationRequest) (*Coordination, error) {
	return fetch[Coordination](ctx, c, "POST", PathCoordination, request)
}

func (c *Coordination) validate() error {
	if c.Mode == "" {
		return errors.New("the answer has no mode")
	}
	for _, prefix := range slices.Concat(c.HijackCIDR, c.PodCIDR, c.ServiceCIDR) {
		if !isValidUnmappedPrefix(prefix) {
			return fmt.Errorf("the answer has the invalid network %q", prefix)
		}
	}
	for _, route := range c.PolicyRoutes {
		if !isValidUnmappedPrefix(route.Destination) || !isValidUnmappedZonelessAddr(route.Gateway) || route.Gateway.Is4() != route.Destination.Addr().Is4() {
			return fmt.Errorf("the answer has an invalid route to %q through %q", route.Destination, route.Gateway)
		}
	}
	if link := c.VethLinkAddress; link.IsValid() && !isValidUnmappedZonelessAddr(link) {
		return fmt.Errorf("the answer has the invalid address %q for the veth pair", link)
	}
	return nil
}

func isValidUnmappedZonelessAddr(addr netip.Addr) bool {
	return addr.IsValid() && !addr.Is4In6() && addr.Zone() == ""
}
