package node

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"

	cnitypes "github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/internal/selection"
)

const (
	// coordinatorDefault is the name of the SpiderCoordinator that applies if there are
	// several.
	coordinatorDefault = "default"
	// defaultRouteAnnotation of a pod names the interface that keeps the default route.
	defaultRouteAnnotation = "ipam.spidernet.io/default-route-nic"
	// coordinationFailed is the message of every error in this file.
	coordinationFailed = "cannot determine the coordinator settings"
)

// coordinators caches the SpiderCoordinators. Answers to the plugin come from the cache
// alone: no pod start waits for the API server.
type coordinators struct {
	informer watch.Informer[*v2beta1.SpiderCoordinator]
}

func newCoordinators(clients *crds.Clients) *coordinators {
	return &coordinators{watch.New(clients.Coordinators(), &v2beta1.SpiderCoordinator{}, watch.Options[*v2beta1.SpiderCoordinator]{})}
}

// effective returns the SpiderCoordinator that applies: the one named default, or the
// first by name, nil for none. One that is being deleted does not apply.
func (c *coordinators) effective() *v2beta1.SpiderCoordinator {
	var first *v2beta1.SpiderCoordinator
	for _, sc := range c.informer.All() {
		switch {
		case sc.DeletionTimestamp != nil:
		case sc.Name == coordinatorDefault:
			return sc
		case first == nil || sc.Name < first.Name:
			first = sc
		}
	}
	return first
}

// coordination answers the coordinator plugin, from caches.
func (a *Agent) coordination(ctx context.Context, q *cni.CoordinationRequest) (*cni.Coordination, error) {
	if !a.coordinators.informer.HasSynced() || !a.pods.informer.HasSynced() {
		return nil, soon("the agent has just started and has not read the cluster's SpiderCoordinator yet")
	}
	result, err := settings(a.coordinators.effective(), q.Mode)
	if err != nil {
		return nil, err
	}
	pod, ok := a.pods.await(ctx, q.Pod)
	if !ok {
		return nil, soon(fmt.Sprintf("the agent's watch does not show pod %s/%s with UID %q yet", q.Pod.Namespace, q.Pod.Name, q.Pod.UID))
	}
	if err := a.checkNetwork(pod, q.Interface); err != nil {
		return nil, err
	}
	// Multus reports an invalid annotation. Without Multus, the annotation has no effect.
	if interfaces, err := selection.Interfaces(pod); err == nil {
		result.Interfaces = interfaces
	}
	result.DefaultRouteInterface = strings.TrimSpace(pod.Annotations[defaultRouteAnnotation])
	return result, nil
}

// settings returns the settings of a SpiderCoordinator, nil for none, for a network
// configuration with the mode.
func settings(sc *v2beta1.SpiderCoordinator, mode string) (*cni.Coordination, error) {
	if sc == nil {
		return &cni.Coordination{Mode: "auto"}, nil
	}
	result, err := specOf(&sc.Spec)
	if err != nil {
		return nil, refused(sc, err)
	}
	if err := checkNetworks(sc); err != nil {
		if cmp.Or(mode, result.Mode) == cni.ModeDisabled {
			return result, nil // the plugin does not use the networks
		}
		return nil, err
	}
	if result.PodCIDR, err = prefixes("status.overlayPodCIDR", sc.Status.OverlayPodCIDR); err != nil {
		return nil, refused(sc, err)
	}
	if result.ServiceCIDR, err = prefixes("status.serviceCIDR", sc.Status.ServiceCIDR); err != nil {
		return nil, refused(sc, err)
	}
	return result, nil
}

// checkNetworks returns an error unless the status has the networks of the cluster's pods
// and services. A pod that started without them would lack routes as long as it lives.
func checkNetworks(sc *v2beta1.SpiderCoordinator) error {
	switch sc.Status.Phase {
	case v2beta1.CoordinatorSynced:
		return nil
	case "":
		return soon(fmt.Sprintf("the cluster's networks are not in the status of SpiderCoordinator %s yet: the controller writes them", sc.Name))
	}
	return &cni.Error{
		Code:    uint(cnitypes.ErrTryAgainLater),
		Message: coordinationFailed,
		Details: fmt.Sprintf("SpiderCoordinator %s is %s: %s", sc.Name, sc.Status.Phase, cmp.Or(sc.Status.Reason, "its status does not say why")),
	}
}

// soon returns an error that passes within seconds: the plugin repeats the request.
func soon(reason string) error {
	return fmt.Errorf("%w: %w", errSoon, &cni.Error{Code: uint(cnitypes.ErrTryAgainLater), Message: coordinationFailed, Details: reason})
}

// refused is the error of an invalid SpiderCoordinator. The schema refuses those, but one
// that is older than the schema may be stored.
func refused(sc *v2beta1.SpiderCoordinator, err error) error {
	return &cni.Error{
		Code:    uint(cnitypes.ErrInvalidNetworkConfig),
		Message: coordinationFailed,
		Details: fmt.Sprintf("correct SpiderCoordinator %s: %s", sc.Name, err),
	}
}

// specOf translates a spec for the plugin.
func specOf(spec *v2beta1.CoordinatorSpec) (*cni.Coordination, error) {
	c := &cni.Coordination{
		Mode:               cmp.Or(spec.Mode, "auto"),
		PodMACPrefix:       spec.PodMACPrefix,
		TunePodRoutes:      spec.TunePodRoutes,
		PodDefaultRouteNIC: spec.PodDefaultRouteNIC,
		HostRuleTable:      spec.HostRuleTable,
		PodRPFilter:        spec.PodRPFilter,
		TxQueueLen:         spec.TxQueueLen,
		VethMTU:            spec.VethMTU,
	}
	var err error
	if c.HijackCIDR, err = prefixes("spec.hijackCIDR", spec.HijackCIDR); err != nil {
		return nil, err
	}
	if spec.VethLinkAddress != "" {
		if c.VethLinkAddress, err = address("spec.vethLinkAddress", spec.VethLinkAddress); err != nil {
			return nil, err
		}
	}
	for i, r := range spec.PolicyRoutes {
		route, err := policyRoute(fmt.Sprintf("spec.policyRoutes[%d]", i), r)
		if err != nil {
			return nil, err
		}
		c.PolicyRoutes = append(c.PolicyRoutes, route)
	}
	return c, nil
}

func policyRoute(field string, r v2beta1.PolicyRoute) (route cni.PolicyRoute, err error) {
	if route.Destination, err = prefix(field+".dst", r.Dst); err != nil {
		return route, err
	}
	if route.Gateway, err = address(field+".gw", r.Gw); err != nil {
		return route, err
	}
	if route.Gateway.Is4() != route.Destination.Addr().Is4() {
		return route, fmt.Errorf("%s leads to %s through %s: both must be IPv4 or both IPv6", field, r.Dst, r.Gw)
	}
	return route, nil
}

func prefixes(field string, texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for i, text := range texts {
		p, err := prefix(fmt.Sprintf("%s[%d]", field, i), text)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// prefix parses a network. An address stands for the network that contains only it.
func prefix(field, text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" && !addr.Is4In6() {
		return addr.Prefix(addr.BitLen())
	}
	p, err := netip.ParsePrefix(text)
	if err != nil || p.Addr().Is4In6() {
		return p, fmt.Errorf("%s is %q: want an address or a network, like 10.6.0.0/16", field, text)
	}
	return p.Masked(), nil
}

func address(field, text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.Zone() != "" || addr.Is4In6() {
		return addr, fmt.Errorf("%s is %q: want an address, like 10.6.0.2", field, text)
	}
	return addr, nil
}
