package selection

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// An address works on one kind of link. In the routed network, each pod has a point-to-point link to its node, and the
// node takes the address of the pool's gateway. On a LAN, the gateway is a router, and no node has routes to the pod.

// RoutedPlugin is the main CNI plugin of the routed network.
const RoutedPlugin = "ptp"

type linkKind uint8

const (
	unknownLink linkKind = iota
	routedLink
	lanLink
)

// link returns the kind of the interface's link. Before the CNI ADD, the plugin of the nodes' default network is
// known only from the settings.
func (in *Input) link() linkKind {
	switch {
	case in.Config.Plugin == RoutedPlugin:
		return routedLink
	case in.Config.Plugin != "", len(in.Profile) > 0:
		return lanLink
	case in.RoutedNetwork != "" && in.Config.Link == "" && in.Interface == firstInterface && !in.namesFirstNetwork():
		return routedLink
	}
	return unknownLink
}

func (in *Input) namesFirstNetwork() bool { return in.Pod.Annotations[defaultNetworkAnnotation] != "" }

func isDeclaredRouted(pool *v2beta1.SpiderIPPool) bool {
	return pool.Annotations[v1alpha1.RoutedAnnotation] == "true"
}

// linkOfPool returns the kind of link that a pool is for, and what shows it. What the node sees goes before the
// annotation, which may be a guess from the pool's first pod.
func (in *Input) linkOfPool(pool *v2beta1.SpiderIPPool) (kind linkKind, evidence string) {
	_, isAnnotated := pool.Annotations[v1alpha1.RoutedAnnotation]
	if mayBeRouted := isDeclaredRouted(pool) || in.link() == routedLink; mayBeRouted && in.NodeAddresses != nil {
		spec := in.specOnNode(pool)
		neighbour, _ := netip.ParseAddr(spec.Gateway) // A pool may have none, or a link-local one.
		if subnet, err := spec.Prefix(); err == nil && !subnet.Contains(neighbour) {
			neighbour = subnet.Addr()
		}
		if own, ok := FindLANOf(neighbour, in.NodeAddresses()); ok {
			return lanLink, "the node has " + own.String()
		}
	}
	switch {
	case !isAnnotated:
		return unknownLink, ""
	case isDeclaredRouted(pool):
		return routedLink, "its annotation " + v1alpha1.RoutedAnnotation + " is true"
	}
	return lanLink, "its annotation " + v1alpha1.RoutedAnnotation + " is false"
}

// FindLANOf returns the address of a node on whose LAN addr belongs to another host.
func FindLANOf(addr netip.Addr, ofNode []netip.Prefix) (own netip.Prefix, ok bool) {
	i := slices.IndexFunc(ofNode, func(p netip.Prefix) bool { return p.Contains(addr) })
	if i < 0 || slices.ContainsFunc(ofNode, func(p netip.Prefix) bool { return p.Addr() == addr }) {
		return netip.Prefix{}, false
	}
	return ofNode[i], true
}

// linkMismatchReason refuses a pool of the other kind of link, and names the interface that was probably meant.
func (in *Input) linkMismatchReason(pool *v2beta1.SpiderIPPool) string {
	link := in.link()
	if link == unknownLink {
		return ""
	}
	kind, evidence := in.linkOfPool(pool)
	if kind == unknownLink || kind == link {
		return ""
	}
	reason := fmt.Sprintf("is for the cluster's routed network (%s), while %s is on a LAN", evidence, in.Interface)
	if kind == lanLink {
		reason = fmt.Sprintf("is for a LAN (%s), while %s is in the cluster's routed network", evidence, in.Interface)
	}
	switch others := in.interfacesOnOtherLinks(); {
	case len(others) > 0:
		return reason + ", so " + strings.Join(others, " or ") + " is probably meant"
	case kind == lanLink:
		return reason + ", because the pod names no network in the annotation " + defaultNetworkAnnotation
	}
	return reason
}

// interfacesOnOtherLinks returns the pod's interfaces that may have the other kind of link than this one.
func (in *Input) interfacesOnOtherLinks() []string {
	if in.link() == routedLink {
		all, _ := in.withDecodedPod().Decoded.Interfaces() // Multus rejects an invalid annotation.
		return slices.DeleteFunc(all, func(name string) bool { return name == in.Interface })
	}
	if in.Interface != firstInterface && !in.namesFirstNetwork() {
		return []string{firstInterface}
	}
	return nil
}

// isRoutedBesideLAN reports whether the interface is in Holdfast's routed network, and the pod has further networks.
// The controller annotates the pools in use there, so one without the annotation is probably meant for these.
func (in *Input) isRoutedBesideLAN() bool {
	return in.RoutedNetwork != "" && in.link() == routedLink && len(in.interfacesOnOtherLinks()) > 0
}

// checkPoolsAreMeant returns an error if a pod names an address or a pool of an unknown kind for the routed network, and
// nothing for its other interfaces. Taking a VLAN's pool there would give the node the address of that VLAN's router.
func (in *Input) checkPoolsAreMeant(where string, pools []*v2beta1.SpiderIPPool) error {
	if len(pools) == 0 || !in.isRoutedBesideLAN() || slices.ContainsFunc(pools, isDeclaredRouted) {
		return nil
	}
	others, withPools := in.interfacesOnOtherLinks(), in.Decoded.InterfacesWithAnnotatedPools()
	namesSomething := func(ifname string) bool {
		return len(in.Decoded.staticAddresses.value[ifname]) > 0 || slices.Contains(withPools, ifname)
	}
	if len(in.Decoded.poolsByInterface.value) > 1 || slices.ContainsFunc(others, namesSomething) {
		return nil
	}
	return &InputError{Where: where, Reason: fmt.Sprintf("%s is in the cluster's routed network, so %s is probably meant. If pool %s is for that network, annotate it with %s=true",
		in.Interface, strings.Join(others, " or "), pools[0].Name, v1alpha1.RoutedAnnotation)}
}

// narrowToLink returns the names that are meant for this interface, of a list that applies to all interfaces. Those
// that are probably meant for the pod's LAN are in doubtful.
func (in *Input) narrowToLink(named poolNameList) (meant, doubtful poolNameList, refused []PoolRefusal) {
	if !named.isShared || in.link() == unknownLink {
		return named, poolNameList{}, nil
	}
	if named.namedByPod && len(in.interfacesOnOtherLinks()) == 0 {
		return named, poolNameList{}, nil // The pod must learn that its annotation cannot be followed.
	}
	narrow := func(version int64, names []string) (meant, doubtful []string) {
		for _, name := range names {
			pools, err := in.resolvePoolNames(named.source, version, []string{name})
			pools = slices.DeleteFunc(pools, func(p *v2beta1.SpiderIPPool) bool {
				reason := in.linkMismatchReason(p)
				if reason != "" {
					refused = append(refused, PoolRefusal{Pool: p.Name, Reason: reason})
				}
				return reason != ""
			})
			switch {
			case err == nil && len(pools) == 0:
			case err == nil && in.isRoutedBesideLAN() && !slices.ContainsFunc(pools, isDeclaredRouted):
				doubtful = append(doubtful, name)
			default:
				meant = append(meant, name) // An error is reported when the name is used.
			}
		}
		return meant, doubtful
	}
	meant, doubtful = named, named
	meant.ipv4, doubtful.ipv4 = narrow(4, named.ipv4)
	meant.ipv6, doubtful.ipv6 = narrow(6, named.ipv6)
	return meant, doubtful, refused
}
