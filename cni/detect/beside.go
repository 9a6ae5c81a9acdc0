package detect

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// Nearly all the time of a probe is the wait for an answer that does not come. The plugins that follow the IPAM take
// as long, so the two can overlap. The IPAM has the kernel resolve the pod's future address. A pod without any IPv4
// address asks from 0.0.0.0, which makes the request a probe. The kernel writes an answer into its neighbour table,
// also after the interface has got the address, and a later plugin reads it there. No packet socket is needed,
// whose closing takes up to 20 ms before Linux 6.9.
//
// That does not work for IPv6, where the kernel drops advertisements of its own addresses, nor for ipvlan, which
// receives no answer to a probe.

// Begin sets the interface up, and lets the kernel send the probe for an IPv4 address. It reports false if that is not
// possible here, or if a host has answered at once. The caller then needs [Probe]. Otherwise it has to call [Answered]
// before it announces the address, or changes the MAC address.
func Begin(ctx context.Context, path, ifname string, addr netip.Addr) (begun bool, err error) {
	err = withProber(ctx, "probe for an address on", path, ifname, func(s *prober) error {
		own, err := s.addresses(netlink.FAMILY_V4)
		hasSource := slices.ContainsFunc(own, func(a netlink.Addr) bool { return !a.IP.IsLoopback() })
		if err != nil || hasSource || !addr.Is4() || s.link.Type() != "macvlan" {
			return err
		}
		entry := &netlink.Neigh{LinkIndex: s.link.Attrs().Index, IP: addr.AsSlice(), Flags: netlink.NTF_USE}
		if s.kernel.NeighSet(entry) != nil {
			return nil // The node's neighbour table may be full.
		}
		_, answer, err := s.neighbourEntry(addr)
		if begun = answer == nil; err != nil || begun {
			return err
		}
		return s.kernel.NeighDel(entry)
	})
	return begun, err
}

// Answered ends the probe of [Begin], and returns the MAC address of the host that has answered it. That host is only a
// suspect ([Target.Suspect]). The result is nil if no host has answered, or if no probe was begun.
func Answered(path, ifname string, addr netip.Addr) (net.HardwareAddr, error) {
	s, err := openProber(path, ifname)
	if err != nil {
		return nil, fmt.Errorf("read the answer to the probe on %s: %w", ifname, err)
	}
	defer s.close()
	begun, answer, err := s.neighbourEntry(addr)
	if begun {
		// The kernel would repeat the request, now from the pod's address.
		err = s.kernel.NeighDel(&netlink.Neigh{LinkIndex: s.link.Attrs().Index, IP: addr.AsSlice()})
	}
	if err != nil {
		return nil, fmt.Errorf("read the answer to the probe on %s: %w", ifname, err)
	}
	return answer, nil
}

// neighbourEntry reports whether the interface has an entry for an IPv4 address, and returns its MAC address or nil.
func (s *prober) neighbourEntry(addr netip.Addr) (exists bool, mac net.HardwareAddr, err error) {
	entries, err := netns.Dump(func() ([]netlink.Neigh, error) { return s.kernel.NeighList(s.link.Attrs().Index, netlink.FAMILY_V4) })
	for _, e := range entries {
		if e.IP.Equal(addr.AsSlice()) {
			return true, e.HardwareAddr, err
		}
	}
	return false, nil, err
}
