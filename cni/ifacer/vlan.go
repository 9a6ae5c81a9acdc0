//go:build linux

package ifacer

import (
	"fmt"

	"github.com/vishvananda/netlink"
)

type vlanConfig struct {
	name   string
	id     int
	parent netlink.Link
}

func (c *networkConfig) vlanOn(parent netlink.Link) vlanConfig {
	return vlanConfig{name: vlanName(c.vlanParentName(), c.VlanID), id: c.VlanID, parent: parent}
}

// findExisting returns the VLAN interface if it exists, and nil if it can be created. It returns an error if
// a different interface has its name. It also returns an error if an interface with another name has the same
// VLAN ID: as in Spiderpool, a node has one interface for each VLAN.
func (v vlanConfig) findExisting(nodeLinks links) (netlink.Link, error) {
	link := nodeLinks.byName(v.name)
	if link != nil {
		if err := v.checkLinkMatches(link, nodeLinks); err != nil {
			return nil, err
		}
	}
	for _, other := range nodeLinks {
		o, ok := other.(*netlink.Vlan)
		isOwn := ok && link != nil && o.Index == link.Attrs().Index
		if !ok || o.VlanId != v.id || isOwn {
			continue
		}
		if o.ParentIndex == v.parent.Attrs().Index {
			return nil, configError(
				fmt.Sprintf("VLAN %d of %s exists on this node under the name %s, and the network needs it as %s", v.id, v.parent.Attrs().Name, o.Name, v.name),
				fmt.Sprintf("make %s the network's master, without a VLAN, or remove it with `ip link delete %s`", o.Name, o.Name))
		}
		return nil, configError(
			fmt.Sprintf("this node already has VLAN %d as %s, on %s, and the network wants it as %s", v.id, o.Name, nodeLinks.nameOfIndex(o.ParentIndex), v.name),
			fmt.Sprintf("a node has one interface for each VLAN: give all networks with VLAN %d the same master, or remove the interface with `ip link delete %s`", v.id, o.Name))
	}
	return link, nil
}

// checkLinkMatches returns an error if an existing link differs from the desired VLAN interface v in type, VLAN
// ID, parent or VLAN protocol.
func (v vlanConfig) checkLinkMatches(link netlink.Link, nodeLinks links) error {
	advice := fmt.Sprintf("remove it with `ip link delete %s`, or make it the network's master, without a VLAN", v.name)
	o, ok := link.(*netlink.Vlan)
	switch {
	case !ok:
		return configError(fmt.Sprintf("%s exists on this node and is not a VLAN interface, but of type %s", v.name, link.Type()), advice)
	case o.VlanId != v.id:
		return configError(fmt.Sprintf("%s exists on this node with VLAN %d, and the network wants VLAN %d", v.name, o.VlanId, v.id), advice)
	case o.ParentIndex != v.parent.Attrs().Index:
		return configError(fmt.Sprintf("%s exists on this node on %s, and the network wants it on %s", v.name, nodeLinks.nameOfIndex(o.ParentIndex), v.parent.Attrs().Name), advice)
	case o.VlanProtocol == netlink.VLAN_PROTOCOL_8021AD:
		return configError(fmt.Sprintf("%s exists on this node with protocol 802.1ad, and the network wants 802.1Q", v.name), advice)
	}
	return nil
}

// ensureVLAN returns the VLAN interface, which it creates if it is missing. The kernel gives a new VLAN
// interface the MTU of its parent.
func (n *nodeNetns) ensureVLAN(v vlanConfig, needsLinkLocal bool) (netlink.Link, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex = v.name, v.parent.Attrs().Index
	return n.findOrCreateLink(v.findExisting, func() error {
		err := n.addLink(&netlink.Vlan{LinkAttrs: attrs, VlanId: v.id, VlanProtocol: netlink.VLAN_PROTOCOL_8021Q}, needsLinkLocal)
		if err != nil {
			return syscallError(fmt.Sprintf("create VLAN %d of %s", v.id, v.parent.Attrs().Name), err)
		}
		return nil
	})
}
