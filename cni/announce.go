package cni

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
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
		// A sysctl is missing if the kernel lacks its IP version. No pod fails for want of an announcement.
		set := func(family, name, value string) {
			_ = os.WriteFile(filepath.Join("/proc/sys/net", family, "conf", ifname, name), []byte(value), 0)
		}
		set("ipv4", "arp_notify", "1")
		set("ipv6", "ndisc_notify", "1")
		if answer.hasIPv6AddressWithoutGateway() {
			// Main plugins wait for duplicate address detection only if there is an IPv6 gateway. Without one,
			// the pod would be Ready for a second or two with an address that it cannot use yet, and nothing
			// would report a duplicate.
			set("ipv6", "accept_dad", "0")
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
