package coordinator

import (
	"errors"
	"io/fs"
	"net/netip"
	"strconv"

	kernel "github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// planSysctls plans the sysctls of the pod and the node. Sysctls for all interfaces (conf/all) are set only
// in the pod. On the node, only the node's end of the veth pair is changed.
func (p *interfacePlanner) planSysctls() {
	d := &p.plan.pod
	if p.plan.pair != nil {
		d.sysctls = append(d.sysctls, vethEndSysctls(podVethName)...)
		p.plan.node.sysctls = append(p.plan.node.sysctls, vethEndSysctls(p.nodeDev)...)
		// The kernel routes a reply before nftables can mark it. These settings
		// mark it earlier (connmark.go).
		d.sysctls = append(d.sysctls,
			sysctl{"ipv4/tcp_fwmark_accept", "1", true},
			sysctl{"ipv4/fwmark_reflect", "1", true},
			sysctl{"ipv6/fwmark_reflect", "1", true},
			sysctl{"ipv4/conf/all/src_valid_mark", "1", true})
		d.addresses = p.vethAddresses()
	}
	if len(p.nic.globalAddrsOf(ipv6)) > 0 {
		d.sysctls = append(d.sysctls, sysctl{"ipv6/conf/all/disable_ipv6", "0", true}, sysctl{"ipv6/conf/" + p.podDev + "/disable_ipv6", "0", false})
		if p.plan.pair == nil {
			p.plan.node.enableIPv6On = p.nodeDev
		}
		p.plan.node.sysctls = append(p.plan.node.sysctls, ipv6EnabledSysctl(p.nodeDev))
	}
	if p.rpFilter < 0 {
		return
	}
	// rp_filter is set both for "all" and for each interface, because the kernel uses the higher of the two
	// values.
	value := strconv.Itoa(p.rpFilter)
	devs := []string{"all", "default"}
	if p.plan.pair != nil {
		devs = append(devs, podVethName)
	}
	for _, l := range p.pod.links {
		if l.name != "lo" && l.name != podVethName {
			devs = append(devs, l.name)
		}
	}
	for _, dev := range devs {
		d.sysctls = append(d.sysctls, sysctl{"ipv4/conf/" + dev + "/rp_filter", value, false})
	}
}

// vethAddresses returns the addresses for the pod's end of the veth pair. The sidecar of a service mesh needs
// such an address to receive anything from the node: its REDIRECT rule sends a packet to the address of the
// incoming interface, and drops the packet if there is none. Only IPv4 has a default address. An IPv6 address
// would need global scope, and would then count as one of the pod's addresses.
func (p *interfacePlanner) vethAddresses() []plannedAddress {
	has4 := len(p.nic.globalAddrsOf(ipv4)) > 0
	familyUsable := p.vethAddress.Is6() || has4
	switch {
	case p.vethAddress.IsValid() && familyUsable:
		return []plannedAddress{{dev: podVethName, prefix: hostPrefix(p.vethAddress)}}
	case has4:
		return []plannedAddress{{dev: podVethName, prefix: hostPrefix(netip.AddrFrom4([4]byte{169, 254, 100, 1}))}}
	}
	return nil
}

// vethEndSysctls returns the sysctls for one end of the veth pair. They disable router advertisements and
// link-local addresses, and thereby duplicate address detection.
func vethEndSysctls(dev string) []sysctl {
	return []sysctl{
		{"ipv6/conf/" + dev + "/addr_gen_mode", "1", true}, // Mode 1 generates no link-local address.
		{"ipv6/conf/" + dev + "/accept_ra", "0", true},
	}
}

func ipv6EnabledSysctl(dev string) sysctl {
	return sysctl{"ipv6/conf/" + dev + "/disable_ipv6", "0", true}
}

// enableIPv6 enables IPv6 on an existing interface. It also applies vethEndSysctls, so that the pod cannot
// configure its node by router advertisements. If IPv6 is enabled already, it changes nothing, because the
// interface may belong to another plugin.
func enableIPv6(dev string) error {
	enabled := ipv6EnabledSysctl(dev)
	value, err := kernel.Get(enabled.file)
	alreadyEnabled := err == nil && value == enabled.value
	if errors.Is(err, fs.ErrNotExist) || alreadyEnabled {
		return nil
	}
	return setSysctls(append(vethEndSysctls(dev), enabled))
}

// setSysctls changes the values that differ, in the namespace of the calling thread.
func setSysctls(sysctls []sysctl) error {
	for _, s := range sysctls {
		value, err := kernel.Get(s.file)
		if errors.Is(err, fs.ErrNotExist) && s.optional {
			continue
		}
		if err == nil && value != s.value {
			err = kernel.Set(s.file, s.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
