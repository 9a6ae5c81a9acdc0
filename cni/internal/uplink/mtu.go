package uplink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

const (
	// defaultPortMTU is the MTU of a veth pair for which the main plugin's configuration has none.
	defaultPortMTU = 1500
	// maxBridgeMTU is the highest MTU that the kernel accepts for a bridge.
	maxBridgeMTU = 65535
	// maxRaiseRounds limits how often raiseContainerPorts looks for ports that other pods have added meanwhile.
	maxRaiseRounds = 20
)

// KeepBridgeMTU keeps the pod's port from lowering the MTU of its bridge, which follows the lowest MTU among
// the bridge's ports. It does nothing in other types of networks.
//
// Before the main plugin has run, it protects the bridge from the coming port. Afterwards, it raises the port's
// MTU, unless the network has its own.
func (n *Network) KeepBridgeMTU(ctx context.Context) (err error) {
	switch {
	case n.isLinuxBridge():
		err = n.keepLinuxBridgeMTU()
	case n.Type == "ovs" && n.MTU == 0:
		err = n.raiseOVSPort(ctx)
	}
	if err != nil {
		return fmt.Errorf("keep the MTU of bridge %s: %w", n.Bridge, err)
	}
	return nil
}

func (n *Network) keepLinuxBridgeMTU() error {
	node, err := ns.GetCurrentNS()
	if err != nil {
		return err
	}
	defer node.Close()
	// The lock keeps other plugin processes from reading the MTU between the two steps of fixBridgeMTU.
	if err := netns.Lock(node); err != nil {
		return err
	}
	bridge, err := netlink.LinkByName(n.Bridge)
	if err != nil || bridge.Type() != "bridge" {
		return nil // The plugin bridge creates the bridge, or reports the error.
	}
	port := n.findPodPort()
	switch {
	case port == nil && bridge.Attrs().MTU > cmp.Or(n.MTU, defaultPortMTU):
		return fixBridgeMTU(bridge)
	case port == nil, n.MTU > 0:
		return nil
	}
	mtu, err := n.raiseContainerPorts(bridge.Attrs().Index)
	if err != nil || !n.inheritsMTU || mtu == defaultPortMTU {
		return err
	}
	if err := netlink.LinkSetMTU(port, max(mtu, defaultPortMTU)); err != nil {
		return err
	}
	return ns.WithNetNSPath(n.netnsPath, func(ns.NetNS) error {
		podEnd, err := netlink.LinkByName(n.ifName)
		if err != nil {
			return err
		}
		return netlink.LinkSetMTU(podEnd, mtu)
	})
}

// fixBridgeMTU stops a bridge's MTU from following its ports. Even a short drop would do lasting harm, because
// the kernel lowers the VLAN and macvlan interfaces on top of the bridge too, and never raises them again.
//
// The kernel keeps an MTU that a user has set (BROPT_MTU_SET_BY_USER), but ignores a request for the present
// value. So the MTU is first raised by one byte.
func fixBridgeMTU(bridge netlink.Link) error {
	mtu := bridge.Attrs().MTU
	if mtu >= maxBridgeMTU {
		return nil
	}
	return errors.Join(netlink.LinkSetMTU(bridge, mtu+1), netlink.LinkSetMTU(bridge, mtu))
}

// raiseContainerPorts undoes the effect of ports with the default MTU on a bridge, by raising them to the MTU of
// the uplinks. The interfaces inside the pods stay as they are. The result is the highest MTU that both the bridge
// and all its uplinks allow.
//
// The ports of other pods are raised too. Otherwise they would hold the bridge's MTU down, and that could not be
// distinguished from an MTU that the administrator has set.
func (n *Network) raiseContainerPorts(bridgeIndex int) (mtu int, err error) {
	for round := range maxRaiseRounds {
		// The bridge is read first, so that a port that has lowered its MTU is in the list.
		bridge, err := netlink.LinkByIndex(bridgeIndex)
		if err != nil {
			return 0, err
		}
		ports, err := listPorts(bridge)
		if err != nil {
			return 0, err
		}
		n.seenUplinks = slices.DeleteFunc(slices.Clone(ports), isGuestPort)
		uplinkMTU := lowestMTU(n.seenUplinks)
		mtu = min(bridge.Attrs().MTU, cmp.Or(uplinkMTU, maxBridgeMTU))
		if mtu > defaultPortMTU && round > 0 {
			return mtu, fixBridgeMTU(bridge) // The next pod does not lower the bridge even for a moment.
		}
		low := slices.DeleteFunc(ports, func(p netlink.Link) bool { return !isContainerPort(p) || p.Attrs().MTU != defaultPortMTU })
		if mtu != defaultPortMTU || uplinkMTU <= defaultPortMTU || len(low) == 0 {
			break
		}
		for _, port := range low {
			// A port disappears when its pod ends.
			if err := netlink.LinkSetMTU(port, uplinkMTU); err != nil && !errors.Is(err, unix.ENODEV) {
				return 0, fmt.Errorf("raise the MTU of port %s: %w", port.Attrs().Name, err)
			}
		}
	}
	return mtu, nil
}

// raiseOVSPort raises the pod's port to the MTU of the uplinks of its Open vSwitch bridge. The interface inside
// the pod stays as it is.
func (n *Network) raiseOVSPort(ctx context.Context) error {
	port := n.findPodPort()
	if port == nil {
		return nil
	}
	interfaces, _ := n.listOVSInterfaces(ctx) // Without the database, no uplink is known.
	var uplinks []netlink.Link
	for _, i := range interfaces {
		if link, err := netlink.LinkByName(i.Name); err == nil && i.isKernelInterface() && !isGuestPort(link) {
			uplinks = append(uplinks, link)
		}
	}
	if mtu := lowestMTU(uplinks); mtu > port.Attrs().MTU {
		return netlink.LinkSetMTU(port, mtu)
	}
	return nil
}

// lowestMTU returns the lowest MTU of the links, or 0 if there are none.
func lowestMTU(links []netlink.Link) int {
	if len(links) == 0 {
		return 0
	}
	return slices.MinFunc(links, func(a, b netlink.Link) int { return a.Attrs().MTU - b.Attrs().MTU }).Attrs().MTU
}
