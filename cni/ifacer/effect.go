package ifacer

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
)

// This file knows which options of a bond take effect together (Linux, Documentation/networking/bonding.rst).

// defaultMiimon is how often a new bond checks the carriers of its members, in milliseconds, unless the options choose
// a monitor. Without a monitor, a bond keeps sending through a NIC whose cable is pulled.
const defaultMiimon = 100

// optionFault is an option of a bond that does not take effect.
type optionFault struct {
	// isIgnored is set if the kernel accepts the option. Otherwise it refuses or changes it.
	isIgnored       bool
	problem, advice string
}

func (f optionFault) toError() error { return configError("bond.options has "+f.problem, f.advice) }

// modesOfOption returns the modes in which an option takes effect, or nil for all modes. isIgnored is set if the kernel
// accepts the option in the other modes.
func modesOfOption(key string) (modes []netlink.BondMode, isIgnored bool) {
	const (
		rr, backup, xor = netlink.BOND_MODE_BALANCE_RR, netlink.BOND_MODE_ACTIVE_BACKUP, netlink.BOND_MODE_BALANCE_XOR
		broadcast, lacp = netlink.BOND_MODE_BROADCAST, netlink.BOND_MODE_802_3AD
		tlb, alb        = netlink.BOND_MODE_BALANCE_TLB, netlink.BOND_MODE_BALANCE_ALB
	)
	switch key {
	case "packets_per_slave":
		return []netlink.BondMode{rr}, false
	case "arp_interval", "arp_validate":
		return []netlink.BondMode{rr, backup, xor, broadcast}, false
	case "lacp_rate", "ad_actor_sys_prio", "ad_user_port_key", "ad_actor_system":
		return []netlink.BondMode{lacp}, false
	case primaryOptionKey:
		return []netlink.BondMode{backup, tlb, alb}, false
	case "tlb_dynamic_lb":
		return []netlink.BondMode{tlb, alb}, false
	case "fail_over_mac", "num_grat_arp", "num_unsol_na", "arp_all_targets":
		return []netlink.BondMode{backup}, true
	case "ad_select", "min_links":
		return []netlink.BondMode{lacp}, true
	case "xmit_hash_policy":
		return []netlink.BondMode{xor, lacp, tlb, alb}, true
	case "resend_igmp":
		return []netlink.BondMode{rr, backup, tlb, alb}, true
	case "lp_interval":
		return []netlink.BondMode{tlb, alb}, true
	}
	return nil, false
}

func (b *bondConfig) miimonOfNewBond() int {
	// The kernel refuses miimon beside either of the options of the ARP monitor.
	if b.has("miimon") || b.desired.ArpInterval > 0 || b.desired.ArpValidate > 0 {
		return max(b.desired.Miimon, 0)
	}
	return defaultMiimon
}

func (b *bondConfig) has(key string) bool { return slices.Contains(b.optionKeys, key) }

// findOptionFaults returns the options that would not take effect in a new bond.
func (b *bondConfig) findOptionFaults() (faults []optionFault) {
	for _, key := range b.optionKeys {
		if modes, isIgnored := modesOfOption(key); modes != nil && !slices.Contains(modes, b.desired.Mode) {
			var names []string
			for _, mode := range modes {
				names = append(names, fmt.Sprintf("%d (%s)", int(mode), mode))
			}
			faults = append(faults, optionFault{isIgnored, fmt.Sprintf("%s, which has no effect in mode %d (%s)", key, b.Mode, b.desired.Mode),
				"remove the option, or set bond.mode to " + strings.Join(names, " or ")})
		}
	}
	refusedIf := func(applies bool, problem, advice string) {
		if applies {
			faults = append(faults, optionFault{false, problem, advice})
		}
	}
	ignoredIf := func(applies bool, problem, advice string) {
		if applies {
			faults = append(faults, optionFault{true, problem, advice})
		}
	}
	d, miimon := b.desired, b.miimonOfNewBond()
	const chooseMonitor = "a bond has one monitor: keep either miimon, or arp_interval with its options"
	refusedIf(miimon > 0 && d.ArpInterval > 0, "both miimon and arp_interval", chooseMonitor)
	refusedIf(miimon > 0 && d.ArpValidate > 0, "both miimon and arp_validate", chooseMonitor)
	for _, delay := range []struct {
		key   string
		value int
	}{{"updelay", d.UpDelay}, {"downdelay", d.DownDelay}} {
		refusedIf(b.has(delay.key) && miimon == 0, delay.key+", which needs miimon", "set miimon above 0, or remove the option")
		refusedIf(b.has(delay.key) && miimon > 0 && delay.value%miimon != 0,
			fmt.Sprintf("%s=%d, which the kernel would round down", delay.key, delay.value), fmt.Sprintf("use a multiple of miimon, which is %d", miimon))
	}
	for i, target := range d.ArpIpTargets {
		refusedIf(slices.ContainsFunc(d.ArpIpTargets[:i], target.Equal), fmt.Sprintf("%s twice in arp_ip_target", target), "list each address once")
		refusedIf(target[0] == 0 || target.Equal(net.IPv4bcast), fmt.Sprintf("%s in arp_ip_target, which no host can have", target), "use addresses of hosts on the bond's link")
	}
	for _, key := range []string{"arp_ip_target", "arp_validate", "arp_all_targets"} {
		ignoredIf(b.has(key) && d.ArpInterval <= 0, key+", which has no effect without arp_interval", "set arp_interval above 0, or remove the option")
	}
	ignoredIf(d.ArpInterval > 0 && !b.has("arp_ip_target"), "arp_interval, which monitors nothing without arp_ip_target", "add arp_ip_target, or use miimon")
	ignoredIf(b.has("arp_all_targets") && d.ArpValidate <= 0, "arp_all_targets, which has no effect without arp_validate", "set arp_validate, or remove the option")
	ignoredIf(b.has("primary_reselect") && b.primary == "", "primary_reselect, which has no effect without primary", "set primary, or remove the option")
	ignoredIf(b.has("num_grat_arp") && b.has("num_unsol_na"), "both num_grat_arp and num_unsol_na, which are one setting", "keep one of them")
	ignoredIf(b.has("use_carrier") && miimon == 0, "use_carrier, which has no effect without miimon", "remove the option")
	// Older kernels accept this value, so a node leaves the decision to its kernel.
	ignoredIf(d.UseCarrier == 0, "use_carrier=0, which newer kernels refuse", "remove the option")
	return faults
}

// checkKernelAcceptsOptions returns an error if the kernel would not create the bond with its options. Options that it
// ignores pass, because stored networks may have them.
func (b *bondConfig) checkKernelAcceptsOptions() error {
	for _, fault := range b.findOptionFaults() {
		if !fault.isIgnored {
			return fault.toError()
		}
	}
	return nil
}

// BondOptionFaults returns an error for each option of a valid configuration's bond that the kernel would refuse,
// change or ignore. [Validate] accepts such options, because a node may have the bond already. Errors are *types.Error.
func BondOptionFaults(conf []byte) (errs []error) {
	c, err := parseConfig(conf)
	if err != nil || c.Bond == nil {
		return nil
	}
	for _, fault := range c.Bond.findOptionFaults() {
		errs = append(errs, fault.toError())
	}
	return errs
}
