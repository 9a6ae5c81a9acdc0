package trial

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
)

// A Service sends to its pod's first address. If that is on the LAN, the client's node has to reach the LAN by its own
// routes. To try that for each node, one Service has a port for each pod of a group, and only that pod names the port.

// firstWayIn is the port of a group's first pod.
const firstWayIn = 10000

func nameOfWayIn(place int) string { return fmt.Sprint("pod-", place) }

// waysIn returns the Service's ports for groups of up to some pods.
func waysIn(pods int) (ports []corev1.ServicePort) {
	for place := range pods {
		ports = append(ports, corev1.ServicePort{Name: nameOfWayIn(place), Port: int32(firstWayIn + place), TargetPort: intstr.FromString(nameOfWayIn(place))})
	}
	return ports
}

// offerWayIn makes a pod the one behind a port of the Service, and returns that port at each address of the Service.
func offerWayIn(pod *corev1.Pod, place int, service []netip.Addr) (ways []netip.AddrPort) {
	pod.Spec.Containers[0].Ports = []corev1.ContainerPort{{Name: nameOfWayIn(place), ContainerPort: probe.Port}}
	for _, addr := range service {
		ways = append(ways, netip.AddrPortFrom(addr, uint16(firstWayIn+place)))
	}
	return ways
}

// wayTo returns the Service's port that leads to an address of the pod. A cluster may have no Services of its IP version.
func (o *observation) wayTo(addr netip.Addr) (netip.AddrPort, bool) {
	i := slices.IndexFunc(o.waysIn, func(way netip.AddrPort) bool { return way.Addr().Is4() == addr.Is4() })
	if i < 0 {
		return netip.AddrPort{}, false
	}
	return o.waysIn[i], true
}

// waysToPeers returns the Service's ports that lead to the pod's peers.
func (o *observation) waysToPeers() (ways []netip.AddrPort) {
	for _, peer := range o.peers {
		for _, a := range peer.addresses {
			if way, ok := peer.wayTo(a.prefix.Addr()); ok {
				ways = append(ways, way)
			}
		}
	}
	return ways
}

// judgeWayIn judges whether a node's pod reaches those of other nodes through a Service. A way counts only if both pods
// reach each other and the ordinary Service, because any of these failures has its own cause.
func (v *verdicts) judgeWayIn(o *observation, a address, gateway Outcome) Outcome {
	outcome := NotTried
	for _, p := range o.peerPaths(a) {
		way, _ := p.peer.wayTo(p.To)
		answers, isTried := o.result.WaysIn[way]
		if isTried && p.Answers && o.result.ServiceAnswers && p.peer.result.ServiceAnswers && outcome != Fails {
			outcome = outcomeOf(answers)
		}
	}
	if _, hasService := o.wayTo(a.prefix.Addr()); !hasService && len(o.waysIn) > 0 {
		v.note("the way in is not tried for pool %s, because the cluster has no Services of its IP version", a.pool)
	}
	if subnet := a.prefix.Masked(); outcome == Fails && gateway != Fails {
		v.fail(o.node.Name, diagnosis{
			Problem: "a Service does not answer if its pod is in this network on another node",
			Cause:   fmt.Sprintf("the nodes have no route to %s, or a firewall keeps them out. The pods reach each other directly", subnet),
			Ask: fmt.Sprintf("route between the nodes and %s, and let the nodes' addresses reach the ports of your Services in pool %s. The trial uses TCP port %d",
				subnet, a.pool, probe.Port),
			Do: fmt.Sprintf("if they cannot, give each node an address in %s, or use the network as %s, so that Services stay in the cluster's network", subnet, SecondInterface),
		})
	}
	return outcome
}

// judgeSource judges the source that other hosts see. A second interface is the way only to those of its own subnet.
func (v *verdicts) judgeSource(o *observation, a address) Outcome {
	outcome := NotTried
	for _, p := range o.peerPaths(a) {
		isNeighbour := a.prefix.Contains(p.To)
		switch {
		case !p.SeenAs.IsValid() || !isNeighbour && v.plan.Interface != FirstInterface:
		case p.SeenAs == a.prefix.Addr():
			outcome = Works
		default:
			d := diagnosis{Problem: fmt.Sprintf("a host on the LAN sees the pod as %s, and not as %s", p.SeenAs, a.prefix.Addr())}
			if slices.ContainsFunc(o.link.Addresses, func(own netip.Prefix) bool { return own.Addr() == p.SeenAs }) {
				d.Cause = "the interface has that address too, from a router's advertisement or from another plugin, and the kernel prefers it"
				d.Do = "let the network form no addresses besides those of its pools"
			} else if isNeighbour {
				d.Cause = "the pod has a route to that host through another interface, or through its node"
				d.Do = "look for that host's subnet in hijackCIDR, in the pod and Service CIDRs, and in the pod's other networks"
			} else {
				d.Cause = "a router translates the addresses between the subnets"
				d.Ask = fmt.Sprintf("route the addresses of pool %s without NAT", a.pool)
			}
			v.fail(o.node.Name, d)
			return Fails
		}
	}
	return outcome
}
