package forecast

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// DefaultRouteAnnotation is the pod annotation that names the interface with the default route. Only the coordinator
// carries it out.
const DefaultRouteAnnotation = "ipam.spidernet.io/default-route-nic"

// Link is what is known about the routes of one interface of a pod.
type Link struct {
	Name string
	// IsKnown is set if HasCoordinator is known, and IsOwn if Holdfast gives the addresses too.
	IsKnown, IsOwn, HasCoordinator bool
	// KeepsRoutesApart is set if the routes do not compete with those of the first interface.
	KeepsRoutesApart bool
	Routes           []Route
}

// Route is the destination of a route. Pool is empty for one that the network's configuration lists.
type Route struct {
	To   netip.Prefix
	Pool string
}

// DefaultRoute returns the destination of the default route for the IP version of an address.
func DefaultRoute(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, 0).Masked() }

// KeepsRoutesApart reports whether a plugin moves the interface's routes into another table, or gives them a higher metric.
func (n *Network) KeepsRoutesApart() bool { return n.HasPlugin("sbr", "vrf", QuietPlugin) }

// QuietPlugin configures interfaces on bridges, and gives the routes of a secondary one a higher metric.
const QuietPlugin = "holdfast-quiet"

func linksOf(all []*Interface) (links []Link) {
	for n, i := range all {
		network, pod := &i.Network, i.Input.Decoded
		l := Link{
			Name: i.Input.Interface, IsKnown: network.IPAM != "", IsOwn: network.IPAM == OwnIPAM,
			HasCoordinator: network.HasCoordinator(), KeepsRoutesApart: network.KeepsRoutesApart() || pod.Machine != "",
		}
		if l.IsOwn {
			l.Routes = i.routes(n == 0)
		}
		hasKnownGateways := l.IsOwn && len(i.pools()) > 0 && i.pools()[0].Spec.PerNode == nil
		if n == 0 && !hasKnownGateways { // The first interface is assumed to have a default route.
			l.Routes = append(l.Routes, Route{To: DefaultRoute(netip.IPv4Unspecified())})
		}
		links = append(links, l)
	}
	return links
}

// routes returns the routes of the network, and of the first pool of each IP version.
func (i *Interface) routes(isFirst bool) (routes []Route) {
	for _, to := range i.Network.Routes {
		if !i.Selected.AsksOnlyForOtherVersion(to.Addr()) {
			routes = append(routes, Route{To: to})
		}
	}
	isClean := i.Network.CleanGateway || i.Network.HasFormerKeys && !isFirst
	for _, pools := range [][]*v2beta1.SpiderIPPool{i.Selected.IPv4, i.Selected.IPv6} {
		for _, pool := range pools[:min(len(pools), 1)] {
			if gateway, err := netip.ParseAddr(pool.Spec.Gateway); err == nil && !isClean {
				routes = append(routes, Route{DefaultRoute(gateway), pool.Name})
			}
			for _, r := range pool.Spec.Routes {
				if to, err := netip.ParsePrefix(r.Dst); err == nil {
					routes = append(routes, Route{to.Masked(), pool.Name})
				}
			}
		}
	}
	if i.Input.Decoded.DeclinesDefaultRoute(i.Input.Interface) {
		routes = slices.DeleteFunc(routes, func(r Route) bool { return r.To.Bits() == 0 })
	}
	return routes
}

// JudgeLinks finds the routes that cut a pod off from Services, and the requests for a default route that nothing carries
// out. links begins with the first interface. serviceCIDRs may be nil, and is called only if a route needs it.
func JudgeLinks(pod *selection.Pod, links []Link, serviceCIDRs func() []netip.Prefix) (found []Finding) {
	wanted := strings.TrimSpace(pod.Object.Annotations[DefaultRouteAnnotation])
	isLeftToMultus := slices.ContainsFunc(links, func(l Link) bool { return pod.HasMultusDefaultRoute(l.Name) })
	for n, l := range links {
		mayMoveIt := func(later Link) bool { return later.HasCoordinator || !later.IsKnown }
		switch {
		case n == 0:
		case l.Name == wanted && !slices.ContainsFunc(links[n:], mayMoveIt):
			found = append(found, Finding{
				Reason: NoEffect, Interface: l.Name,
				Cause: fmt.Sprintf("annotation %s has no effect, because the network of %s has no coordinator", DefaultRouteAnnotation, l.Name),
				Cure:  `Write the network as a SpiderMultusConfig, or add {"type": "coordinator"} to its plugins`,
			})
		case l.Name != wanted && l.IsOwn && pod.HasMultusDefaultRoute(l.Name):
			found = append(found, Finding{
				Reason: NoEffect, Interface: l.Name, Cause: "Multus' key default-route may leave the default route on " + links[0].Name,
				Cure: fmt.Sprintf("Use the annotation %s: %s instead, and a network with the coordinator", DefaultRouteAnnotation, l.Name),
			})
		}
		if n > 0 && !l.HasCoordinator && !l.KeepsRoutesApart && !isLeftToMultus {
			found = append(found, l.judgeRoutes(&links[0], serviceCIDRs)...)
		}
	}
	isAbsent := wanted != "" && !slices.ContainsFunc(links, func(l Link) bool { return l.Name == wanted })
	if isAbsent && len(pod.Object.Spec.ResourceClaims) == 0 {
		found = append(found, Finding{
			Reason: NoEffect, Cause: fmt.Sprintf("the pod's annotation %s is %.40q, and the pod gets no such interface", DefaultRouteAnnotation, wanted),
			Cure: "name one of its interfaces, such as " + links[len(links)-1].Name,
		})
	}
	return found
}

// judgeRoutes returns a finding for the first route that takes the traffic for Services from the first interface.
func (l *Link) judgeRoutes(first *Link, serviceCIDRs func() []netip.Prefix) []Finding {
	for _, r := range l.Routes {
		from, cure := "pool "+r.Pool, "remove the route from the pool"
		if r.Pool == "" {
			from, cure = `"routes" in its network's "ipam"`, fmt.Sprintf(`remove %s from "routes", or add the plugin sbr after the main one`, r.To)
		}
		cause := fmt.Sprintf("%s has a route to %s from %s, which overlaps the addresses of Services", l.Name, r.To, from)
		isHarmful := r.To.Bits() > 0 && !first.HasCoordinator && serviceCIDRs != nil && slices.ContainsFunc(serviceCIDRs(), r.To.Overlaps)
		if r.To.Bits() == 0 {
			cause = fmt.Sprintf("%s has a default route from %s beside the default route of %s", l.Name, from, first.Name)
			isHarmful = slices.ContainsFunc(first.Routes, func(other Route) bool { return other.To == r.To })
		}
		if r.To.Bits() == 0 && r.Pool != "" {
			cure = `remove the pool's gateway, or set "clean_gateway": true in the network's "ipam" or "cleangateway": true in the annotation ` + selection.PoolListAnnotation
		}
		if isHarmful {
			return []Finding{{
				Reason: SecondDefaultRoute, Interface: l.Name, Cause: cause + ", so the pod may not reach DNS and Services",
				Cure: "Enable the coordinator for this network, or " + cure,
			}}
		}
	}
	return nil
}

// ServiceCIDRsOf returns the networks of Services that the status of SpiderCoordinators lists.
func ServiceCIDRsOf(coordinators ...*v2beta1.SpiderCoordinator) (cidrs []netip.Prefix) {
	for _, c := range coordinators {
		for _, text := range c.Status.ServiceCIDR {
			if cidr, err := netip.ParsePrefix(text); err == nil {
				cidrs = append(cidrs, cidr)
			}
		}
	}
	return cidrs
}
