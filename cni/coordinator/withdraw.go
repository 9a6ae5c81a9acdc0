package coordinator

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// Withdraw takes an address from a sandbox that must no longer answer for it, in any kind of network. It removes the
// address, and the node's routes that lead it there. It also sets the interface down: the next holder may have the
// same MAC address, and a guest or a runtime with its own network stack sends without the kernel's address.
//
// The caller runs in the node's network namespace. A sandbox that has ended is no error, and one that lacks both the
// interface and the address is: a process may drive its device directly.
func Withdraw(netnsPath, ifName string, addr netip.Addr) error {
	node, pod, err := openNodeAndPod(netnsPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer node.close()
	defer pod.close()
	conn, err := node.nftables()
	if err != nil {
		return err
	}
	defer conn.close()
	// The node's lock keeps [Upkeep] from restoring the route in between.
	return node.disconnect(conn, func() error {
		if err := pod.silence(ifName, addr); err != nil {
			return err
		}
		return node.removeRoutesInto(pod, addr)
	})
}

// silence removes an address from a pod, and sets the interfaces down through which the pod has used it.
func (ns *netnsHandle) silence(ifName string, addr netip.Addr) error {
	now := &netnsSnapshot{}
	if err := ns.readLinks(now); err != nil {
		return fmt.Errorf("read the network state of the pod: %w", err)
	}
	carriers := now.linksThatCarry(ifName, addr)
	if len(carriers) == 0 {
		return fmt.Errorf("the sandbox has neither the interface %s nor the address", ifName)
	}
	for _, l := range carriers {
		for _, a := range l.addrs {
			if a.prefix.Addr() != addr {
				continue
			}
			if err := ns.AddrDel(l.toNetlink(), &netlink.Addr{IPNet: netipx.PrefixIPNet(a.prefix)}); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
				return fmt.Errorf("remove the address from %s: %w", l.name, err)
			}
		}
		if err := ns.setLinkDown(l.toNetlink()); err != nil {
			return err
		}
	}
	return nil
}

// linksThatCarry returns the interface with a name, and those with an address. KubeVirt leaves both to a dummy, and
// makes the real interface a port of the guest's bridge. All such ports count then.
func (s *netnsSnapshot) linksThatCarry(ifName string, addr netip.Addr) []link {
	named := s.link(ifName)
	isBridged := named != nil && named.kind == "dummy"
	return filter(s.links, func(l link) bool {
		hasAddr := slices.ContainsFunc(l.addrs, func(a interfaceAddress) bool { return a.prefix.Addr() == addr })
		return l.name == ifName || hasAddr || isBridged && l.masterIndex != 0 && l.peerNetnsID >= 0
	})
}

// removeRoutesInto removes the node's routes and neighbour entries that lead an address into a pod, whichever plugin
// has made them. Those that lead it to the next holder stay.
func (ns *netnsHandle) removeRoutesInto(pod *netnsHandle, addr netip.Addr) error {
	id, err := ns.GetNetNsIdByFd(int(pod.netns.Fd()))
	if err != nil || id < 0 {
		return err // Without an ID, no interface of the node leads there.
	}
	links, err := netns.Dump(ns.LinkList)
	if err != nil {
		return fmt.Errorf("list the interfaces: %w", err)
	}
	routes, err := netns.Dump(func() ([]netlink.Route, error) {
		toAddr := &netlink.Route{Table: unix.RT_TABLE_UNSPEC, Dst: netipx.PrefixIPNet(hostPrefix(addr))}
		return ns.RouteListFiltered(familyOf(addr).toNetlink(), toAddr, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_DST)
	})
	if err != nil {
		return fmt.Errorf("list the routes: %w", err)
	}
	for _, l := range links {
		if l.Type() != "veth" || l.Attrs().NetNsID != id {
			continue
		}
		index := l.Attrs().Index
		for _, r := range routes {
			if r.LinkIndex != index && !slices.ContainsFunc(r.MultiPath, func(hop *netlink.NexthopInfo) bool { return hop.LinkIndex == index }) {
				continue
			}
			// The kernel reports flags, such as that of a link without carrier, which it refuses in a request.
			entry := &netlink.Route{Table: r.Table, Dst: r.Dst, LinkIndex: r.LinkIndex, Priority: r.Priority, Scope: netlink.SCOPE_NOWHERE}
			if err := ns.RouteDel(entry); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("remove the route to %s from table %d: %w", addr, r.Table, err)
			}
		}
		_ = ns.NeighDel(&netlink.Neigh{LinkIndex: index, IP: addr.AsSlice()}) // The entry may not exist, and has no effect without a route.
	}
	return nil
}
