// Package host inspects the host on which the process runs: its interfaces with their addresses, and the
// kernel settings that pods depend on.
package host

import (
	"fmt"
	"net"
	"net/netip"

	"go4.org/netipx"
)

// Interface is a network interface.
type Interface struct {
	Name string
	// Addrs are the interface's addresses with their prefix lengths.
	Addrs []netip.Prefix
}

// Interfaces returns the interfaces that have addresses.
func Interfaces() ([]Interface, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list the interfaces of this machine: %w", err)
	}
	var all []Interface
	for _, link := range links {
		addrs, err := link.Addrs()
		if err != nil {
			continue // The interface has just been removed.
		}
		if p := toPrefixes(addrs); len(p) > 0 {
			all = append(all, Interface{Name: link.Name, Addrs: p})
		}
	}
	return all, nil
}

// Addresses returns the addresses of all interfaces with their prefix lengths. It makes one netlink request,
// whereas [Interfaces] makes one per interface.
func Addresses() ([]netip.Prefix, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	return toPrefixes(all), nil
}

func toPrefixes(addrs []net.Addr) []netip.Prefix {
	all := make([]netip.Prefix, 0, len(addrs))
	for _, addr := range addrs {
		if network, ok := addr.(*net.IPNet); ok {
			if p, ok := netipx.FromStdIPNet(network); ok {
				all = append(all, p)
			}
		}
	}
	return all
}
