package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

// effectiveCoordinator returns the SpiderCoordinator that applies: the one named "default", or else the first
// by name. It ignores objects that are being deleted, and returns nil if none is left.
func (a *Agent) effectiveCoordinator() *v2beta1.SpiderCoordinator {
	var first *v2beta1.SpiderCoordinator
	for _, sc := range a.coordinators.All() {
		switch {
		case sc.DeletionTimestamp != nil:
		case sc.Name == "default":
			return sc
		case first == nil || sc.Name < first.Name:
			first = sc
		}
	}
	return first
}

// podCIDRs returns the networks of the cluster's own pods, as far as they are known.
func (a *Agent) podCIDRs() []string {
	if sc := a.effectiveCoordinator(); sc != nil {
		return sc.Status.OverlayPodCIDR
	}
	return nil
}

// handleCoordinatorSettingsRequest returns the coordinator plugin's settings for a pod, and notes that the plugin takes
// care of the interface's default route. A pod that is in the cache does not wait for the API server.
func (a *Agent) handleCoordinatorSettingsRequest(ctx context.Context, q *cni.CoordinationRequest) (*cni.Coordination, error) {
	if !a.coordinators.HasSynced() || !a.pods.Informer.HasSynced() {
		return nil, retrySoonError("the agent has just started and has not read the cluster's SpiderCoordinator yet")
	}
	result, err := coordinatorSettings(a.effectiveCoordinator(), q.Mode)
	if err != nil {
		return nil, err
	}
	cached, err := a.findPodToCoordinate(ctx, q.Pod)
	if err != nil {
		return nil, err
	}
	pod := a.decodePod(cached)
	if err := a.checkPodMayUseNetwork(pod, q.Interface); err != nil {
		return nil, err
	}
	// An invalid annotation is ignored here: Multus reports it, and without Multus it has no effect.
	if interfaces, err := pod.Interfaces(); err == nil {
		result.Interfaces = interfaces
	}
	result.DefaultRouteInterface = strings.TrimSpace(cached.Annotations[forecast.DefaultRouteAnnotation])
	if cmp.Or(q.Mode, result.Mode) != cni.ModeDisabled {
		result.WithheldGateways = a.routeNotes.markCoordinated(podInterfaceOf(q.Attachment))
	}
	return result, nil
}

// uncachedPodTimeout bounds the read that tells a pod which the watch does not show yet from one that was deleted.
const uncachedPodTimeout = time.Second

// findPodToCoordinate returns the pod of a request. The plugin repeats its request unless the pod is known to be gone.
func (a *Agent) findPodToCoordinate(ctx context.Context, want cni.Pod) (*corev1.Pod, error) {
	if pod, ok := a.pods.WaitFor(ctx, want); ok {
		return pod, nil
	}
	ctx, cancel := context.WithTimeout(ctx, uncachedPodTimeout)
	defer cancel()
	pod, err := a.pods.Fetch(ctx, want)
	if _, isGone := errors.AsType[*cni.Error](err); err != nil && !isGone {
		return nil, retrySoonError(fmt.Sprintf("the agent's watch does not show pod %s/%s with UID %q yet", want.Namespace, want.Name, want.UID))
	}
	return pod, err
}

// coordinatorSettings converts a SpiderCoordinator, which may be nil, to the plugin's settings. mode is the
// mode that the CNI configuration sets, if any.
func coordinatorSettings(sc *v2beta1.SpiderCoordinator, mode string) (*cni.Coordination, error) {
	if sc == nil {
		return &cni.Coordination{Mode: "auto"}, nil
	}
	result, err := convertCoordinatorSpec(&sc.Spec)
	if err != nil {
		return nil, invalidCoordinatorError(sc, err)
	}
	// A pod that started without the cluster's pod and service CIDRs would lack routes for its whole life.
	switch phase := sc.Status.Phase; {
	case phase == v2beta1.CoordinatorSynced:
	case cmp.Or(mode, result.Mode) == cni.ModeDisabled:
		return result, nil // A disabled plugin does not need them.
	case phase == "":
		return nil, retrySoonError(fmt.Sprintf("the cluster's networks are not in the status of SpiderCoordinator %s yet: the controller writes them", sc.Name))
	default:
		reason := cmp.Or(sc.Status.Reason, "its status does not say why")
		return nil, coordinatorError(cnitypes.ErrTryAgainLater, fmt.Sprintf("SpiderCoordinator %s is %s: %s", sc.Name, phase, reason))
	}
	if result.PodCIDR, err = parsePrefixes("status.overlayPodCIDR", sc.Status.OverlayPodCIDR); err != nil {
		return nil, invalidCoordinatorError(sc, err)
	}
	if result.ServiceCIDR, err = parsePrefixes("status.serviceCIDR", sc.Status.ServiceCIDR); err != nil {
		return nil, invalidCoordinatorError(sc, err)
	}
	return result, nil
}

func coordinatorError(code uint, details string) error {
	return &cni.Error{Code: code, Message: "cannot determine the coordinator settings", Details: details}
}

// retrySoonError returns an error for a condition that clears within seconds, so the plugin retries the request.
func retrySoonError(reason string) error {
	return fmt.Errorf("%w: %w", agentapi.ErrRetrySoon, coordinatorError(cnitypes.ErrTryAgainLater, reason))
}

// invalidCoordinatorError returns the error for an invalid SpiderCoordinator. The CRD's schema rejects such
// objects, but an object may have been stored before the schema was installed.
func invalidCoordinatorError(sc *v2beta1.SpiderCoordinator, err error) error {
	return coordinatorError(cnitypes.ErrInvalidNetworkConfig, fmt.Sprintf("correct SpiderCoordinator %s: %s", sc.Name, err))
}

func convertCoordinatorSpec(spec *v2beta1.CoordinatorSpec) (*cni.Coordination, error) {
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
	if c.HijackCIDR, err = parsePrefixes("spec.hijackCIDR", spec.HijackCIDR); err != nil {
		return nil, err
	}
	if spec.VethLinkAddress != "" {
		if c.VethLinkAddress, err = parseAddress("spec.vethLinkAddress", spec.VethLinkAddress); err != nil {
			return nil, err
		}
	}
	for i, r := range spec.PolicyRoutes {
		route, err := parsePolicyRoute(fmt.Sprintf("spec.policyRoutes[%d]", i), r)
		if err != nil {
			return nil, err
		}
		c.PolicyRoutes = append(c.PolicyRoutes, route)
	}
	return c, nil
}

func parsePolicyRoute(field string, r v2beta1.PolicyRoute) (route cni.PolicyRoute, err error) {
	if route.Destination, err = parsePrefix(field+".dst", r.Dst); err != nil {
		return route, err
	}
	if route.Gateway, err = parseAddress(field+".gw", r.Gw); err != nil {
		return route, err
	}
	if route.Gateway.Is4() != route.Destination.Addr().Is4() {
		return route, fmt.Errorf("%s leads to %s through %s: both must be IPv4 or both IPv6", field, r.Dst, r.Gw)
	}
	return route, nil
}

func parsePrefixes(field string, texts []string) ([]netip.Prefix, error) {
	var all []netip.Prefix
	for i, text := range texts {
		p, err := parsePrefix(fmt.Sprintf("%s[%d]", field, i), text)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// parsePrefix parses a CIDR. A plain address is read as a /32 or /128.
func parsePrefix(field, text string) (netip.Prefix, error) {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" && !addr.Is4In6() {
		return addr.Prefix(addr.BitLen())
	}
	p, err := netip.ParsePrefix(text)
	if err != nil || p.Addr().Is4In6() {
		return p, fmt.Errorf("%s is %q: want an address or a network, like 10.6.0.0/16", field, text)
	}
	return p.Masked(), nil
}

func parseAddress(field, text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.Zone() != "" || addr.Is4In6() {
		return addr, fmt.Errorf("%s is %q: want an address, like 10.6.0.2", field, text)
	}
	return addr, nil
}
