// Package sriov finds the node's interface to which an SR-IOV virtual function belongs. A NIC, the physical
// function, provides virtual functions as additional devices on the PCI bus. Each virtual function can be the
// interface of a pod.
package sriov

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// Devices is the sysfs directory of PCI devices. The subdirectory of a virtual function has a symlink physfn
// to its physical function (Documentation/ABI/testing/sysfs-bus-pci).
const Devices = "/sys/bus/pci/devices"

// ErrNoFunction means that a device is not a virtual function, or that the
// interface of its physical function is not on this node.
var ErrNoFunction = errors.New("not a virtual function of an interface of this node")

// Master is the node's network interface for an SR-IOV physical function.
type Master struct {
	// Name is the name of the interface. A NIC with several ports behind one function has several names,
	// separated by commas.
	Name string
	// Addresses are the addresses of the interface, without link-local ones.
	Addresses []netip.Prefix
}

// MasterOf returns the node's interface to which an SR-IOV virtual function belongs. The parameter address is
// the virtual function's PCI address, such as 0000:18:00.2. The parameter devices is the directory [Devices],
// or a copy of it. The caller must be in the node's network namespace.
func MasterOf(devices, address string) (Master, error) {
	// The address is validated because it becomes part of a path.
	if !regexp.MustCompile(`^[0-9a-fA-F]{4,8}:[0-9a-fA-F]{2}:[0-9a-fA-F]{2}\.[0-7]$`).MatchString(address) {
		return Master{}, fmt.Errorf("%w: %q is not a PCI address like 0000:18:00.2", ErrNoFunction, address)
	}
	entries, err := os.ReadDir(filepath.Join(devices, address, "physfn", "net"))
	if errors.Is(err, os.ErrNotExist) {
		return Master{}, fmt.Errorf("%w: device %s has no physfn/net in %s", ErrNoFunction, address, devices)
	}
	if err != nil {
		return Master{}, fmt.Errorf("find the physical function of %s: %w", address, err)
	}
	var names []string
	var m Master
	for _, entry := range entries {
		link, err := netlink.LinkByName(entry.Name())
		if _, gone := errors.AsType[netlink.LinkNotFoundError](err); gone {
			continue // The interface is in another namespace.
		}
		var addrs []netlink.Addr
		if err == nil {
			addrs, err = netns.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(link, netlink.FAMILY_ALL) })
		}
		if err != nil {
			return Master{}, fmt.Errorf("read the addresses of %s, the physical function of %s: %w", entry.Name(), address, err)
		}
		names = append(names, entry.Name())
		for _, a := range addrs {
			if p, ok := netipx.FromStdIPNet(a.IPNet); ok && !p.Addr().IsLinkLocalUnicast() {
				m.Addresses = append(m.Addresses, p)
			}
		}
	}
	if len(names) == 0 {
		return Master{}, fmt.Errorf("%w: the physical function of %s has no interface here", ErrNoFunction, address)
	}
	m.Name = strings.Join(names, ", ")
	return m, nil
}
