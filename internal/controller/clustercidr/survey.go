package clustercidr

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// undeterminedError explains why the cluster's networks cannot be determined, and what to do about it. An
// immediate retry would not help.
type undeterminedError struct{ reason string }

func (e *undeterminedError) Error() string { return e.reason }

func undeterminedErrorf(format string, args ...any) error {
	return &undeterminedError{fmt.Sprintf(format, args...)}
}

// lookup finds the cluster's pod and service CIDRs in objects such as kubeadm's ConfigMap. It reads each
// object when it is first needed, and caches the result.
type lookup struct {
	sources sources
	results map[string]sourceResult
	// readFailed is set when reading an object that may record CIDRs failed with an error that is worth a
	// retry.
	readFailed bool
}

// sourceResult is the outcome of reading one place that may record CIDRs. It holds the CIDRs, if any, or the
// reason why they cannot be determined.
type sourceResult struct {
	networks []netip.Prefix
	err      error
}

func newLookup(s sources) *lookup { return &lookup{sources: s, results: map[string]sourceResult{}} }

// readCached returns the CIDRs that the given function reads, and caches them under name. An error is cached
// too, unless a retry might succeed.
func (s *lookup) readCached(ctx context.Context, name string, source func(context.Context) ([]netip.Prefix, error)) ([]netip.Prefix, error) {
	if f, ok := s.results[name]; ok {
		return f.networks, f.err
	}
	networks, err := source(ctx)
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		err = undeterminedErrorf("the controller may not ask: %s: helm upgrade gives it the permission", err)
	}
	var known *undeterminedError
	if err != nil && !errors.As(err, &known) {
		s.readFailed = true
		return nil, fmt.Errorf("ask %s: %w", name, err)
	}
	s.results[name] = sourceResult{uniqueNetworks(networks), err}
	return s.results[name].networks, err
}

// firstNetworks reads the candidates in order, and returns the CIDRs of the first that records any.
func (s *lookup) firstNetworks(ctx context.Context, candidates ...source) ([]netip.Prefix, error) {
	for _, source := range candidates {
		networks, err := s.readCached(ctx, source.name, source.read)
		if err != nil || len(networks) > 0 {
			return networks, err
		}
	}
	return nil, nil
}

// findNetworks returns the cluster's pod CIDRs and service CIDRs. podCIDRType, from a SpiderCoordinator's
// spec, selects where the pod CIDRs are looked up.
func (s *lookup) findNetworks(ctx context.Context, podCIDRType string) (pods, services []netip.Prefix, err error) {
	if pods, err = s.findPodCIDRs(ctx, podCIDRType); err != nil {
		return nil, nil, err
	}
	services, err = s.firstNetworks(ctx, s.sources.serviceCIDRsSource(),
		s.sources.kubeadmSource(serviceNetworks), s.sources.controllerManagerSource(serviceNetworks))
	if err == nil && len(services) == 0 {
		err = undeterminedErrorf("the Service CIDR is unknown: there is no ServiceCIDR, ConfigMap %s has no networking.serviceSubnet, and no pod of kube-controller-manager has --service-cluster-ip-range. Set networking.serviceSubnet in the ConfigMap", kubeadmConfig)
	}
	return pods, services, err
}

func (s *lookup) findPodCIDRs(ctx context.Context, podCIDRType string) ([]netip.Prefix, error) {
	switch podCIDRType {
	case "none":
		return nil, nil
	case "auto":
		return s.detectPodCIDRs(ctx)
	case "cluster":
		return s.kubernetesPodCIDRs(ctx)
	case "calico":
		networks, err := s.firstNetworks(ctx, s.sources.calicoSource())
		if err == nil && len(networks) == 0 {
			err = undeterminedErrorf("podCIDRType is calico, and Calico has no IPPool for pods: create one, or set spec.podCIDRType to auto")
		}
		return networks, err
	case "cilium":
		networks, err := s.ciliumPodCIDRs(ctx)
		if err == nil && len(networks) == 0 {
			err = undeterminedErrorf("podCIDRType is cilium, and there is no ConfigMap %s: set the chart's global.ciliumConfigMap to Cilium's, or spec.podCIDRType to auto", s.sources.ciliumConfig)
		}
		return networks, err
	}
	return nil, undeterminedErrorf("podCIDRType is %q: set spec.podCIDRType to auto, cluster, calico, cilium or none", podCIDRType)
}

// kubernetesPodCIDRs returns the pod networks from the settings of kubeadm or kube-controller-manager.
func (s *lookup) kubernetesPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.firstNetworks(ctx, s.sources.kubeadmSource(podNetworks), s.sources.controllerManagerSource(podNetworks))
	if err == nil && len(networks) == 0 {
		err = undeterminedErrorf("the pod CIDR is unknown: ConfigMap %s has no networking.podSubnet, and no pod of kube-controller-manager has --cluster-cidr. Set spec.podCIDRType to none and name the networks in spec.hijackCIDR", kubeadmConfig)
	}
	return networks, err
}

// ciliumPodCIDRs returns Cilium's pod networks, or nothing if Cilium is not installed.
func (s *lookup) ciliumPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.firstNetworks(ctx, s.sources.ciliumSource())
	if errors.Is(err, errCiliumUsesClusterCIDR) {
		return s.kubernetesPodCIDRs(ctx)
	}
	return networks, err
}

// detectPodCIDRs finds the pod CIDRs for the podCIDRType "auto". If Calico or Cilium records any, it returns
// the CIDRs of both plugins together, because leftovers of an uninstalled plugin do no harm. Otherwise it
// tries the settings of Kubernetes, and then flannel. The result is empty if nothing records a CIDR and nodes
// have no podCIDR: pods then use only the subnets of their pools.
//
// Only files on a node show which network plugin that node runs. The controller cannot see the files of other
// nodes, so it relies on the plugins' API objects.
func (s *lookup) detectPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	calico, err := s.firstNetworks(ctx, s.sources.calicoSource())
	if err != nil {
		return nil, err
	}
	cilium, err := s.ciliumPodCIDRs(ctx)
	if err != nil {
		return nil, err
	}
	if found := uniqueNetworks(slices.Concat(calico, cilium)); len(found) > 0 {
		return found, nil
	}
	return s.firstNetworks(ctx, s.sources.kubeadmSource(podNetworks), s.sources.controllerManagerSource(podNetworks),
		s.sources.flannelSource(), s.sources.nodesSource())
}

// uniqueNetworks removes duplicates from networks and preserves the order.
func uniqueNetworks(networks []netip.Prefix) []netip.Prefix {
	var once []netip.Prefix
	for _, n := range networks {
		if !slices.Contains(once, n) {
			once = append(once, n)
		}
	}
	return once
}
