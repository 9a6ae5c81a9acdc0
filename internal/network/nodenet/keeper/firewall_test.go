package keeper

import (
	"testing"

	"github.com/google/nftables"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
)

func TestFirewallThatDropsForwardedPacketsIsOpenedForPods(t *testing.T) {
	node := nettest.New(t)
	var f *firewall
	node.Do(t, func() (err error) {
		f, err = newFirewall()
		return err
	})
	t.Cleanup(func() {
		if err := f.conn.CloseLasting(); err != nil {
			t.Error(err)
		}
	})
	looks := func(when string, want bool, rules int) {
		t.Helper()
		chains, err := f.addMissingRules(func() []string { return nil })
		if changed := len(chains) > 0; err != nil || changed != want {
			t.Errorf("%s: the firewall was opened: %t, %v; want %t", when, changed, err, want)
		}
		table := &nftables.Table{Name: "filter", Family: nftables.TableFamilyIPv4}
		if found, err := f.conn.GetRules(table, &nftables.Chain{Name: "FORWARD"}); rules > 0 && (err != nil || len(found) != rules) {
			t.Errorf("%s: the chain has %d rules, %v; want %d", when, len(found), err, rules)
		}
	}
	policy := func(p nftables.ChainPolicy) {
		t.Helper()
		table := f.conn.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyIPv4})
		f.conn.DelTable(table)
		f.conn.AddTable(table)
		f.conn.AddChain(&nftables.Chain{Table: table, Name: "FORWARD", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter, Policy: &p})
		if err := f.conn.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	looks("without iptables", false, 0)
	policy(nftables.ChainPolicyAccept)
	looks("all packets are accepted", false, 0)
	for range 2 { // ufw recreates its rules.
		policy(nftables.ChainPolicyDrop)
		looks("others are dropped", true, 2)
		looks("the rules are there", false, 2)
	}
}
