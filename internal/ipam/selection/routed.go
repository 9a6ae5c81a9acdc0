package selection

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// An address works on one kind of link. In the routed network, each pod has a point-to-point link to its node, and the
// node takes the address of the pool's gateway. On a LAN, the gateway is a router, and no node has routes to the pod.
// So the routed network uses only the pools that are marked for it, and a LAN uses only the others.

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

// isInRoutedNetwork reports whether the interface is in Holdfast's own routed network. Another network may have its plugin.
func (in *Input) isInRoutedNetwork() bool {
	return in.RoutedNetwork != "" && in.link() == routedLink && (in.Config.Plugin == "" || in.Config.Name == "" || in.Config.Name == in.RoutedNetwork)
}

// lacksMark reports whether the interface is in the routed network, and nobody has said what the pool is for.
func (in *Input) lacksMark(pool *v2beta1.SpiderIPPool) bool {
	return in.isInRoutedNetwork() && !isDeclaredRouted(pool) && pool.Annotations[v1alpha1.RoutedAnnotation] != "false"
}

// MarkCommand returns the command that marks a pool for the routed network. An automatic pool follows its subnet.
func MarkCommand(pool *v2beta1.SpiderIPPool) string {
	object := "spiderippool " + pool.Name
	if application.IsAutomatic(pool) {
		object = "spidersubnet " + pool.Labels[application.LabelSubnet]
	}
	return "kubectl annotate --overwrite " + object + " " + v1alpha1.RoutedAnnotation + "=true"
}

// findOwnAddressNear returns the address that the node has on the LAN of a pool's gateway.
func (in *Input) findOwnAddressNear(pool *v2beta1.SpiderIPPool) (own netip.Prefix, ok bool) {
	if in.NodeAddresses == nil {
		return own, false
	}
	spec := in.specOnNode(pool)
	neighbour, _ := netip.ParseAddr(spec.Gateway) // A pool may have none, or a link-local one.
	if subnet, err := spec.Prefix(); err == nil && !subnet.Contains(neighbour) {
		neighbour = subnet.Addr()
	}
	return FindLANOf(neighbour, in.NodeAddresses())
}

// FindLANOf returns the address of a node on whose LAN addr belongs to another host.
func FindLANOf(addr netip.Addr, ofNode []netip.Prefix) (own netip.Prefix, ok bool) {
	i := slices.IndexFunc(ofNode, func(p netip.Prefix) bool { return p.Contains(addr) })
	if i < 0 || slices.ContainsFunc(ofNode, func(p netip.Prefix) bool { return p.Addr() == addr }) {
		return netip.Prefix{}, false
	}
	return ofNode[i], true
}

// linkMismatchReason refuses a pool of the other kind of link, and names the interface that was probably meant. A pool on
// one of the node's own LANs is no pool of the routed network, whatever it says.
func (in *Input) linkMismatchReason(pool *v2beta1.SpiderIPPool) string {
	link, isMarked := in.link(), isDeclaredRouted(pool)
	if link == unknownLink || link == lanLink && !isMarked {
		return ""
	}
	const whileRouted = ", while %s is in the cluster's routed network"
	var reason, cure string
	switch own, isOnLAN := in.findOwnAddressNear(pool); {
	case link == lanLink && isOnLAN, link == routedLink && isMarked && !isOnLAN:
		return ""
	case link == lanLink:
		reason = fmt.Sprintf("is for the cluster's routed network (its annotation %s is true), while %s is on a LAN", v1alpha1.RoutedAnnotation, in.Interface)
	case isOnLAN:
		reason = fmt.Sprintf("is for a LAN (the node has %s)"+whileRouted, own, in.Interface)
	case in.lacksMark(pool):
		reason, cure = fmt.Sprintf("is not marked as routed"+whileRouted, in.Interface), MarkCommand(pool)
	case pool.Annotations[v1alpha1.RoutedAnnotation] == "false":
		reason, cure = fmt.Sprintf("is for a LAN (its annotation %s is false)"+whileRouted, v1alpha1.RoutedAnnotation, in.Interface), MarkCommand(pool)
	default:
		return ""
	}
	switch others := in.interfacesOnOtherLinks(); {
	case len(others) > 0:
		reason += ", so " + strings.Join(others, " or ") + " is probably meant"
	case link == routedLink && !in.namesFirstNetwork():
		reason += ", because the pod names no network in the annotation " + defaultNetworkAnnotation
	}
	if cure != "" {
		reason += " (if no router has its gateway, run `" + cure + "`)"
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

// narrowToLink returns the names that are meant for this interface, of a list that applies to all interfaces.
func (in *Input) narrowToLink(named poolNameList) (meant poolNameList, refused []PoolRefusal) {
	if !named.isShared || in.link() == unknownLink {
		return named, nil
	}
	if named.namedByPod && len(in.interfacesOnOtherLinks()) == 0 {
		return named, nil // The pod must learn that its annotation cannot be followed.
	}
	narrow := func(version int64, names []string) (meant []string) {
		for _, name := range names {
			pools, err := in.resolvePoolNames(named.source, version, []string{name})
			pools = slices.DeleteFunc(pools, func(p *v2beta1.SpiderIPPool) bool {
				reason := in.linkMismatchReason(p)
				if reason != "" {
					refused = append(refused, PoolRefusal{Pool: p.Name, Reason: reason})
				}
				return reason != ""
			})
			if err != nil || len(pools) > 0 { // An error is reported when the name is used.
				meant = append(meant, name)
			}
		}
		return meant
	}
	meant = named
	meant.ipv4, meant.ipv6 = narrow(4, named.ipv4), narrow(6, named.ipv6)
	return meant, refused
}
