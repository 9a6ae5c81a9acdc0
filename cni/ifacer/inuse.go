//go:build linux

package ifacer

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// nodeUse holds all that depends on the links of a node.
type nodeUse struct {
	links     links
	addresses []netlink.Addr
	routes    []netlink.Route
	uppers    []upper
}

func (n *nodeNetns) readUse(nodeLinks links) (use nodeUse, err error) {
	use.links = nodeLinks
	use.addresses, err = netns.Dump(func() ([]netlink.Addr, error) { return n.netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return use, syscallError("list the node's addresses", err)
	}
	use.routes, err = netns.Dump(func() ([]netlink.Route, error) {
		return n.netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return use, syscallError("list the node's routes", err)
	}
	use.uppers, err = n.listUppers(nodeLinks)
	return use, err
}

// checkMembersAreUnused returns an error if anything depends on an interface that has yet to join the bond. Joining
// sets the interface down, which removes its routes and those of the interfaces above it, and changes its MAC address.
func (u *nodeUse) checkMembersAreUnused(b *bondConfig, members links) error {
	for _, member := range members {
		if member.Attrs().MasterIndex != 0 {
			continue
		}
		if first := members[0].Attrs(); first.EncapType != member.Attrs().EncapType {
			return configError(fmt.Sprintf("%s is of type %s and %s of type %s, so they cannot be in one bond", first.Name, first.EncapType, member.Attrs().Name, member.Attrs().EncapType),
				"bond interfaces of one type")
		}
		if user := u.describeUser(member, members); user != "" {
			return configError(fmt.Sprintf("%s %s, which it would lose in the bond %s", member.Attrs().Name, user, b.Name),
				fmt.Sprintf("bond interfaces without addresses, routes, VLANs and pods, or create the bond on the nodes yourself, with all of these on it, and make %s the network's only master", b.Name))
		}
	}
	return nil
}

// describeUser returns the first thing that depends on a link, as in "has the address 10.6.0.5/16 of this node", or "".
// The links in leaving, which include link, are all about to lose their routes.
func (u *nodeUse) describeUser(link netlink.Link, leaving links) string {
	index := link.Attrs().Index
	for _, addr := range u.addresses {
		if addr.LinkIndex == index && isConfiguredAddress(addr) {
			return fmt.Sprintf("has the address %s of this node", addr.IPNet)
		}
	}
	for _, upper := range u.uppers {
		if upper.lower == index {
			return "carries " + upper.String()
		}
	}
	for _, port := range u.links {
		// The members of a bond are below it, and do not depend on it.
		if port.Attrs().MasterIndex == index && link.Type() != "bond" {
			return "has the port " + port.Attrs().Name
		}
	}
	hasOtherDefaultRoute := slices.ContainsFunc(u.routes, func(r netlink.Route) bool {
		return isDefaultRoute(r) && !slices.ContainsFunc(leaving, func(l netlink.Link) bool { return leadsThrough(r, l.Attrs().Index) })
	})
	for _, r := range u.routes {
		// A spare NIC that is up gets routes from the kernel, from any router on its cable, and to link-local
		// addresses. They count only if the node has no other way out.
		isLinkLocal := r.Dst != nil && r.Dst.IP.IsLinkLocalUnicast()
		isAutomatic := r.Protocol == unix.RTPROT_KERNEL || r.Protocol == unix.RTPROT_RA || r.Table == unix.RT_TABLE_LOCAL || isLinkLocal
		isOnlyWayOut := isDefaultRoute(r) && !hasOtherDefaultRoute
		isNeeded := !isAutomatic || isOnlyWayOut
		if isNeeded && leadsThrough(r, index) {
			return fmt.Sprintf("has the route to %s of this node", r.Dst)
		}
	}
	return ""
}

// isConfiguredAddress reports whether an administrator or DHCP has assigned an address. The kernel itself gives an
// interface that is up link-local addresses, and IPv6 addresses with a lifetime from the prefixes of routers.
func isConfiguredAddress(addr netlink.Addr) bool {
	ones, bits := addr.Mask.Size()
	isAutoconfigured := addr.IP.To4() == nil && addr.Flags&unix.IFA_F_PERMANENT == 0 && ones < bits
	return !addr.IP.IsLinkLocalUnicast() && !isAutoconfigured
}

func isDefaultRoute(r netlink.Route) bool {
	if r.Dst == nil || r.Type != unix.RTN_UNICAST {
		return false
	}
	ones, _ := r.Dst.Mask.Size()
	return ones == 0
}

func leadsThrough(r netlink.Route, index int) bool {
	return r.LinkIndex == index || slices.ContainsFunc(r.MultiPath, func(hop *netlink.NexthopInfo) bool { return hop.LinkIndex == index })
}

// checkVLANIsUnused returns an error if a new VLAN interface cannot have the frames of a VLAN on parent: the kernel
// allows one such interface, and takes its frames away from a bridge of which parent is a port.
func (n *nodeNetns) checkVLANIsUnused(nodeLinks links, parent netlink.Link, id int) error {
	uppers, err := n.listUppers(nodeLinks)
	if err != nil {
		return err
	}
	attrs := parent.Attrs()
	for _, u := range uppers {
		if v, ok := u.Link.(*netlink.Vlan); ok && u.lower == attrs.Index && v.VlanId == id && v.VlanProtocol == netlink.VLAN_PROTOCOL_8021Q {
			return configError(fmt.Sprintf("VLAN %d of %s is taken on this node by %s", id, attrs.Name, u),
				"Linux allows one interface for each VLAN of a NIC, so cniType vlan serves one pod on each node, and no other network in that VLAN: use cniType macvlan with a vlanID for all networks in this VLAN")
		}
	}
	bridge, ok := nodeLinks.byIndex(attrs.MasterIndex).(*netlink.Bridge)
	if !ok || bridge.VlanFiltering == nil || !*bridge.VlanFiltering {
		return nil
	}
	vlans, err := netns.Dump(n.netlink.BridgeVlanList)
	if err != nil {
		return syscallError("list the VLANs of "+bridge.Name, err)
	}
	isTagged := func(v *nl.BridgeVlanInfo) bool { return int(v.Vid) == id && !v.EngressUntag() }
	if !slices.ContainsFunc(vlans[int32(attrs.Index)], isTagged) {
		return nil
	}
	for _, link := range nodeLinks {
		other := link.Attrs()
		isOnBridge := other.MasterIndex == bridge.Index || other.Index == bridge.Index
		isInVLAN := slices.ContainsFunc(vlans[int32(other.Index)], func(v *nl.BridgeVlanInfo) bool { return int(v.Vid) == id })
		if isOnBridge && isInVLAN && other.Index != attrs.Index {
			return configError(fmt.Sprintf("%s carries VLAN %d for %s on the bridge %s, which would lose that VLAN", attrs.Name, id, other.Name, bridge.Name),
				fmt.Sprintf("use cniType bridge with %s, or make %[1]s the network's master", bridge.Name))
		}
	}
	return nil
}
