package clustercidr

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// unfoundError says why networks of the cluster cannot be determined, and what to do about it. To
// read again at once would not help.
type unfoundError struct{ reason string }

func (e *unfoundError) Error() string { return e.reason }

func unfound(format string, args ...any) error { return &unfoundError{fmt.Sprintf(format, args...)} }

// survey has the networks that were found at one time. Each source is read once, when it is first
// needed.
type survey struct {
	sources sources
	known   map[string]finding
	// failed is set when a source could not be read.
	failed bool
}

// finding is the result of a source: no networks, some, or why they cannot be determined.
type finding struct {
	networks []netip.Prefix
	err      error
}

func newSurvey(s sources) *survey { return &survey{sources: s, known: map[string]finding{}} }

// ask returns the networks of a source. The result is kept, unless the read failed.
func (s *survey) ask(ctx context.Context, name string, source func(context.Context) ([]netip.Prefix, error)) ([]netip.Prefix, error) {
	if f, ok := s.known[name]; ok {
		return f.networks, f.err
	}
	networks, err := source(ctx)
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		err = unfound("the controller may not ask: %s: helm upgrade gives it the permission", err)
	}
	var known *unfoundError
	if err != nil && !errors.As(err, &known) {
		s.failed = true
		return nil, fmt.Errorf("ask %s: %w", name, err)
	}
	s.known[name] = finding{distinct(networks), err}
	return s.known[name].networks, err
}

// first returns the networks of the first source that has any.
func (s *survey) first(ctx context.Context, of ...source) ([]netip.Prefix, error) {
	for _, source := range of {
		networks, err := s.ask(ctx, source.name, source.read)
		if err != nil || len(networks) > 0 {
			return networks, err
		}
	}
	return nil, nil
}

// networks returns the networks of the cluster's pods, by a podCIDRType, and
// those of its services.
func (s *survey) networks(ctx context.Context, podCIDRType string) (pods, services []netip.Prefix, err error) {
	if pods, err = s.pods(ctx, podCIDRType); err != nil {
		return nil, nil, err
	}
	services, err = s.first(ctx, s.sources.serviceCIDRs(), s.sources.kubeadm(ofServices), s.sources.controllerManager(ofServices))
	if err == nil && len(services) == 0 {
		err = unfound("the Service CIDR is unknown: there is no ServiceCIDR, ConfigMap %s has no networking.serviceSubnet, and no pod of kube-controller-manager has --service-cluster-ip-range. Set networking.serviceSubnet in the ConfigMap", kubeadmConfig)
	}
	return pods, services, err
}

func (s *survey) pods(ctx context.Context, podCIDRType string) ([]netip.Prefix, error) {
	switch podCIDRType {
	case "none":
		return nil, nil
	case "auto":
		return s.auto(ctx)
	case "cluster":
		return s.cluster(ctx)
	case "calico":
		networks, err := s.first(ctx, s.sources.calico())
		if err == nil && len(networks) == 0 {
			err = unfound("podCIDRType is calico, and Calico has no IPPool for pods: create one, or set spec.podCIDRType to auto")
		}
		return networks, err
	case "cilium":
		networks, err := s.cilium(ctx)
		if err == nil && len(networks) == 0 {
			err = unfound("podCIDRType is cilium, and there is no ConfigMap %s: set the chart's global.ciliumConfigMap to Cilium's, or spec.podCIDRType to auto", s.sources.ciliumConfig)
		}
		return networks, err
	}
	return nil, unfound("podCIDRType is %q: set spec.podCIDRType to auto, cluster, calico, cilium or none", podCIDRType)
}

// cluster returns the networks of pods by the cluster's own settings.
func (s *survey) cluster(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.first(ctx, s.sources.kubeadm(ofPods), s.sources.controllerManager(ofPods))
	if err == nil && len(networks) == 0 {
		err = unfound("the pod CIDR is unknown: ConfigMap %s has no networking.podSubnet, and no pod of kube-controller-manager has --cluster-cidr. Set spec.podCIDRType to none and name the networks in spec.hijackCIDR", kubeadmConfig)
	}
	return networks, err
}

// cilium returns the networks of Cilium's pods, none if Cilium is not installed.
func (s *survey) cilium(ctx context.Context) ([]netip.Prefix, error) {
	networks, err := s.first(ctx, s.sources.cilium())
	if errors.Is(err, errFromCluster) {
		return s.cluster(ctx)
	}
	return networks, err
}

// auto returns the networks of both Calico and Cilium if they are installed: networks that one of
// them has left behind do no harm. Otherwise it uses the cluster's own settings, and then
// flannel's. If none has networks, and nodes have none either, pods have only the networks of their
// pools.
//
// Which network plugin a node runs is in files of the node. The controller sees only its own
// node's, so it uses the objects of the plugins in the API.
func (s *survey) auto(ctx context.Context) ([]netip.Prefix, error) {
	calico, err := s.first(ctx, s.sources.calico())
	if err != nil {
		return nil, err
	}
	cilium, err := s.cilium(ctx)
	if err != nil {
		return nil, err
	}
	if found := distinct(slices.Concat(calico, cilium)); len(found) > 0 {
		return found, nil
	}
	return s.first(ctx, s.sources.kubeadm(ofPods), s.sources.controllerManager(ofPods), s.sources.flannel(), s.sources.nodes())
}

// distinct returns each network once, in the order of their sources.
func distinct(networks []netip.Prefix) []netip.Prefix {
	var once []netip.Prefix
	for _, n := range networks {
		if !slices.Contains(once, n) {
			once = append(once, n)
		}
	}
	return once
}
