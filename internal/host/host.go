// Package host looks at the machine on which the process runs: its interfaces with their addresses,
// and the kernel settings that pods depend on.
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
	// Addrs are its addresses with their networks.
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
			continue // the interface has just gone
		}
		if p := prefixes(addrs); len(p) > 0 {
			all = append(all, Interface{Name: link.Name, Addrs: p})
		}
	}
	return all, nil
}

// Addresses returns the addresses of all interfaces with their networks. It is one request to the kernel,
// unlike [Interfaces], which makes one for each.
func Addresses() ([]netip.Prefix, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this machine: %w", err)
	}
	return prefixes(all), nil
}

func prefixes(addrs []net.Addr) []netip.Prefix {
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
