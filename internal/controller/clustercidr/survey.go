package clustercidr

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// undeterminedCIDRError explains why the cluster's networks cannot be determined, and what to do about it. An
// immediate retry would not help.
type undeterminedCIDRError struct{ reason string }

func (e *undeterminedCIDRError) Error() string { return e.reason }

func undeterminedCIDRErrorf(format string, args ...any) error {
	return &undeterminedCIDRError{fmt.Sprintf(format, args...)}
}

// cachingCIDRFinder finds the cluster's pod and service CIDRs in objects such as kubeadm's ConfigMap. It
// reads each object when it is first needed, and caches the result.
type cachingCIDRFinder struct {
	sources cidrSources
	results map[string]cidrReadResult
	// readFailed is set when a read has failed with an error that is worth a retry.
	readFailed bool
}

// cidrReadResult has the CIDRs of a source, if any, or the reason why they cannot be determined.
type cidrReadResult struct {
	networks []netip.Prefix
	err      error
}

func newCachingCIDRFinder(s cidrSources) *cachingCIDRFinder {
	return &cachingCIDRFinder{sources: s, results: map[string]cidrReadResult{}}
}

// readFirst reads the sources in order, and returns the CIDRs of the first that records any. It caches each
// result, and each error unless a retry might succeed.
func (s *cachingCIDRFinder) readFirst(ctx context.Context, sources ...cidrSource) ([]netip.Prefix, error) {
	for _, source := range sources {
		result, isCached := s.results[source.name]
		if !isCached {
			networks, err := source.read(ctx)
			if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
				err = undeterminedCIDRErrorf("the controller may not ask: %s: helm upgrade gives it the permission", err)
			}
			if _, isFinal := errors.AsType[*undeterminedCIDRError](err); err != nil && !isFinal {
				s.readFailed = true
				return nil, fmt.Errorf("ask %s: %w", source.name, err)
			}
			result = cidrReadResult{uniqueNetworks(networks), err}
			s.results[source.name] = result
		}
		if result.err != nil || len(result.networks) > 0 {
			return result.networks, result.err
		}
	}
	return nil, nil
}

// findPodAndServiceCIDRs returns the cluster's pod CIDRs and service CIDRs. podCIDRType, from a
// SpiderCoordinator's spec, selects where the pod CIDRs are looked up.
func (s *cachingCIDRFinder) findPodAndServiceCIDRs(ctx context.Context, podCIDRType string) (pods, services []netip.Prefix, err error) {
	if pods, err = s.findPodCIDRs(ctx, podCIDRType); err != nil {
		return nil, nil, err
	}
	services, err = s.readFirst(ctx, s.sources.serviceCIDRsSource(),
		s.sources.kubeadmSource(selectServiceCIDRs), s.sources.controllerManagerSource(selectServiceCIDRs), s.sources.refusedServiceSource())
	if err == nil && len(services) == 0 {
		err = undeterminedCIDRErrorf("the Service CIDR is unknown: there is no ServiceCIDR, ConfigMap %s has no networking.serviceSubnet, and no pod of kube-controller-manager has --service-cluster-ip-range. Set networking.serviceSubnet in the ConfigMap", kubeadmConfigMapName)
	}
	return pods, services, err
}

func (s *cachingCIDRFinder) findPodCIDRs(ctx context.Context, podCIDRType string) ([]netip.Prefix, error) {
	switch podCIDRType {
	case "none":
		return nil, nil
	case "auto":
		return s.detectPodCIDRs(ctx)
	case "cluster":
		return s.kubernetesPodCIDRs(ctx)
	case "calico":
		networks, err := s.readFirst(ctx, s.sources.calicoSource())
		if err == nil && len(networks) == 0 {
			err = undeterminedCIDRErrorf("podCIDRType is calico, and Calico has no IPPool for pods: create one, or set spec.podCIDRType to auto")
		}
		return networks, err
	case "cilium":
		networks, err := s.ciliumPodCIDRs(ctx)
		if err == nil && len(networks) == 0 {
			err = undeterminedCIDRErrorf("podCIDRType is cilium, and there is no ConfigMap %s: set the chart's global.ciliumConfigMap to Cilium's, or spec.podCIDRType to auto", s.sources.ciliumConfig)
		}
		return networks, err
	}
	return nil, undeterminedCIDRErrorf("podCIDRType is %q: set spec.podCIDRType to auto, cluster, calico, cilium or none", podCIDRType)
}

// kubernetesPodCIDRs returns the pod networks from the settings of kubeadm or kube-controller-manager.
func (s *cachingCIDRFinder) kubernetesPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.readFirst(ctx, s.sources.kubeadmSource(selectPodCIDRs), s.sources.controllerManagerSource(selectPodCIDRs))
	if err == nil && len(networks) == 0 {
		err = undeterminedCIDRErrorf("the pod CIDR is unknown: ConfigMap %s has no networking.podSubnet, and no pod of kube-controller-manager has --cluster-cidr. Set spec.podCIDRType to none and name the networks in spec.hijackCIDR", kubeadmConfigMapName)
	}
	return networks, err
}

// ciliumPodCIDRs returns Cilium's pod networks, or nothing if Cilium is not installed.
func (s *cachingCIDRFinder) ciliumPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.readFirst(ctx, s.sources.ciliumSource())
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
func (s *cachingCIDRFinder) detectPodCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	calico, err := s.readFirst(ctx, s.sources.calicoSource())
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
	return s.readFirst(ctx, s.sources.kubeadmSource(selectPodCIDRs), s.sources.controllerManagerSource(selectPodCIDRs),
		s.sources.flannelSource(), s.sources.sourceFailingIfNodesHaveCIDRs())
}

func uniqueNetworks(networks []netip.Prefix) []netip.Prefix {
	var once []netip.Prefix
	for _, n := range networks {
		if !slices.Contains(once, n) {
			once = append(once, n)
		}
	}
	return once
}
