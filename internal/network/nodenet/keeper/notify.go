package keeper

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// The BPF filters use these constants. The offsets refer to a notification, a struct nlmsghdr followed by a
// struct rtmsg. bpfAcceptWholeMessage is the return value that accepts a whole message.
const (
	netlinkMessageTypeOffset   = 4
	netlinkRouteProtocolOffset = 16 + 5
	bpfAcceptWholeMessage      = 1 << 16
)

// bpfMessageType returns the value that a BPF filter loads for a netlink message type. Netlink uses host byte
// order, but BPF loads in network byte order.
func bpfMessageType(t uint16) uint32 {
	return uint32(binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, t)))
}

// subscribe returns a netlink socket that receives the notifications of a family's multicast groups. program selects
// the relevant ones. The kernel applies it, so dropped notifications cost nothing. This matters because the
// neighbours of a large network and the rules of kube-proxy change all the time.
func subscribe(family int, groups []uint32, program []bpf.Instruction) (*netlink.Conn, error) {
	filter, err := bpf.Assemble(program)
	if err != nil {
		return nil, err
	}
	conn, err := netlink.Dial(family, nil)
	if err != nil {
		return nil, err
	}
	err = conn.SetBPF(filter)
	for _, group := range groups {
		err = errors.Join(err, conn.JoinGroup(group))
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// subscribeToRouting selects changes of links, addresses, rules, routes and the sysctls of interfaces, and
// deleted neighbours. It omits the routes that this package adds.
func subscribeToRouting() (*netlink.Conn, error) {
	return subscribe(unix.NETLINK_ROUTE, []uint32{
		unix.RTNLGRP_LINK, unix.RTNLGRP_NEIGH, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR,
		unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE,
		unix.RTNLGRP_IPV4_NETCONF, unix.RTNLGRP_IPV6_NETCONF,
	}, []bpf.Instruction{
		bpf.LoadAbsolute{Off: netlinkMessageTypeOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: bpfMessageType(unix.RTM_NEWNEIGH), SkipTrue: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: bpfMessageType(unix.RTM_NEWROUTE), SkipTrue: 2},
		bpf.LoadAbsolute{Off: netlinkRouteProtocolOffset, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: RouteProtocolNumber, SkipTrue: 1},
		bpf.RetConstant{Val: bpfAcceptWholeMessage},
		bpf.RetConstant{Val: 0},
	})
}

// subscribeToNftables selects the notification that ends each nftables transaction.
func subscribeToNftables() (*netlink.Conn, error) {
	return subscribe(unix.NETLINK_NETFILTER, []uint32{unix.NFNLGRP_NFTABLES}, []bpf.Instruction{
		bpf.LoadAbsolute{Off: netlinkMessageTypeOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: bpfMessageType(unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_NEWGEN), SkipTrue: 1},
		bpf.RetConstant{Val: bpfAcceptWholeMessage},
		bpf.RetConstant{Val: 0},
	})
}

// receiveNotifications passes the notifications from conn to handle, until ctx ends. At the start and after a
// buffer overflow, it calls handle without messages, which means that any notification may have been missed.
func receiveNotifications(ctx context.Context, conn *netlink.Conn, handle func(...netlink.Message)) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	handle()
	for {
		messages, err := conn.Receive()
		if ctx.Err() != nil {
			return nil
		} else if err != nil && !errors.Is(err, unix.ENOBUFS) {
			return fmt.Errorf("watch the routing of the node: %w", err)
		}
		handle(messages...)
	}
}

// wakeAffectedReconcileLoops wakes the reconcile loop for local pods, the loop for routes to other nodes, or both,
// depending on what the netlink messages may affect. A call without messages wakes both loops. Local pods
// depend on the coordinator plugin's routes. They also depend on the default routes, which determine the
// node's source address. A changed rule or sysctl also wakes the node's checks.
func (k *Keeper) wakeAffectedReconcileLoops(messages ...netlink.Message) {
	if len(messages) == 0 {
		clock.Wake(k.podsChanged)
		clock.Wake(k.routesChanged)
	}
	for _, m := range messages {
		switch m.Header.Type {
		case unix.RTM_NEWNETCONF:
			clock.Wake(k.checks.wake)
			continue
		case unix.RTM_NEWRULE, unix.RTM_DELRULE:
			clock.Wake(k.checks.wake)
		}
		if m.Header.Type != unix.RTM_NEWROUTE && m.Header.Type != unix.RTM_DELROUTE {
			clock.Wake(k.podsChanged)
			continue
		}
		destination, table, protocol := parseRouteMessage(m.Data)
		if protocol == coordinator.Protocol || !destination.IsValid() {
			clock.Wake(k.podsChanged)
		}
		if table == unix.RT_TABLE_MAIN && k.routes.needsSyncAfterRouteChange(destination, protocol) {
			clock.Wake(k.routesChanged)
		}
	}
}

// parseRouteMessage decodes a netlink route notification, a struct rtmsg followed by attributes. For a
// default route, the destination is the zero Prefix.
func parseRouteMessage(data []byte) (destination netip.Prefix, table, protocol int) {
	length, table, protocol := int(data[1]), int(data[4]), int(data[5])
	attributes, err := netlink.NewAttributeDecoder(data[unix.SizeofRtMsg:])
	for err == nil && attributes.Next() {
		if attributes.Type() == unix.RTA_DST {
			addr, _ := netip.AddrFromSlice(attributes.Bytes())
			destination = netip.PrefixFrom(addr, length)
		}
	}
	return destination, table, protocol
}
