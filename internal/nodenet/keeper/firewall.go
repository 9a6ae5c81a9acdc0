package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"

	"github.com/holdfast-ipam/holdfast/internal/clock"
)

// firewallCheckInterval is the time between two checks of the firewall. A check costs two small netlink
// requests.
const firewallCheckInterval = 10 * time.Second

// firewall accepts the packets of pods in the iptables chain FORWARD, as other network plugins do. dockerd,
// ufw and other programs set that chain's policy to DROP, and recreate the chain when they start. The accept
// rules are appended, so the rules of other programs decide first. All other chains are left to the
// administrator.
type firewall struct{ conn *nftables.Conn }

// newFirewall connects to nftables in the caller's network namespace.
func newFirewall() (*firewall, error) {
	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	return &firewall{conn}, nil
}

// keepAcceptRules periodically restores the accept rules, until ctx ends.
func (f *firewall) keepAcceptRules(ctx context.Context, print func(string)) (err error) {
	defer func() { err = errors.Join(err, f.conn.CloseLasting()) }()
	for {
		switch changed, err := f.addMissingRules(); {
		case err != nil:
			print(err.Error())
		case changed:
			print("iptables drops forwarded packets by default: accepted those of pods in its chain FORWARD")
		}
		if !clock.Sleep(ctx, firewallCheckInterval, nil) {
			return nil
		}
	}
}

// addMissingRules adds the missing accept rules to each FORWARD chain whose policy is DROP, and reports
// whether it added any.
func (f *firewall) addMissingRules() (changed bool, err error) {
	for _, family := range []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6} {
		table := &nftables.Table{Name: "filter", Family: family}
		chain, err := f.conn.ListChain(table, "FORWARD")
		if err != nil || chain.Policy == nil || *chain.Policy != nftables.ChainPolicyDrop {
			continue // An error means that the node has no such chain.
		}
		chain.Table = table
		rules, err := f.conn.GetRules(table, chain)
		if err != nil {
			return changed, fmt.Errorf("list the rules of iptables: %w", err)
		}
		for _, wanted := range podTrafficAcceptRules(chain) {
			if !slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return bytes.Equal(r.UserData, wanted.UserData) }) {
				f.conn.AddRule(wanted)
				changed = true
			}
		}
	}
	if !changed {
		return false, nil
	}
	if err := f.conn.Flush(); err != nil {
		return false, fmt.Errorf("accept packets of pods in iptables: %w", err)
	}
	return true, nil
}

// podTrafficAcceptRules returns the rules that accept packets from and to pods. They match interface names
// that begin with "veth", the node's ends of the pods' links.
func podTrafficAcceptRules(chain *nftables.Chain) (rules []*nftables.Rule) {
	for comment, name := range map[string]expr.MetaKey{"holdfast: from pods": expr.MetaKeyIIFNAME, "holdfast: to pods": expr.MetaKeyOIFNAME} {
		label := userdata.AppendString(nil, userdata.TypeComment, comment)
		rules = append(rules, &nftables.Rule{Table: chain.Table, Chain: chain, UserData: label, Exprs: []expr.Any{
			&expr.Meta{Key: name, Register: 1},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte("veth")},
			&expr.Counter{},
			&expr.Verdict{Kind: expr.VerdictAccept},
		}})
	}
	return rules
}
