// Package uplink checks that the node's link beneath a pod's interface leads off the node, and keeps a pod's
// port from lowering the MTU of a bridge.
//
// The plugins spiderpool and holdfast-quiet use the package after the main plugin has created the pod's
// interface. The plugin ifacer uses it before the main plugin runs, and in networks without an IPAM.
//
//	network.go  the configuration of the main plugin, and the pod's port
//	check.go    the check, and its wait for a carrier
//	links.go    NICs, bonds and the interfaces on top of them
//	bridge.go   the uplinks of a bridge
//	ovs.go      the ports of an Open vSwitch bridge
//	mtu.go      the MTU of a bridge and of its ports
package uplink

import (
	"cmp"
	"encoding/json"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// defaultBridge is the bridge that the reference plugin uses if its configuration names none.
const defaultBridge = "cni0"

// mainPlugin holds the keys of a main plugin's configuration that say how the pod is attached to the node.
type mainPlugin struct {
	Type string `json:"type"`
	// Master is the parent interface of macvlan, ipvlan, vlan and ipoib. With LinkInContainer, it names an
	// interface of the pod.
	Master          string `json:"master"`
	LinkInContainer bool   `json:"linkInContainer"`
	// DeviceID is the PCI address of the pod's virtual function. Multus adds it to every plugin of a list.
	// LinkState is the state that sriov and ib-sriov set on the virtual function.
	DeviceID  string `json:"deviceID"`
	LinkState string `json:"link_state"`
	// Bridge, VLAN and MTU are keys of bridge and ovs.
	Bridge string `json:"bridge"`
	VLAN   int    `json:"vlan"`
	MTU    int    `json:"mtu"`
	// VLANTrunk lists the tagged VLANs of the pod's port on a Linux bridge.
	VLANTrunk []json.RawMessage `json:"vlanTrunk"`
	// IsGateway, IsDefaultGateway and IPMasq make the node the router of a Linux bridge.
	IsGateway        bool `json:"isGateway"`
	IsDefaultGateway bool `json:"isDefaultGateway"`
	IPMasq           bool `json:"ipMasq"`
	// LocalBridge is Holdfast's key for a bridge that needs no uplink. The main plugins ignore it.
	LocalBridge bool `json:"localBridge"`
	// OVSSocket is the address of Open vSwitch's database, such as unix:/run/openvswitch/db.sock.
	OVSSocket string `json:"socket_file"`
}

// Network describes how one interface of a pod is attached to its node. Its methods must run in the node's
// network namespace.
type Network struct {
	mainPlugin
	// netnsPath and ifName name the pod's interface, which may not exist yet.
	netnsPath, ifName string
	// inheritsMTU is set if the pod's interface gets the MTU of its Linux bridge.
	inheritsMTU bool
	// seenUplinks has the Linux bridge's uplinks from the work on its MTU. The first check takes them, because a list
	// of ports costs more with each pod.
	seenUplinks []netlink.Link
}

// Describe returns the Network of a pod's interface. conf is the configuration of the calling plugin. An IPAM
// gets the main plugin's own configuration, and a chained plugin has a copy under the key "mainPlugin".
func Describe(conf []byte, netnsPath, ifName string) *Network {
	var keys struct {
		mainPlugin
		Copy *mainPlugin `json:"mainPlugin"`
	}
	// Other plugins may give these keys other types. The decoder skips such values and continues.
	_ = json.Unmarshal(conf, &keys)
	n := &Network{mainPlugin: keys.mainPlugin, netnsPath: netnsPath, ifName: ifName}
	switch {
	case keys.Copy != nil:
		n.mainPlugin = *keys.Copy
		n.DeviceID = cmp.Or(keys.DeviceID, n.DeviceID)
		n.inheritsMTU = n.MTU == 0
	case n.Type == "holdfast-quiet":
		n.readBridgeFromPodPort()
	}
	if n.isLinuxBridge() {
		n.Bridge = cmp.Or(n.Bridge, defaultBridge)
	}
	return n
}

// isLinuxBridge reports whether the main plugin is the reference plugin bridge, which OpenShift also installs
// as cnv-bridge.
func (n *Network) isLinuxBridge() bool { return n.Type == "bridge" || n.Type == "cnv-bridge" }

// isLocal reports whether the configuration says that the bridge needs no uplink.
func (n *Network) isLocal() bool {
	return n.LocalBridge || n.IsGateway || n.IsDefaultGateway || n.IPMasq
}

// readBridgeFromPodPort takes the bridge and the VLAN from the kernel, for a configuration of holdfast-quiet
// that lacks the key "mainPlugin".
func (n *Network) readBridgeFromPodPort() {
	port := n.findPodPort()
	if port == nil || port.Attrs().MasterIndex == 0 {
		return
	}
	master, _ := netlink.LinkByIndex(port.Attrs().MasterIndex)
	bridge, ok := master.(*netlink.Bridge)
	if !ok {
		return
	}
	n.Type, n.Bridge = "bridge", bridge.Name
	vlans, _ := netns.Dump(netlink.BridgeVlanList)
	for _, vlan := range vlans[int32(port.Attrs().Index)] {
		if vlan.PortVID() && int(vlan.Vid) != defaultVLANOf(bridge) {
			n.VLAN = int(vlan.Vid)
		}
	}
}

// findPodPort returns the node's end of the pod's veth pair, or nil if the pod has no such interface.
func (n *Network) findPodPort() netlink.Link {
	pod, err := netns.Open(n.netnsPath)
	if err != nil {
		return nil
	}
	defer pod.Close()
	inPod, err := netns.Netlink(pod)
	if err != nil {
		return nil
	}
	defer inPod.Close()
	podEnd, err := inPod.LinkByName(n.ifName)
	if err != nil || podEnd.Type() != "veth" {
		return nil
	}
	port, err := netlink.LinkByIndex(podEnd.Attrs().ParentIndex)
	if err != nil || port.Attrs().ParentIndex != podEnd.Attrs().Index {
		return nil
	}
	// An interface index is unique only within a namespace, so the peer's namespace has to match too.
	if id, err := netlink.GetNetNsIdByFd(int(pod.Fd())); err != nil || id < 0 || id != port.Attrs().NetNsID {
		return nil
	}
	return port
}
