package keeper

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// newAddressAge is the age up to which a notification may be an address's first. Duplicate address detection delays it.
const newAddressAge = 10 * time.Second

// watchPods records the addresses that appear and disappear in pods, and the routes that pods learn, until ctx ends.
func (k *Keeper) watchPods(ctx context.Context) error {
	conn, err := subscribe(unix.NETLINK_ROUTE, []uint32{unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV6_ROUTE},
		[]bpf.Instruction{bpf.RetConstant{Val: bpfAcceptWholeMessage}})
	if err == nil {
		// Notifications then also come from every network namespace that an interface of the node leads to.
		err = conn.SetOption(netlink.ListenAllNSID, true)
	}
	if err != nil { // The container may lack the capability NET_BROADCAST.
		k.Print(fmt.Sprintf("watch the addresses in pods: %v: those that pods add or learn are noticed late", err))
		return nil
	}
	return receiveNotifications(ctx, conn, func(messages ...netlink.Message) {
		k.mu.Lock()
		defer k.mu.Unlock()
		learned := len(messages) == 0
		for _, m := range messages {
			if m.Header.Type == unix.RTM_NEWROUTE || m.Header.Type == unix.RTM_DELROUTE {
				learned = learned || isAdvertisedRoute(m.Data)
				continue
			}
			a, gone := parseAddressMessage(m.Data), m.Header.Type == unix.RTM_DELADDR
			// Each advertisement renews the lifetime of a learned address, and so causes a notification.
			if isRenewal := a.expires && !gone && a.age > newAddressAge; a.addr.IsValid() && !isRenewal {
				k.records.Readdressed = append(k.records.Readdressed, coordinator.Readdressed{Addr: a.addr, Gone: gone})
				learned = learned || a.expires
				clock.Wake(k.podsChanged)
			}
		}
		if learned {
			k.records.Learned = true
			clock.Wake(k.podsChanged)
		}
	})
}

// addressMessage is a notification about an address. addr is the zero Addr unless the address has global scope.
type addressMessage struct {
	addr netip.Addr
	// expires is set for an IPv6 address with a lifetime. age is the time from its creation to its last update.
	expires bool
	age     time.Duration
}

// parseAddressMessage decodes a struct ifaddrmsg followed by attributes.
func parseAddressMessage(data []byte) (m addressMessage) {
	if len(data) < unix.SizeofIfAddrmsg || data[3] != unix.RT_SCOPE_UNIVERSE {
		return m
	}
	m.expires = data[0] == unix.AF_INET6 && data[2]&unix.IFA_F_PERMANENT == 0
	attributes, err := netlink.NewAttributeDecoder(data[unix.SizeofIfAddrmsg:])
	for err == nil && attributes.Next() {
		switch kind, value := attributes.Type(), attributes.Bytes(); {
		case kind == unix.IFA_LOCAL, kind == unix.IFA_ADDRESS && !m.addr.IsValid():
			m.addr, _ = netip.AddrFromSlice(value)
		case kind == unix.IFA_CACHEINFO && len(value) >= unix.SizeofIfaCacheinfo:
			created, updated := binary.NativeEndian.Uint32(value[8:]), binary.NativeEndian.Uint32(value[12:])
			m.age = time.Duration(updated-created) * 10 * time.Millisecond
		}
	}
	return m
}

// isAdvertisedRoute reports whether a struct rtmsg with its attributes is about a route that a router has advertised.
// That to a prefix has the kernel's own protocol, and is known by its lifetime.
func isAdvertisedRoute(data []byte) bool {
	const expiresOffset = 8 // This is the field rta_expires of a struct rta_cacheinfo.
	if len(data) < unix.SizeofRtMsg {
		return false
	}
	attributes, err := netlink.NewAttributeDecoder(data[unix.SizeofRtMsg:])
	for err == nil && data[5] == unix.RTPROT_KERNEL && attributes.Next() {
		if value := attributes.Bytes(); attributes.Type() == unix.RTA_CACHEINFO && len(value) >= expiresOffset+4 {
			return binary.NativeEndian.Uint32(value[expiresOffset:]) != 0
		}
	}
	return data[5] == unix.RTPROT_RA
}
