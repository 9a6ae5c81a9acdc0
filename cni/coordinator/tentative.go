package coordinator

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"
)

// Main plugins wait for duplicate address detection only if there is an IPv6 gateway. Without one, the pod would be
// ready for a second or two with an address that it cannot use, and nothing would report a duplicate. Turning the
// detection off for the interface is no cure: the kernel would ask for routers at once, and their routes would
// arrive in the midst of the plugins.

// tentativeAddress is an address that is added again, without the detection.
type tentativeAddress struct {
	prefix netip.Prefix
	// isRouted is false if an earlier plugin, such as sbr, has taken the route to the subnet out of the main table.
	isRouted bool
}

func (p *interfacePlanner) planTentativeAddresses() {
	if p.running != nil {
		return
	}
	for _, a := range p.nic.globalAddrsOf(ipv6) {
		if a.tentative && !a.duplicate {
			isRouted := slices.ContainsFunc(p.pod.routesOf(unix.RT_TABLE_MAIN, p.ifName, ipv6), func(r route) bool { return r.destination == a.prefix.Masked() })
			p.plan.tentative = append(p.plan.tentative, tentativeAddress{a.prefix, isRouted})
		}
	}
}

// makeUsable adds tentative addresses again. The interface keeps its IPv6 routes meanwhile.
func makeUsable(pod *netnsHandle, nic *link, addrs []tentativeAddress) error {
	for _, a := range addrs {
		addr := &netlink.Addr{IPNet: netipx.PrefixIPNet(a.prefix)}
		err := pod.AddrDel(nic.toNetlink(), addr)
		if addr.Flags = unix.IFA_F_NODAD; !a.isRouted {
			addr.Flags |= unix.IFA_F_NOPREFIXROUTE
		}
		if err == nil {
			err = pod.AddrAdd(nic.toNetlink(), addr)
		}
		if err != nil {
			return fmt.Errorf("end the duplicate address detection of %s: %w", a.prefix.Addr(), err)
		}
	}
	return nil
}
