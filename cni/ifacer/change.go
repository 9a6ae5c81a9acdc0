//go:build linux

package ifacer

import (
	"errors"
	"fmt"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// This file has every change that the plugin makes to a node. Each change records how it is undone.

func (n *nodeNetns) undoChanges() (err error) {
	for _, undo := range slices.Backward(n.undo) {
		err = errors.Join(err, undo())
	}
	n.undo = nil
	return err
}

// addLink creates a link that is down. The link serves pods, so the node takes no IPv6 addresses and routes from the
// routers on it, and has a link-local address there only if needsLinkLocal is set.
func (n *nodeNetns) addLink(link netlink.Link, needsLinkLocal bool) error {
	if err := n.netlink.LinkAdd(link); err != nil {
		return err
	}
	n.undo = append(n.undo, func() error { return n.netlink.LinkDel(link) })
	name := link.Attrs().Name
	return n.namespace.Do(func(ns.NetNS) error {
		err := sysctl.SetIfPresent(sysctl.OfInterface("ipv6", name, "accept_ra"), "0")
		if err != nil || needsLinkLocal {
			return err
		}
		return sysctl.SetIfPresent(sysctl.OfInterface("ipv6", name, "addr_gen_mode"), "1") // Mode 1 generates no address.
	})
}

// removeDriversBond removes the empty bond that the bonding driver has created by itself.
func (n *nodeNetns) removeDriversBond(bond netlink.Link) error {
	if err := n.netlink.LinkDel(bond); err != nil {
		return syscallError("remove the empty "+driversBondName, err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.Index, attrs.MTU = driversBondName, bond.Attrs().Index, bond.Attrs().MTU
	n.undo = append(n.undo, func() error { return n.netlink.LinkAdd(netlink.NewLinkBond(attrs)) })
	return nil
}

func (n *nodeNetns) setLinkUp(link netlink.Link) error {
	if isUp(link) {
		return nil
	}
	if err := n.netlink.LinkSetUp(link); err != nil {
		return syscallError("set "+link.Attrs().Name+" up", err)
	}
	n.undo = append(n.undo, func() error { return n.netlink.LinkSetDown(link) })
	return nil
}

// enslave adds a member to the bond. The kernel accepts only interfaces that are down, and sets them up.
func (n *nodeNetns) enslave(bond, member netlink.Link) error {
	attrs := member.Attrs()
	if attrs.MasterIndex == bond.Attrs().Index {
		return nil
	}
	addrs, err := netns.Dump(func() ([]netlink.Addr, error) { return n.netlink.AddrList(member, netlink.FAMILY_V6) })
	if err != nil {
		return syscallError("list the addresses of "+attrs.Name, err)
	}
	if err := n.netlink.LinkSetDown(member); err != nil {
		return syscallError("set "+attrs.Name+" down", err)
	}
	n.undo = append(n.undo, func() error { return n.restoreMember(member, addrs) })
	if err := n.netlink.LinkSetMaster(member, bond); err != nil {
		return syscallError(fmt.Sprintf("add %s to the bond %s", attrs.Name, bond.Attrs().Name), err)
	}
	// The kernel restores the member's MTU and MAC address, and leaves it down.
	n.undo = append(n.undo, func() error { return n.netlink.LinkSetNoMaster(member) })
	return nil
}

// restoreMember sets an interface up if it was up, and gives it the link-local addresses that it lost when it went down.
func (n *nodeNetns) restoreMember(member netlink.Link, addrs []netlink.Addr) (err error) {
	if isUp(member) {
		err = n.netlink.LinkSetUp(member)
	}
	for _, addr := range addrs {
		if !addr.IP.IsLinkLocalUnicast() {
			continue
		}
		again := netlink.Addr{IPNet: addr.IPNet, Flags: addr.Flags & (unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE)}
		if failed := n.netlink.AddrAdd(member, &again); !errors.Is(failed, unix.EEXIST) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
