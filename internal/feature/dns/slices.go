package dns

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// managerName is the value of the label endpointslice.kubernetes.io/managed-by on this package's slices, and the end
// of their names. The chart's admission policy recognizes the slices by both.
const managerName = "holdfast.dev"

// publication is a valid request with the two Services that it concerns.
type publication struct {
	request
	service, sourceService *corev1.Service
}

// buildSlices returns the Service's slices by name: one for each slice of the source and each IP version, unless it
// would be empty. It returns an obstacle instead if they are too many.
func (p publication) buildSlices(members []member) (map[string]*discoveryv1.EndpointSlice, []problem) {
	built := map[string]*discoveryv1.EndpointSlice{}
	for _, m := range members {
		for _, addr := range p.selectAddresses(m.addresses) {
			if !p.hasFamilyOf(addr) {
				continue
			}
			name := sliceName(p.service.Name, m.slice.Name, familyOf(addr))
			if built[name] == nil {
				if len(built) == bounded.ServiceSlices {
					return nil, exceededLimit("its EndpointSlices", bounded.ServiceSlices, "let Service "+p.source+" select fewer pods")
				}
				built[name] = p.newSlice(name, m.slice, familyOf(addr))
			}
			built[name].Endpoints = append(built[name].Endpoints, p.newEndpoint(m, addr))
		}
	}
	return built, nil
}

func familyOf(addr netip.Addr) corev1.IPFamily {
	if addr.Is4() {
		return corev1.IPv4Protocol
	}
	return corev1.IPv6Protocol
}

// hasFamilyOf reports whether the Service has the address's IP version. A headless Service without a selector has
// both versions by default, also in a cluster with only one.
func (p publication) hasFamilyOf(addr netip.Addr) bool {
	return slices.Contains(p.service.Spec.IPFamilies, familyOf(addr))
}

// sliceName returns a name such as db-lan.ipv4-1a2b3c4d5e.holdfast.dev. The name is not generated, so that a stale
// cache or a second controller causes a conflict and no duplicate.
func sliceName(service, sourceSlice string, family corev1.IPFamily) string {
	hash := sha256.Sum256([]byte(sourceSlice))
	return fmt.Sprintf("%s.%s-%x.%s", service, strings.ToLower(string(family)), hash[:5], managerName)
}

// serviceKeyOfSlice returns namespace/name of the Service that a slice was written for. It reads the slice's name,
// because anyone may have edited the labels.
func serviceKeyOfSlice(slice *writtenSlice) string {
	service, _, _ := strings.Cut(slice.Name, ".")
	return slice.Namespace + "/" + service
}

// newSlice returns a slice without endpoints. Like Kubernetes' own slices, it has the labels of the Service, by
// which proxies select the slices that they serve.
func (p publication) newSlice(name string, original *discoveryv1.EndpointSlice, family corev1.IPFamily) *discoveryv1.EndpointSlice {
	labels := map[string]string{}
	maps.Copy(labels, p.service.Labels)
	labels[discoveryv1.LabelServiceName], labels[discoveryv1.LabelManagedBy] = p.service.Name, managerName
	delete(labels, corev1.IsHeadlessService)
	if p.service.Spec.ClusterIP == corev1.ClusterIPNone {
		labels[corev1.IsHeadlessService] = ""
	}
	owner := metav1.OwnerReference{APIVersion: "v1", Kind: "Service", Name: p.service.Name, UID: p.service.UID, Controller: new(true)}
	return &discoveryv1.EndpointSlice{
		Namespace: p.service.Namespace, Name: name, Labels: labels, OwnerReferences: []metav1.OwnerReference{owner},
		AddressType: discoveryv1.AddressType(family),
		Ports:       translatePorts(p.service, p.sourceService, original.Ports),
	}
}

// newEndpoint returns the element of a slice for one address of a pod.
func (p publication) newEndpoint(m member, addr netip.Addr) discoveryv1.Endpoint {
	serving, terminating := m.isServing(), m.isTerminating()
	takesTraffic := serving && !terminating
	e := discoveryv1.Endpoint{
		Addresses: []string{addr.String()},
		Conditions: discoveryv1.EndpointConditions{
			Ready: new(takesTraffic || p.service.Spec.PublishNotReadyAddresses), Serving: &serving, Terminating: &terminating,
		},
		Hostname: m.endpoint.Hostname, NodeName: m.endpoint.NodeName, Zone: m.endpoint.Zone,
		Hints: buildHints(p.service.Spec.TrafficDistribution, m.endpoint),
		// external-dns skips a reference that has an apiVersion.
		TargetRef: &corev1.ObjectReference{Kind: "Pod", Namespace: p.service.Namespace, Name: m.podName(), UID: m.podUID()},
	}
	// Kubernetes sets a hostname only if the pod's subdomain is the source's name.
	if e.Hostname == nil && len(validation.IsDNS1123Label(m.record.Name)) == 0 {
		e.Hostname = new(m.record.Name)
	}
	return e
}

// buildHints returns the hints by which kube-proxy follows a Service's spec.trafficDistribution, or nil.
func buildHints(distribution *string, e *discoveryv1.Endpoint) *discoveryv1.EndpointHints {
	if distribution == nil {
		return nil
	}
	var hints discoveryv1.EndpointHints
	if e.Zone != nil && *e.Zone != "" {
		hints.ForZones = []discoveryv1.ForZone{{Name: *e.Zone}}
	}
	if e.NodeName != nil && *distribution == corev1.ServiceTrafficDistributionPreferSameNode {
		hints.ForNodes = []discoveryv1.ForNode{{Name: *e.NodeName}}
	}
	if hints.ForZones == nil && hints.ForNodes == nil {
		return nil
	}
	return &hints
}

// translatePorts returns the ports for the copy of a source's slice. kube-proxy matches them with the Service's
// ports by name. A Service without ports gets the source's, which gives it SRV records.
func translatePorts(service, source *corev1.Service, sourcePorts []discoveryv1.EndpointPort) (ports []discoveryv1.EndpointPort) {
	if len(service.Spec.Ports) == 0 {
		return sourcePorts
	}
	for _, p := range service.Spec.Ports {
		if number := resolveTargetPort(p, source, sourcePorts); number != nil {
			ports = append(ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, AppProtocol: p.AppProtocol, Port: number})
		}
	}
	return ports
}

// resolveTargetPort returns the number at which the pods of one slice serve a port, or nil if they lack the port.
func resolveTargetPort(p corev1.ServicePort, source *corev1.Service, sourcePorts []discoveryv1.EndpointPort) *int32 {
	if counterpart, found := findSourcePort(p, source); found {
		for _, resolved := range sourcePorts {
			if resolved.Name != nil && *resolved.Name == counterpart.Name {
				return resolved.Port
			}
		}
		return nil
	}
	if p.TargetPort.Type == intstr.String {
		return nil
	}
	return &p.TargetPort.IntVal
}

// findSourcePort returns the source's port whose target p shares. For a named targetPort, that is the port with the
// same targetPort. For a port without a targetPort, it is the port with the same number, or else the same name.
func findSourcePort(p corev1.ServicePort, source *corev1.Service) (corev1.ServicePort, bool) {
	find := func(matches func(corev1.ServicePort) bool) int {
		return slices.IndexFunc(source.Spec.Ports, func(s corev1.ServicePort) bool { return s.Protocol == p.Protocol && matches(s) })
	}
	i := -1
	switch {
	case p.TargetPort.Type == intstr.String:
		i = find(func(s corev1.ServicePort) bool { return s.TargetPort == p.TargetPort })
	case p.TargetPort.IntVal == p.Port: // The API server stores this value for an omitted targetPort.
		if i = find(func(s corev1.ServicePort) bool { return s.Port == p.Port }); i < 0 && p.Name != "" {
			i = find(func(s corev1.ServicePort) bool { return s.Name == p.Name })
		}
	}
	if i < 0 {
		return corev1.ServicePort{}, false
	}
	return source.Spec.Ports[i], true
}

// checkPorts returns a problem for the first named targetPort whose number the source's slices do not give.
func checkPorts(service, source *corev1.Service) []problem {
	for _, p := range service.Spec.Ports {
		if _, found := findSourcePort(p, source); !found && p.TargetPort.Type == intstr.String {
			return []problem{invalidRequest("port %d has the targetPort %s, which Service %s lacks for %s: give a number, or add that targetPort to Service %s",
				p.Port, p.TargetPort.StrVal, source.Name, p.Protocol, source.Name)}
		}
	}
	return nil
}
