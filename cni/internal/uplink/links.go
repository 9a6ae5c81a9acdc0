package uplink

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/sriov"
)

// findMasterFault checks the parent interface of a pod's interface. A missing interface is left for the main
// plugin to report.
func findMasterFault(name string) *Fault {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return nil
	}
	return findLinkFault(link)
}

func findLinkFault(link netlink.Link) *Fault {
	if state := describeDeadLink(link); state != "" {
		return newCarrierFault(fmt.Sprintf("interface %s of this node %s", link.Attrs().Name, state))
	}
	return nil
}

// findDefaultMasterFault checks the interface that macvlan and ipvlan use if their configuration names no master: that of the
// first default route.
func findDefaultMasterFault() *Fault {
	routes, _ := netns.Dump(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_ALL) })
	for _, route := range routes {
		if route.Dst != nil {
			if bits, _ := route.Dst.Mask.Size(); bits > 0 {
				continue
			}
		}
		if link, err := netlink.LinkByIndex(route.LinkIndex); err == nil {
			return findLinkFault(link)
		}
	}
	return nil
}

// describeDeadLink returns why a link carries no traffic off the node, as in "is down". It returns "" for a
// link that works. The links below are checked too, because a bond without link monitoring and a bridge with
// pods keep their carrier when the cables are pulled.
func describeDeadLink(link netlink.Link) string {
	if state := describeDeadState(link.Attrs()); state != "" {
		return state
	}
	lower := listLowerLinks(link)
	var states []string
	for _, l := range lower {
		state := describeDeadLink(l)
		if state == "" {
			return ""
		}
		states = append(states, l.Attrs().Name+" "+state)
	}
	if len(lower) == 0 {
		return ""
	}
	return "has no working interface below it (" + strings.Join(states, ", ") + ")"
}

// describeDeadState returns what is wrong with a link's own state, or "". The operational state "unknown" (RFC
// 2863) counts as up, as it does in the kernel. That state follows the carrier up to a second late, so the flag
// IFF_LOWER_UP is read too.
func describeDeadState(attrs *netlink.LinkAttrs) string {
	switch {
	case attrs.Flags&net.FlagUp == 0:
		return "is down"
	case attrs.OperState == netlink.OperLowerLayerDown && attrs.NetNsID < 0:
		return "has no carrier, because an interface below it is down"
	case attrs.OperState == netlink.OperDormant:
		return "is dormant, as before an authentication by 802.1X"
	case attrs.RawFlags&unix.IFF_LOWER_UP == 0, attrs.OperState != netlink.OperUp && attrs.OperState != netlink.OperUnknown:
		return "has no carrier"
	}
	return ""
}

// listLowerLinks returns the links through which a link sends. One working link among them is enough.
func listLowerLinks(link netlink.Link) []netlink.Link {
	switch l := link.(type) {
	case *netlink.Bridge:
		ports, _ := listPorts(link)
		return slices.DeleteFunc(ports, isGuestPort)
	case *netlink.Bond:
		if l.Mode == netlink.BOND_MODE_ACTIVE_BACKUP && l.ActiveSlave > 0 {
			return findLinkByIndex(l.ActiveSlave)
		}
		members, _ := listPorts(link)
		return members
	case *netlink.Vlan, *netlink.Macvlan, *netlink.IPVlan:
		if parentIsOnNode := link.Attrs().NetNsID < 0; parentIsOnNode {
			return findLinkByIndex(link.Attrs().ParentIndex)
		}
	}
	return nil
}

// findLinkByIndex returns the link with an index as a list, which is empty if the link is gone.
func findLinkByIndex(index int) []netlink.Link {
	link, err := netlink.LinkByIndex(index)
	if err != nil {
		return nil
	}
	return []netlink.Link{link}
}

// listPorts returns the ports of a bridge, or the members of a bond. The kernel filters them, because the node has a
// link for each pod. It also leaves out the statistics.
func listPorts(master netlink.Link) ([]netlink.Link, error) {
	messages, err := netns.Dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		request.AddData(nl.NewRtAttr(unix.IFLA_MASTER, nl.Uint32Attr(uint32(master.Attrs().Index))))
		request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(skipStatistics)))
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	ports := make([]netlink.Link, len(messages))
	for i := 0; i < len(ports) && err == nil; i++ {
		ports[i], err = netlink.LinkDeserialize(nil, messages[i])
	}
	if err != nil {
		return nil, fmt.Errorf("list the ports of %s: %w", master.Attrs().Name, err)
	}
	return ports, nil
}

// skipStatistics is RTEXT_FILTER_SKIP_STATS of linux/rtnetlink.h.
const skipStatistics = 1 << 3

// findPhysicalFunctionFault checks the NIC that provides the pod's SR-IOV virtual function.
func (n *Network) findPhysicalFunctionFault() *Fault {
	nic, err := sriov.MasterOf(sriov.Devices, n.DeviceID)
	if err != nil {
		return nil
	}
	if n.Type == "ib-sriov" {
		// InfiniBand needs the fabric's subnet manager, so a forced link state does not make a port work.
		if states := readInfiniBandPortStates(n.DeviceID); len(states) > 0 {
			if slices.ContainsFunc(states, func(state string) bool { return strings.HasPrefix(state, "ACTIVE") }) {
				return nil
			}
			return newCarrierFault(fmt.Sprintf("interface %s of this node has no active InfiniBand port (state %s)", nic.Name, strings.Join(states, ", ")))
		}
	}
	if n.LinkState != "" && n.LinkState != "auto" {
		return nil // The virtual function's link state is forced, whatever the carrier.
	}
	var fault *Fault
	for name := range strings.SplitSeq(nic.Name, ", ") {
		// Some drivers keep the links of virtual functions up while the physical function is down.
		if link, err := netlink.LinkByName(name); err != nil || link.Attrs().Flags&net.FlagUp == 0 {
			return nil
		}
		if fault = findMasterFault(name); fault == nil {
			return nil
		}
	}
	return fault
}

// readInfiniBandPortStates returns the states of the ports of a virtual function's NIC, such as DOWN or ACTIVE.
// Each file holds a number and a name, as in "4: ACTIVE" (Documentation/ABI/stable/sysfs-class-infiniband).
func readInfiniBandPortStates(virtualFunction string) []string {
	files, _ := filepath.Glob(filepath.Join(sriov.Devices, virtualFunction, "physfn/infiniband/*/ports/*/state"))
	var states []string
	for _, file := range files {
		text, _ := os.ReadFile(file)
		if _, state, ok := strings.Cut(strings.TrimSpace(string(text)), ": "); ok {
			states = append(states, state)
		}
	}
	return states
}
