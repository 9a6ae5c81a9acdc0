package dns

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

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
