package ifacer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
)

// optionSamples returns each option with a value that is not the default, and combinations that can go wrong.
func optionSamples() []string {
	const arp = "arp_interval=500;arp_ip_target=10.6.0.1"
	return []string{
		"", "miimon=50", "updelay=200", "downdelay=200", "use_carrier=1", arp, arp + ";arp_validate=all", arp + ";arp_validate=all;arp_all_targets=all",
		"primary=e1;primary_reselect=failure", "fail_over_mac=follow", "xmit_hash_policy=layer3+4", "resend_igmp=2", "num_grat_arp=3", "num_unsol_na=3",
		"all_slaves_active=1", "min_links=1", "lp_interval=2", "packets_per_slave=3", "lacp_rate=fast", "ad_select=count", "ad_actor_sys_prio=100",
		"ad_user_port_key=5", "ad_actor_system=02:00:00:00:00:01", "tlb_dynamic_lb=0",
		"updelay=150", "miimon=40;downdelay=100", "miimon=0;updelay=0", arp + ";miimon=100", "miimon=100;arp_validate=all", arp + ";downdelay=100",
		arp + ",10.6.0.1", "arp_interval=500;arp_ip_target=0.0.0.0", "arp_ip_target=10.6.0.1", "arp_interval=500",
	}
}

func TestKernelRefusesOrChangesExactlyTheOptionsThatAreSaidTo(t *testing.T) {
	_, n := newNode(t)
	needs(t, n, "bond")
	members := links{n.link(t, "e1"), n.link(t, "e2")}
	for mode := range 7 {
		for i, options := range optionSamples() {
			b := parsed(t, bonded(fmt.Sprint(mode), options)).Bond
			b.Name = fmt.Sprintf("b%d-%d", mode, i)
			_, err := n.addBond(b, members, false)
			if err == nil {
				link, missing := n.netlink.LinkByName(b.Name)
				must(t, missing)
				err = b.checkOptionsMatch(nil, link.(*netlink.Bond), false)
			}
			if said := b.checkKernelAcceptsOptions(); (said == nil) != (err == nil) {
				t.Errorf("mode %d with %q: Holdfast says %v, and the kernel %v", mode, options, said, err)
			}
		}
	}
}

func TestOptionWithoutEffectIsNamed(t *testing.T) {
	for conf, want := range map[string]string{
		bonded("1", "miimon=100;primary=e1;primary_reselect=failure;fail_over_mac=active;updelay=200;num_grat_arp=3"): "",
		bonded("4", "lacp_rate=fast;xmit_hash_policy=layer3+4;min_links=1;downdelay=200"):                             "",
		bonded("1", "arp_interval=500;arp_ip_target=10.6.0.1;arp_validate=all;arp_all_targets=all"):                   "",

		bonded("1", "lacp_rate=fast"):                "lacp_rate, which has no effect in mode 1 (active-backup); remove the option, or set bond.mode to 4 (802.3ad)",
		bonded("1", "xmit_hash_policy=layer3+4"):     "xmit_hash_policy, which has no effect in mode 1",
		bonded("4", "fail_over_mac=active"):          "fail_over_mac, which has no effect in mode 4",
		bonded("1", "updelay=150"):                   "updelay=150, which the kernel would round down; use a multiple of miimon, which is 100",
		bonded("1", "miimon=0;downdelay=100"):        "downdelay, which needs miimon",
		bonded("1", "primary_reselect=failure"):      "no effect without primary",
		bonded("1", "arp_ip_target=10.6.0.1"):        "no effect without arp_interval",
		bonded("1", "arp_interval=500"):              "monitors nothing without arp_ip_target",
		bonded("1", "num_grat_arp=2;num_unsol_na=3"): "one setting",
		bonded("1", "use_carrier=0"):                 "newer kernels refuse",
	} {
		must(t, Validate([]byte(conf)))
		faults := BondOptionFaults([]byte(conf))
		if got := fmt.Sprint(faults); len(faults) != min(len(want), 1) || !strings.Contains(got, want) {
			t.Errorf("%s has the faults %s, want %q", conf, got, want)
		}
	}
}
