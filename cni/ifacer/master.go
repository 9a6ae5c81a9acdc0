//go:build linux

package ifacer

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// isOnNodeLink reports whether the pod's interface is a macvlan, ipvlan or VLAN interface on a link of the node.
func (p podInterface) isOnNodeLink() bool {
	hasMaster := p.Type == "macvlan" || p.Type == "ipvlan" || p.Type == "vlan"
	return hasMaster && p.Master != "" && !p.LinkInContainer
}

// checkMTU returns an error if the main plugin would refuse a master with the given MTU.
func (p podInterface) checkMTU(ofMaster int) error {
	if !p.isOnNodeLink() || p.MTU <= ofMaster {
		return nil
	}
	return configError(fmt.Sprintf("the network has the MTU %d, and its master %s only %d on this node", p.MTU, p.Master, ofMaster),
		"lower the network's mtu, or raise the MTU of the node's NICs")
}

// checkMasterHasRoom returns an error if the kernel would refuse the pod's interface on its master. The main plugin
// would report only "file exists" or "device or resource busy". A missing master has room.
func (n *nodeNetns) checkMasterHasRoom(nodeLinks links, p podInterface) error {
	master := nodeLinks.byName(p.Master)
	if !p.isOnNodeLink() || master == nil {
		return nil
	}
	if p.Type == "vlan" {
		return n.checkVLANIsUnused(nodeLinks, master, p.VlanID)
	}
	refusesMacvlan := n.refusesMacvlan(master)
	if owner := nodeLinks.byIndex(master.Attrs().MasterIndex); refusesMacvlan && owner != nil && owner.Type() != "vrf" {
		return configError(fmt.Sprintf("%s belongs to %s on this node, so it cannot carry %s interfaces", p.Master, owner.Attrs().Name, p.Type),
			fmt.Sprintf("make %s the network's master", owner.Attrs().Name))
	}
	// Only a node's first ipvlan pod, and pods that are refused, pay for the search in all namespaces.
	if refusesMacvlan == (p.Type == "ipvlan") {
		return nil
	}
	uppers, err := n.listUppers(nodeLinks)
	if err != nil {
		return err
	}
	for _, u := range uppers {
		kind := strings.Replace(u.Type(), "vtap", "vlan", 1)
		takesMaster := kind == "macvlan" || kind == "ipvlan"
		if u.lower == master.Attrs().Index && takesMaster && kind != p.Type {
			return configError(fmt.Sprintf("%s cannot carry %s interfaces on this node, because it carries %s", p.Master, p.Type, u),
				"Linux allows macvlan or ipvlan on one master, not both: give all networks of this master the same cniType")
		}
	}
	return nil
}

// refusesMacvlan reports whether a driver other than macvlan receives the frames of a link: ipvlan, a bridge or a
// bond. No attribute shows that, but the kernel checks it before it checks the name of a new macvlan interface.
func (n *nodeNetns) refusesMacvlan(link netlink.Link) bool {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex = invalidName, link.Attrs().Index
	return errors.Is(n.netlink.LinkAdd(&netlink.Macvlan{LinkAttrs: attrs, Mode: netlink.MACVLAN_MODE_BRIDGE}), unix.EBUSY)
}
