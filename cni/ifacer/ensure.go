//go:build linux

package ifacer

import (
	"errors"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// inventory is what a node has of a network's interfaces.
type inventory struct {
	// members are the links that the configuration names.
	members links
	// parent is the single interface or the complete bond, and vlan the VLAN interface. Each is nil if it is missing.
	parent, vlan netlink.Link
	// driversBond is the unused bond that the bonding driver has created, if the network's bond needs its name.
	driversBond netlink.Link
}

// ensureInterfaces creates the network's missing interfaces and sets them up. After an error, the node is as before.
func (c *networkConfig) ensureInterfaces(n *nodeNetns) error {
	// The lock excludes other plugin processes. Other programs do not take the lock, so findOrCreateLink detects
	// their changes.
	if err := netns.Lock(n.namespace); err != nil {
		return syscallError("change the node's links", err)
	}
	defer netns.Unlock(n.namespace)
	has, err := c.inspectNode(n)
	if err != nil {
		return err
	}
	n.undo = nil
	if err := c.completeInterfaces(n, has); err != nil {
		cleanupErr := n.undoChanges()
		if first, ok := errors.AsType[*types.Error](err); ok && cleanupErr != nil {
			return types.NewError(first.Code, first.Msg, first.Details+"; the cleanup failed too: "+cleanupErr.Error())
		}
		return err
	}
	// The lock is still held, so pods that start at the same time wait too.
	if wasDown := has.parent == nil || !isUp(has.parent); wasDown && c.Bond != nil && c.Bond.desired.Mode == netlink.BOND_MODE_802_3AD {
		n.awaitLACP(has.members)
	}
	return nil
}

// inspectNode returns what the node has, or an error if anything is in the way of what it lacks. It changes nothing.
func (c *networkConfig) inspectNode(n *nodeNetns) (has inventory, err error) {
	nodeLinks, err := n.listLinks()
	if err != nil {
		return has, err
	}
	if has.members, err = c.findConfiguredLinks(nodeLinks); err != nil {
		return has, err
	}
	if c.Bond == nil {
		has.parent = has.members[0]
	} else if err := c.Bond.inspectNode(n, nodeLinks, &has); err != nil {
		return has, err
	}
	if c.VlanID != 0 {
		parent := nodeLinks.byName(c.vlanParentName())
		if parent == nil {
			parent = &netlink.Bond{Name: c.Bond.Name, Index: -1}
		}
		if has.vlan, err = c.vlanOn(parent).findExisting(nodeLinks); err != nil {
			return has, err
		}
		if has.vlan == nil && has.parent != nil {
			if err := n.checkVLANIsUnused(nodeLinks, has.parent, c.VlanID); err != nil {
				return has, err
			}
		}
	}
	if err := c.podInterface.checkMTU(c.mtuOfMaster(nodeLinks, has)); err != nil {
		return has, err
	}
	return has, n.checkMasterHasRoom(nodeLinks, c.podInterface)
}

// inspectNode stores the complete bond in has, or checks that the bond can be created or completed.
func (b *bondConfig) inspectNode(n *nodeNetns, nodeLinks links, has *inventory) (err error) {
	link, others := nodeLinks.byName(b.Name), nodeLinks
	if nodeLinks.isDriversBond(link) {
		has.driversBond = link
		others = slices.DeleteFunc(slices.Clone(nodeLinks), func(l netlink.Link) bool { return l == link })
	}
	if has.parent, err = b.findExisting(others, has.members); err != nil || has.parent != nil {
		return err
	}
	use, err := n.readUse(nodeLinks)
	if err != nil {
		return err
	}
	if has.driversBond != nil && use.describeUser(link, links{link}) != "" {
		// Somebody has begun to configure this bond, so it has to match as it is.
		has.driversBond = nil
		if _, err := b.findExisting(nodeLinks, has.members); err != nil {
			return err
		}
	}
	if link == nil || has.driversBond != nil {
		if err := b.checkKernelAcceptsOptions(); err != nil {
			return err
		}
	}
	return use.checkMembersAreUnused(b, has.members)
}

// mtuOfMaster returns the MTU that the main plugin's master has, or will get.
func (c *networkConfig) mtuOfMaster(nodeLinks links, has inventory) int {
	for _, name := range []string{c.podInterface.Master, c.vlanParentName()} {
		if link := nodeLinks.byName(name); link != nil && link != has.driversBond {
			return link.Attrs().MTU
		}
	}
	return has.members.smallestMTU()
}

// completeInterfaces creates what the node lacks. It sets links up last, so that no traffic meets an unfinished one.
func (c *networkConfig) completeInterfaces(n *nodeNetns, has inventory) (err error) {
	if has.driversBond != nil {
		if err := n.removeDriversBond(has.driversBond); err != nil {
			return err
		}
	}
	if has.parent == nil {
		// Networks with and without a VLAN can share the bond, so the bond is judged as a master in both cases.
		if has.parent, err = n.ensureBond(c.Bond, has.members, c.needsLinkLocalOn(c.Bond.desired)); err != nil {
			return err
		}
	}
	if c.VlanID == 0 {
		return n.setLinkUp(has.parent)
	}
	if has.vlan == nil {
		if has.vlan, err = n.ensureVLAN(c.vlanOn(has.parent), c.needsLinkLocalOn(has.parent)); err != nil {
			return err
		}
	}
	if err := n.setLinkUp(has.parent); err != nil {
		return err
	}
	return n.setLinkUp(has.vlan)
}

// needsLinkLocalOn reports whether a new master that is parent, or is on top of it, needs an IPv6 link-local address.
// When an active-backup bond changes its NIC, each interface above it announces its addresses, which teaches the
// switch. Older kernels leave ipvlan interfaces out. These have their master's MAC address, so the master's own
// announcement is enough. A network that does not name its main plugin may be an ipvlan network.
func (c *networkConfig) needsLinkLocalOn(parent netlink.Link) bool {
	bond, ok := parent.(*netlink.Bond)
	mayBeIPvlan := c.podInterface.Type == "ipvlan" || c.podInterface.Type == ""
	return ok && bond.Mode == netlink.BOND_MODE_ACTIVE_BACKUP && mayBeIPvlan
}

// checkMaster returns an error if the pod's interface does not fit on a master that the plugin does not create.
func (c *networkConfig) checkMaster(n *nodeNetns) error {
	nodeLinks, err := n.listLinks()
	if err != nil {
		return err
	}
	if nodeLinks.byName(c.podInterface.Master) == nil {
		return missingMasterError(c.podInterface.Master)
	}
	return n.checkMasterHasRoom(nodeLinks, c.podInterface)
}
