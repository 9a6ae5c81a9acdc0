package netpolicy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// networkKind says whether the traffic of a network bypasses the node.
type networkKind int

const (
	// kindUnknown is a network whose definition is missing, or whose configuration is in a file on the nodes.
	kindUnknown networkKind = iota
	// kindRouted is a network of any plugin but the underlay plugins, such as ptp or calico.
	kindRouted
	// kindGatewayBridge is a bridge that has the node as its gateway, as flannel and kube-router set it up.
	kindGatewayBridge
	kindUnderlay
)

// bypassesPolicies reports whether the cluster's own plugin misses an interface in a network of this kind. In case of
// doubt, eth0 counts as the cluster's own network, and any other interface as an underlay.
func (k networkKind) bypassesPolicies(ifname string) bool {
	if ifname == cluster.FirstInterface {
		return k == kindUnderlay
	}
	return k != kindRouted
}

// network holds the facts about a NetworkAttachmentDefinition that matter for the warnings.
type network struct {
	kind networkKind
	// usesHoldfastIPAM is set if the network's pods get their addresses, and so their endpoints, from Holdfast.
	usesHoldfastIPAM bool
	// hasDevice is set if a pod gets a device with which RDMA or DPDK can bypass its kernel.
	hasDevice bool
}

// canBeFiltered reports whether Holdfast's rules hold for an ordinary pod in the network.
func (n network) canBeFiltered() bool { return n.usesHoldfastIPAM && !n.hasDevice }

func decodeNetwork(stored *nadv1.NetworkAttachmentDefinition) network {
	n := parseNetwork(stored.Spec.Config)
	n.hasDevice = n.hasDevice || stored.Annotations["k8s.v1.cni.cncf.io/resourceName"] != ""
	return n
}

// parseNetwork classifies a CNI configuration or configuration list by its main plugin, which need not be the
// first of the list.
func parseNetwork(config string) network {
	parsed, _ := forecast.ParseNetwork("", config)
	if parsed.IPAM == "" {
		return network{kind: kindUnknown}
	}
	usesHoldfastIPAM := parsed.IPAM == forecast.OwnIPAM
	for _, plugin := range parsed.Plugins {
		switch {
		case !policy.IsLANPlugin(plugin.Type):
		case plugin.IsGateway:
			return network{kind: kindGatewayBridge, usesHoldfastIPAM: usesHoldfastIPAM}
		default:
			return network{kindUnderlay, usesHoldfastIPAM, slices.Contains([]string{"sriov", "ib-sriov", "host-device", "macvtap"}, plugin.Type)}
		}
	}
	return network{kind: kindRouted}
}

// fetchNetwork reads a NetworkAttachmentDefinition by namespace/name. Its kind is unknown if there is none, if a
// pod's annotation has given an impossible name, or if the chart was installed without the rights for Multus'
// objects.
func fetchNetwork(ctx context.Context, client *kube.Clients, key string) (network, error) {
	namespace, name, _ := strings.Cut(key, "/")
	if len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) > 0 {
		return network{}, nil
	}
	stored, err := client.Networks(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return network{}, nil
	}
	if err != nil {
		return network{}, fmt.Errorf("read NetworkAttachmentDefinition %s: %w", key, err)
	}
	return decodeNetwork(stored), nil
}

// Settings are the settings of the cluster that decide which pods have an underlay interface.
type Settings struct {
	// ClusterNetwork is the NetworkAttachmentDefinition (namespace/name) for eth0 of pods that name none.
	ClusterNetwork string
	// UnderlayNetwork is the name of the nodes' default CNI configuration if that is an underlay, and
	// otherwise empty. ClusterNetwork takes precedence.
	UnderlayNetwork string
	// SomePodsLackEndpoints is set if only the pods that keep their addresses have a SpiderEndpoint.
	SomePodsLackEndpoints bool
	// Enforced is set if the nodes enforce policies on a LAN.
	Enforced bool
}

// defaultNetwork returns the network for eth0 of pods that name none, or an empty string if it is unknown.
func (s Settings) defaultNetwork() string { return cmp.Or(s.ClusterNetwork, s.UnderlayNetwork) }

// classifier finds the kinds of networks, and reads each definition once. It serves one reconciliation or
// one admission request.
type classifier struct {
	Settings
	kube *kube.Clients
	// cached returns a cached network. It is nil while there is no filled cache.
	cached func(key string) network
	// fetched holds the networks that were read instead. Networks beyond [bounded.NetworkReads] are unknown.
	fetched map[string]network
}

func (c *classifier) classify(ctx context.Context, name string) (network, error) {
	if name == "" {
		return network{}, nil
	}
	if name == c.UnderlayNetwork {
		return network{kind: kindUnderlay, usesHoldfastIPAM: true}, nil
	}
	if c.cached != nil {
		return c.cached(name), nil
	}
	if n, ok := c.fetched[name]; ok || len(c.fetched) == bounded.NetworkReads {
		return n, nil
	}
	n, err := fetchNetwork(ctx, c.kube, name)
	c.fetched[name] = n
	return n, err
}

// listUnderlayInterfaces returns the interfaces of a pod that NetworkPolicies miss.
func (c *classifier) listUnderlayInterfaces(ctx context.Context, p *pod) ([]attachment, error) {
	var underlay []attachment
	for _, a := range p.attachments {
		a.network = cmp.Or(a.network, c.defaultNetwork())
		n, err := c.classify(ctx, a.network)
		if err != nil {
			return nil, err
		}
		if isFiltered := c.Enforced && n.canBeFiltered() && p.machine == ""; !isFiltered && n.kind.bypassesPolicies(a.ifname) {
			underlay = append(underlay, a)
		}
	}
	return underlay, nil
}
