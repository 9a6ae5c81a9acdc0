package cni

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// prepareAnnouncements makes the link learn the interface's addresses, whichever main plugin configures them,
// because neighbours may still cache the MAC address of an earlier pod. It does nothing for a virtual machine,
// which may still run on another node, or if the main plugin has not created the interface yet.
func prepareAnnouncements(ctx context.Context, netnsPath, ifname string, answer *AddResult) error {
	if answer.Machine {
		return nil
	}
	pod, err := netns.Open(netnsPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Some callers of an IPAM plugin have no network namespace.
	}
	if err != nil {
		return err
	}
	defer pod.Close()
	isRunning := false
	err = pod.Do(func(ns.NetNS) error {
		link, err := netlink.LinkByName(ifname)
		if err != nil {
			return nil
		}
		isRunning = link.Attrs().Flags&net.FlagRunning != 0
		// No pod fails for want of an announcement, so errors are ignored.
		_ = sysctl.Set(sysctl.OfInterface("ipv4", ifname, "arp_notify"), "1")
		_ = sysctl.Set(sysctl.OfInterface("ipv6", ifname, "ndisc_notify"), "1")
		if answer.hasIPv6AddressWithoutGateway() {
			// Main plugins wait for duplicate address detection only if there is an IPv6 gateway. Without one,
			// the pod would be Ready for a second or two with an address that it cannot use yet, and nothing
			// would report a duplicate.
			_ = sysctl.Set(sysctl.OfInterface("ipv6", ifname, "accept_dad"), "0")
		}
		return nil
	})
	if err != nil || !isRunning {
		return err
	}
	// The kernel announces an IPv4 address only when its interface comes up.
	var own []netip.Addr
	for _, a := range answer.Addresses {
		if a.Prefix.Addr().Is4() && !a.ConflictDetection && !a.GatewayDetection {
			own = append(own, a.Prefix.Addr())
		}
	}
	if len(own) == 0 {
		return nil
	}
	if err := detect.Announce(ctx, netnsPath, ifname, own, nil); !errors.Is(err, detect.ErrNoNeighbours) {
		return err
	}
	return nil
}

func (r *AddResult) hasIPv6AddressWithoutGateway() bool {
	return slices.ContainsFunc(r.Addresses, func(a Address) bool { return a.Prefix.Addr().Is6() && !a.Gateway.IsValid() })
}
