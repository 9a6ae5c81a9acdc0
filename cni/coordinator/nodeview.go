package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// A node has an interface, routes and neighbours for each of its pods, and a full snapshot costs more with every
// pod. An ADD therefore reads only the part of the node's state that concerns its own pod, and a DEL adds only the
// coordinator's routes to that.

// readSnapshotForPod returns the part of the node's state from which the interface nic of a pod is planned:
//
//   - the interfaces that have a global address, with only their names and addresses,
//   - the node's end of the link to the pod, and its bridge,
//   - the main table's routes that cover an address of nic,
//   - all rules,
//   - the neighbour entries that the node may have for the addresses of nic.
//
// The function passes vethName and firstNIC to readPodPort. nic is nil if the pod lacks the interface.
func (ns *netnsHandle) readSnapshotForPod(vethName string, firstNIC, nic *link) (*netnsSnapshot, error) {
	s := &netnsSnapshot{}
	if err := ns.readPodPort(s, vethName, firstNIC); err != nil {
		return nil, err
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a socket for the names of interfaces: %w", err)
	}
	defer unix.Close(socket)
	nameOf := func(index int) string { return s.addLinkName(socket, index) }
	addrs, err := ns.listAddresses()
	if err != nil {
		return nil, err
	}
	for _, a := range addrs {
		// A pod's gateway may be a link-local address of the bridge, which the snapshot contains already.
		isNeeded := a.IP.IsGlobalUnicast() || s.linkByIndex(a.LinkIndex) != nil
		if isNeeded && nameOf(a.LinkIndex) != "" {
			s.linkByIndex(a.LinkIndex).addAddress(a)
		}
	}
	if nic != nil {
		for _, f := range ipFamilies() {
			if err := ns.readPathsTo(s, f, nic.globalAddrsOf(f), nameOf); err != nil {
				return nil, err
			}
		}
	}
	slices.SortFunc(s.links, func(a, b link) int { return a.index - b.index })
	return s, ns.readRules(s)
}

// readPodPort reads the node's interfaces that may lead to a pod, without their addresses: the interface vethName,
// the peer of the pod's first interface, and the bridge of that peer. firstNIC may be nil.
func (ns *netnsHandle) readPodPort(s *netnsSnapshot, vethName string, firstNIC *link) error {
	veth, err := linkByNameOrNil(ns, vethName)
	if err != nil {
		return err
	}
	if veth != nil {
		s.putLink(linkFromNetlink(veth))
	}
	if firstNIC == nil {
		return nil
	}
	peer, err := ns.readLink(s, firstNIC.peerIndex)
	if err == nil && peer != nil {
		_, err = ns.readLink(s, peer.masterIndex)
	}
	return err
}

// readLink adds the interface with an index to the snapshot and returns it, or returns nil if there is none.
func (ns *netnsHandle) readLink(s *netnsSnapshot, index int) (*link, error) {
	if index == 0 {
		return nil, nil
	}
	l, err := ns.LinkByIndex(index)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the interface with index %d: %w", index, err)
	}
	s.putLink(linkFromNetlink(l))
	return s.linkByIndex(index), nil
}

// readPathsTo reads the main table's routes that cover a pod's addresses of one IP family. The kernel cannot list
// the neighbour entries of one address, so the snapshot gets an entry for each interface on which the node may have
// resolved the address: the interfaces of these routes, and the interface that the node uses for the address now.
// A plan can then remove these entries.
func (ns *netnsHandle) readPathsTo(s *netnsSnapshot, f ipFamily, addrs []interfaceAddress, nameOf func(int) string) error {
	if len(addrs) == 0 {
		return nil
	}
	main, err := ns.listRoutes(f, netlink.Route{Table: unix.RT_TABLE_MAIN})
	if err != nil {
		return err
	}
	for _, a := range addrs {
		addr := a.prefix.Addr()
		paths := &netnsSnapshot{}
		paths.addRoutes(filter(main, func(r netlink.Route) bool { return destinationOf(r).Contains(addr) }), nameOf)
		s.routes = union(s.routes, paths.routes)
		present, _ := ns.RouteGet(addr.AsSlice()) // The lookup fails if the node has no route to the address.
		paths.addRoutes(present, nameOf)
		for _, r := range paths.routes {
			if n := (neighbour{dev: r.dev, addr: addr}); r.dev != "" && !slices.Contains(s.neighbours, n) {
				s.neighbours = append(s.neighbours, n)
			}
		}
	}
	return nil
}

// readCoordinatorRoutes reads the coordinator's routes in all tables. A route has the name of its interface only
// if the snapshot contains that interface.
func (ns *netnsHandle) readCoordinatorRoutes(s *netnsSnapshot) error {
	for _, f := range ipFamilies() {
		routes, err := ns.listRoutes(f, netlink.Route{Protocol: coordinatorRouteProtocol})
		if err != nil {
			return err
		}
		s.addRoutes(routes, s.linkName)
	}
	return nil
}

// listRoutes returns the unicast routes of an IP family that have the table and the protocol of the pattern. A
// zero field matches all routes.
func (ns *netnsHandle) listRoutes(f ipFamily, pattern netlink.Route) ([]netlink.Route, error) {
	// With strict checking, the kernel applies the filter, and otherwise only the library does. Kernels before 4.20
	// lack the option. The option cannot stay on, because the library's other dumps fail the check.
	_ = ns.SetStrictCheck(true)
	defer ns.SetStrictCheck(false)
	pattern.Type = unix.RTN_UNICAST
	fields := uint64(netlink.RT_FILTER_TABLE | netlink.RT_FILTER_TYPE)
	if pattern.Protocol != 0 {
		fields |= netlink.RT_FILTER_PROTOCOL
	}
	routes, err := netns.Dump(func() ([]netlink.Route, error) { return ns.RouteListFiltered(f.toNetlink(), &pattern, fields) })
	if err != nil && !errors.Is(err, unix.ENOENT) { // The kernel creates a table with its first route.
		return nil, fmt.Errorf("list the routes: %w", err)
	}
	return routes, nil
}

// addLinkName adds an interface with only its index and name, unless the snapshot contains it. It returns the name,
// or "" if the interface is gone. socket is any socket of the node's namespace. Some network plugins give the node's
// end of each pod's link an address, and an ioctl costs a small part of a netlink request.
func (s *netnsSnapshot) addLinkName(socket, index int) string {
	if name := s.linkName(index); name != "" {
		return name
	}
	var request unix.Ifreq
	request.SetUint32(uint32(index))
	if unix.IoctlIfreq(socket, unix.SIOCGIFNAME, &request) != nil {
		return ""
	}
	s.links = append(s.links, link{index: index, name: request.Name()})
	return request.Name()
}
