// Package podlink gives a pod's interface its MAC address and its settings, before the interface sends its first frame.
//
//	podlink.go     applies the settings, and holds IPv6 back until the IPAM ends
//	forwarding.go  turns off the forwarding that a pod inherits from its node
//	routers.go     ranks the default routes that routers advertise
package podlink

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// Settings says how an interface differs from the one that its main plugin has made. The zero value changes nothing.
type Settings struct {
	// MAC is the interface's MAC address, or nil.
	MAC net.HardwareAddr
	// NoSLAAC keeps the kernel from forming addresses in the prefixes that routers advertise (RFC 4862, section 5.5).
	NoSLAAC bool
	// NoDAD makes IPv6 addresses usable at once, also the link-local one. The kernel's duplicate address detection takes
	// up to two seconds. The kernel then asks for routers at once too, so their routes arrive in the midst of the plugins.
	NoDAD bool
	// RouterMetric is the metric of the default routes that routers advertise, or 0. The interface has to work without
	// these routes ([RankRouters]).
	RouterMetric int
	// MayLoseDefaultRoute is set if a later plugin can drop the declared IPv6 default route, so that the interface may
	// need an advertised one after all.
	MayLoseDefaultRoute bool
	// AnnouncesChanges makes the kernel announce the addresses when the interface comes up again, or gets another MAC
	// address.
	AnnouncesChanges bool
	// NoForwarding turns forwarding off in the whole pod.
	NoForwarding bool
}

// ErrSharedMAC means that an interface cannot have a MAC address of its own.
var ErrSharedMAC = errors.New("an ipvlan interface has the MAC address of its node")

// Interface is an interface of a pod. Its methods do nothing without a namespace, which some callers of an IPAM plugin
// lack. They skip the interface if the main plugin creates it only after the IPAM has run.
type Interface struct {
	Netns, Name string
	holdsIPv6   bool
}

// Prepare applies the settings, and turns IPv6 off on the interface until [Interface.ReleaseIPv6].
//
// A probe sets the interface up earlier than its main plugin would, and a conflict can change its settings. With IPv6,
// the kernel would meanwhile send from the link-local address, and ask for routers. Turning IPv6 off also drops what an
// interface that was up already has learned, and the link-local address of its former MAC address.
func (i *Interface) Prepare(s Settings) error {
	return i.inPod(func() error {
		if s.NoForwarding {
			if err := stopForwarding(); err != nil {
				return err
			}
		}
		link, err := netlink.LinkByName(i.Name)
		if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
			return nil
		}
		if err != nil {
			return err
		}
		if err := i.holdIPv6(link); err != nil {
			return err
		}
		return errors.Join(i.setSysctls(s), setMAC(link, s.MAC))
	})
}

// ReleaseIPv6 turns IPv6 on again, if [Interface.Prepare] has turned it off.
func (i *Interface) ReleaseIPv6() error {
	if !i.holdsIPv6 {
		return nil
	}
	i.holdsIPv6 = false
	return i.inPod(func() error { return sysctl.Set(i.setting("ipv6", "disable_ipv6"), "0") })
}

func (i *Interface) inPod(do func() error) error {
	pod, err := netns.Open(i.Netns)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pod.Close()
	if err := pod.Do(func(ns.NetNS) error { return do() }); err != nil {
		return fmt.Errorf("prepare interface %s: %w", i.Name, err)
	}
	return nil
}

func (i *Interface) setting(family, name string) string {
	return sysctl.OfInterface(family, i.Name, name)
}

// holdIPv6 leaves an interface alone that would lose an address of an earlier plugin.
func (i *Interface) holdIPv6(link netlink.Link) error {
	isOff, err := sysctl.Get(i.setting("ipv6", "disable_ipv6"))
	if errors.Is(err, fs.ErrNotExist) || isOff == "1" {
		return nil
	}
	if err != nil {
		return err
	}
	if link.Attrs().RawFlags&unix.IFF_UP != 0 {
		own, err := netns.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(link, netlink.FAMILY_V6) })
		isAssigned := func(a netlink.Addr) bool { return a.Flags&unix.IFA_F_PERMANENT != 0 && a.IP.IsGlobalUnicast() }
		if err != nil || slices.ContainsFunc(own, isAssigned) {
			return err
		}
	}
	i.holdsIPv6 = true
	return sysctl.Set(i.setting("ipv6", "disable_ipv6"), "1")
}

func (i *Interface) setSysctls(s Settings) (err error) {
	if s.NoSLAAC {
		err = sysctl.SetIfPresent(i.setting("ipv6", "autoconf"), "0")
	}
	if s.NoDAD {
		err = errors.Join(err, sysctl.SetIfPresent(i.setting("ipv6", "accept_dad"), "0"))
	}
	if s.RouterMetric != 0 {
		err = errors.Join(err, i.rankRouters(s))
	}
	if s.AnnouncesChanges {
		err = errors.Join(err, sysctl.SetIfPresent(i.setting("ipv4", "arp_notify"), "1"), sysctl.SetIfPresent(i.setting("ipv6", "ndisc_notify"), "1"))
	}
	return err
}

func setMAC(link netlink.Link, mac net.HardwareAddr) error {
	if mac == nil || slices.Equal(link.Attrs().HardwareAddr, mac) {
		return nil
	}
	err := ErrSharedMAC
	if link.Type() != "ipvlan" {
		err = netlink.LinkSetHardwareAddr(link, mac)
	}
	if err != nil {
		return fmt.Errorf("set the MAC address %s: %w", mac, err)
	}
	return nil
}
