package ifacer

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
)

// This file parses the options of the bonding driver (Linux, Documentation/networking/bonding.rst), as in
// "miimon=100;xmit_hash_policy=layer3+4".

type bondOption struct {
	// set parses a value and sets it in a bond.
	set func(*netlink.Bond, string) error
	// get returns the option's value in a bond, as text.
	get func(*netlink.Bond) string
}

// primaryOptionKey is the key of the bonding option that names the bond's preferred member.
const primaryOptionKey = "primary"

// ownBondAdvice tells the user how to get a setting of the driver that the plugin does not support.
const ownBondAdvice = "for others, create the bond on the nodes yourself, and make it the network's only master"

// supportedBondOptions returns all bonding options by name, except primary.
func supportedBondOptions() map[string]bondOption {
	const u32, u16 = 1<<31 - 1, 1<<16 - 1
	return map[string]bondOption{
		"miimon":            numberOption(0, u32, func(b *netlink.Bond) *int { return &b.Miimon }),
		"updelay":           numberOption(0, u32, func(b *netlink.Bond) *int { return &b.UpDelay }),
		"downdelay":         numberOption(0, u32, func(b *netlink.Bond) *int { return &b.DownDelay }),
		"use_carrier":       numberOption(0, 1, func(b *netlink.Bond) *int { return &b.UseCarrier }),
		"arp_interval":      numberOption(0, u32, func(b *netlink.Bond) *int { return &b.ArpInterval }),
		"arp_ip_target":     {set: setARPTargets, get: formatARPTargets},
		"arp_validate":      enumOption(netlink.StringToBondArpValidateMap, func(b *netlink.Bond) *netlink.BondArpValidate { return &b.ArpValidate }),
		"arp_all_targets":   enumOption(netlink.StringToBondArpAllTargetsMap, func(b *netlink.Bond) *netlink.BondArpAllTargets { return &b.ArpAllTargets }),
		"primary_reselect":  enumOption(netlink.StringToBondPrimaryReselectMap, func(b *netlink.Bond) *netlink.BondPrimaryReselect { return &b.PrimaryReselect }),
		"fail_over_mac":     enumOption(netlink.StringToBondFailOverMacMap, func(b *netlink.Bond) *netlink.BondFailOverMac { return &b.FailOverMac }),
		"xmit_hash_policy":  enumOption(netlink.StringToBondXmitHashPolicyMap, func(b *netlink.Bond) *netlink.BondXmitHashPolicy { return &b.XmitHashPolicy }),
		"resend_igmp":       numberOption(0, 255, func(b *netlink.Bond) *int { return &b.ResendIgmp }),
		"num_grat_arp":      numberOption(0, 255, func(b *netlink.Bond) *int { return &b.NumPeerNotif }),
		"num_unsol_na":      numberOption(0, 255, func(b *netlink.Bond) *int { return &b.NumPeerNotif }),
		"all_slaves_active": numberOption(0, 1, func(b *netlink.Bond) *int { return &b.AllSlavesActive }),
		"min_links":         numberOption(0, u32, func(b *netlink.Bond) *int { return &b.MinLinks }),
		"lp_interval":       numberOption(1, u32, func(b *netlink.Bond) *int { return &b.LpInterval }),
		"packets_per_slave": numberOption(0, u16, func(b *netlink.Bond) *int { return &b.PacketsPerSlave }),
		"lacp_rate":         enumOption(netlink.StringToBondLacpRateMap, func(b *netlink.Bond) *netlink.BondLacpRate { return &b.LacpRate }),
		"ad_select":         enumOption(netlink.StringToBondAdSelectMap, func(b *netlink.Bond) *netlink.BondAdSelect { return &b.AdSelect }),
		"ad_actor_sys_prio": numberOption(1, u16, func(b *netlink.Bond) *int { return &b.AdActorSysPrio }),
		"ad_user_port_key":  numberOption(0, 1023, func(b *netlink.Bond) *int { return &b.AdUserPortKey }),
		"ad_actor_system":   {set: setLACPActorSystemMAC, get: func(b *netlink.Bond) string { return b.AdActorSystem.String() }},
		"tlb_dynamic_lb":    numberOption(0, 1, func(b *netlink.Bond) *int { return &b.TlbDynamicLb }),
	}
}

// numberOption returns a bonding option whose value is an integer between least and most, inclusive. The
// function field returns the place where a bond stores the value.
func numberOption(least, most int, field func(*netlink.Bond) *int) bondOption {
	return bondOption{
		set: func(b *netlink.Bond, value string) error {
			n, err := strconv.Atoi(value)
			if err != nil || n < least || n > most {
				return fmt.Errorf("want a number from %d to %d", least, most)
			}
			*field(b) = n
			return nil
		},
		get: func(b *netlink.Bond) string { return strconv.Itoa(*field(b)) },
	}
}

// enumOption returns a bonding option that accepts the values in names, written as a name or as a number. The
// function field returns the place where a bond stores the value.
func enumOption[T ~int](names map[string]T, field func(*netlink.Bond) *T) bondOption {
	return bondOption{
		set: func(b *netlink.Bond, value string) error {
			if n, ok := names[value]; ok {
				*field(b) = n
				return nil
			}
			n, err := strconv.Atoi(value)
			if err != nil || !slices.Contains(slices.Collect(maps.Values(names)), T(n)) {
				byNumber := func(a, b string) int { return int(names[a]) - int(names[b]) }
				return fmt.Errorf("the values that Holdfast supports are %s; %s", strings.Join(slices.SortedFunc(maps.Keys(names), byNumber), ", "), ownBondAdvice)
			}
			*field(b) = T(n)
			return nil
		},
		get: func(b *netlink.Bond) string {
			for name, n := range names {
				if n == *field(b) {
					return name
				}
			}
			return strconv.Itoa(int(*field(b)))
		},
	}
}

// setARPTargets parses the comma-separated addresses of arp_ip_target. The kernel allows 16 targets, and
// netlink supports only IPv4 for them.
func setARPTargets(b *netlink.Bond, value string) error {
	parts := strings.Split(value, ",")
	for _, part := range parts {
		addr, err := netip.ParseAddr(strings.TrimSpace(part))
		if err != nil || !addr.Is4() || len(parts) > 16 {
			return fmt.Errorf("want up to 16 IPv4 addresses separated by commas")
		}
		b.ArpIpTargets = append(b.ArpIpTargets, net.IP(addr.AsSlice()))
	}
	return nil
}

func formatARPTargets(b *netlink.Bond) string {
	var texts []string
	for _, target := range b.ArpIpTargets {
		texts = append(texts, target.String())
	}
	return strings.Join(texts, ",")
}

func setLACPActorSystemMAC(b *netlink.Bond, value string) error {
	address, err := net.ParseMAC(value)
	if err != nil || len(address) != 6 || address[0]&1 != 0 {
		return fmt.Errorf("want a unicast MAC address, like 02:00:00:00:00:01")
	}
	b.AdActorSystem = address
	return nil
}

// parseOptions parses b.Options and stores the result in b. The parameter interfaces names the bond's
// members. Errors are *types.Error.
func (b *bondConfig) parseOptions(interfaces []string) error {
	b.desired = netlink.NewLinkBond(netlink.NewLinkAttrs())
	b.desired.Mode = netlink.BondMode(b.Mode)
	options := supportedBondOptions()
	for text := range strings.SplitSeq(b.Options, ";") {
		if strings.TrimSpace(text) == "" {
			continue
		}
		key, value, ok := strings.Cut(text, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if !ok || key == "" || value == "" {
			return configError(fmt.Sprintf("bond.options has %q, which is not an option", strings.TrimSpace(text)), `separate options of the form key=value by semicolons, like "miimon=100;primary=ens192"`)
		}
		if slices.Contains(b.optionKeys, key) {
			return configError(fmt.Sprintf("bond.options has %s twice", key), "set each option once")
		}
		b.optionKeys = append(b.optionKeys, key)
		if key == primaryOptionKey {
			if !slices.Contains(interfaces, value) {
				return configError(fmt.Sprintf("bond.options has primary=%s, which is none of the bond's interfaces", value), "use one of "+strings.Join(interfaces, ", "))
			}
			b.primary = value
			continue
		}
		option, ok := options[key]
		if !ok {
			advice := "supported are " + strings.Join(append(slices.Sorted(maps.Keys(options)), primaryOptionKey), ", ") + "; " + ownBondAdvice
			if key == "mode" {
				advice = "set the mode in bond.mode, as a number: " + describeBondModes()
			}
			return configError(fmt.Sprintf("bond.options has %s, which is not an option that Holdfast supports", key), advice)
		}
		if err := option.set(b.desired, value); err != nil {
			return configError(fmt.Sprintf("bond.options has %s=%s", key, value), err.Error())
		}
	}
	return nil
}
