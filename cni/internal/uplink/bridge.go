package uplink

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// uplinkPort is a port of a Linux or Open vSwitch bridge that does not lead to a pod or a virtual machine.
type uplinkPort struct {
	name string
	// deadState says why the port carries no traffic, as in "is down". It is empty for a port that works.
	deadState string
	// carriesVLAN is set if the port is in the pod's VLAN.
	carriesVLAN bool
}

// findBridgeFault checks the network's Linux bridge. A bridge that is down is no fault, because the plugin
// bridge sets it up.
func (n *Network) findBridgeFault(isGateway func(netip.Addr) bool) *Fault {
	link, err := netlink.LinkByName(n.Bridge)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing && !n.isLocal() {
		return newCutOffFault("this node has no bridge "+n.Bridge, "create the bridge with an uplink, "+n.adviseLocalBridge())
	}
	bridge, ok := link.(*netlink.Bridge)
	if !ok {
		return nil // The plugin bridge reports an interface of another type.
	}
	if n.VLAN > 0 && n.VLAN != defaultVLANOf(bridge) && !filtersVLANs(bridge) {
		return &Fault{
			Problem: fmt.Sprintf("bridge %s of this node does not filter VLANs, so the pod would not be in VLAN %d", n.Bridge, n.VLAN),
			Remedy: fmt.Sprintf("run `ip link set %s type bridge vlan_filtering 1` and `bridge vlan add dev UPLINK vid %d`, "+
				"or remove the VLAN from the network if the whole bridge is in that VLAN", n.Bridge, n.VLAN),
			joinsVLANs: true,
		}
	}
	if n.isLocal() {
		return nil
	}
	uplinks, err := n.listBridgeUplinks(bridge)
	if err != nil {
		return nil
	}
	return n.judgeUplinks(uplinks, func() bool { return hasAddress(n.listNodeInterfacesInVLAN(bridge), isGateway) })
}

// judgeUplinks returns a fault unless a working uplink carries the pod's VLAN. If no uplink is in that VLAN, the
// node may be the pod's gateway instead.
func (n *Network) judgeUplinks(uplinks []uplinkPort, nodeIsGateway func() bool) *Fault {
	var names, deadStates []string
	for _, port := range uplinks {
		names = append(names, port.name)
		if !port.carriesVLAN {
			continue
		}
		if port.deadState == "" {
			return nil
		}
		deadStates = append(deadStates, port.name+" "+port.deadState)
	}
	switch {
	case len(deadStates) > 0:
		return newCarrierFault(fmt.Sprintf("bridge %s of this node has no working uplink (%s)", n.Bridge, strings.Join(deadStates, ", ")))
	case nodeIsGateway():
		return nil
	case len(uplinks) == 0:
		return newCutOffFault(fmt.Sprintf("bridge %s of this node has no uplink", n.Bridge), "add an uplink to the bridge, "+n.adviseLocalBridge())
	}
	vlan, remedy := "the bridge's default VLAN", "set the VLAN in the network, "
	if n.VLAN > 0 {
		vlan, remedy = fmt.Sprintf("VLAN %d", n.VLAN), "add the VLAN to the uplink, "
	}
	if n.VLAN > 0 && n.isLinuxBridge() {
		remedy = fmt.Sprintf("run `bridge vlan add dev %s vid %d`, ", names[0], n.VLAN)
	}
	problem := fmt.Sprintf("bridge %s of this node has no uplink in %s (uplinks: %s)", n.Bridge, vlan, strings.Join(names, ", "))
	return newCutOffFault(problem, remedy+n.adviseLocalBridge())
}

// adviseLocalBridge says how to allow a bridge without an uplink.
func (n *Network) adviseLocalBridge() string {
	section := "bridge"
	if n.Type == "ovs" {
		section = "ovs"
	}
	return fmt.Sprintf(`allow a bridge that is local to each node (%s.local: true in the SpiderMultusConfig, `+
		`or "localBridge": true beside "type" in a CNI configuration)`, section)
}

func (n *Network) listBridgeUplinks(bridge *netlink.Bridge) (uplinks []uplinkPort, err error) {
	ports := n.seenUplinks
	if n.seenUplinks = nil; len(ports) == 0 {
		if ports, err = listPorts(bridge); err != nil {
			return nil, err
		}
	}
	var vlans map[int32][]*nl.BridgeVlanInfo
	usesOnlyTrunk := n.VLAN == 0 && len(n.VLANTrunk) > 0 // The pod chooses among the trunk's VLANs.
	needsVLAN := filtersVLANs(bridge) && !usesOnlyTrunk
	if needsVLAN {
		if vlans, err = netns.Dump(netlink.BridgeVlanList); err != nil {
			return nil, err
		}
	}
	podVLAN := cmp.Or(n.VLAN, defaultVLANOf(bridge))
	for _, port := range slices.DeleteFunc(ports, isGuestPort) {
		isMember := slices.ContainsFunc(vlans[int32(port.Attrs().Index)], func(v *nl.BridgeVlanInfo) bool { return int(v.Vid) == podVLAN })
		uplinks = append(uplinks, uplinkPort{name: port.Attrs().Name, deadState: describeDeadLink(port), carriesVLAN: isMember || !needsVLAN})
	}
	return uplinks, nil
}

// isGuestPort reports whether a bridge's port leads to a pod, a container or a virtual machine of libvirt, whose
// tap devices are called vnet0, vnet1 and so on.
func isGuestPort(port netlink.Link) bool {
	number, hasPrefix := strings.CutPrefix(port.Attrs().Name, "vnet")
	isLibvirtTap := port.Type() == "tuntap" && hasPrefix && strings.Trim(number, "0123456789") == ""
	return isLibvirtTap || isContainerPort(port)
}

// isContainerPort reports whether a port leads to a pod or a container. The type veth does not show that,
// because the uplink of a node that is itself a container is a veth too. The name does: CNI plugins append
// eight random hexadecimal digits to "veth", and Docker appends seven.
func isContainerPort(port netlink.Link) bool {
	digits, hasPrefix := strings.CutPrefix(port.Attrs().Name, "veth")
	isRandom := len(digits) >= 7 && len(digits) <= 8 && strings.Trim(digits, "0123456789abcdef") == ""
	return port.Type() == "veth" && hasPrefix && isRandom
}

func filtersVLANs(bridge *netlink.Bridge) bool {
	return bridge.VlanFiltering != nil && *bridge.VlanFiltering
}

// defaultVLANOf returns the VLAN of a bridge's new ports, or 0 if they get none.
func defaultVLANOf(bridge *netlink.Bridge) int {
	if bridge.VlanDefaultPVID == nil {
		return 1
	}
	return int(*bridge.VlanDefaultPVID)
}

// listNodeInterfacesInVLAN returns the interfaces through which the node itself can be in the pod's VLAN: the
// bridge, or a VLAN interface on top of it.
func (n *Network) listNodeInterfacesInVLAN(bridge *netlink.Bridge) []netlink.Link {
	if n.VLAN == 0 || n.VLAN == defaultVLANOf(bridge) {
		return []netlink.Link{bridge}
	}
	links, _ := netns.Dump(netlink.LinkList)
	return slices.DeleteFunc(links, func(l netlink.Link) bool {
		vlan, ok := l.(*netlink.Vlan)
		return !ok || vlan.ParentIndex != bridge.Index || vlan.VlanId != n.VLAN
	})
}

// hasAddress reports whether one of the links has an address that matches and is not link-local.
func hasAddress(links []netlink.Link, matches func(netip.Addr) bool) bool {
	for _, link := range links {
		addrs, _ := netns.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(link, netlink.FAMILY_ALL) })
		for _, a := range addrs {
			if addr, ok := netipx.FromStdIP(a.IP); ok && !addr.IsLinkLocalUnicast() && matches(addr) {
				return true
			}
		}
	}
	return false
}
