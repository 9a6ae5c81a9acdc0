package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"
)

// ownRuleCommentPrefix begins the comment of each rule that the keeper adds.
const ownRuleCommentPrefix = "holdfast: "

// firewall accepts the packets of pods in the node's forward chains, as other network plugins do. dockerd,
// ufw and other programs make these chains drop by default, with the policy or with a last rule, and recreate
// them when they start. The accept rules come just before that default, so the other rules decide first.
type firewall struct{ conn *nftables.Conn }

// newFirewall connects to nftables in the caller's network namespace.
func newFirewall() (*firewall, error) {
	conn, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	return &firewall{conn}, nil
}

// addMissingRules adds the missing accept rules to the forward chains of iptables, and to the forward chain
// of the usual nftables.conf. It returns the names of the chains that it has changed. bridges returns the
// bridges of Holdfast's networks.
func (f *firewall) addMissingRules(bridges func() []string) (changed []string, failed error) {
	for _, c := range []struct {
		family            nftables.TableFamily
		chain, describing string
	}{
		{nftables.TableFamilyIPv4, "FORWARD", "FORWARD of iptables"},
		{nftables.TableFamilyIPv6, "FORWARD", "FORWARD of ip6tables"},
		{nftables.TableFamilyINet, "forward", "forward of the table inet filter"},
	} {
		table := &nftables.Table{Name: "filter", Family: c.family}
		chain, err := f.conn.ListChain(table, c.chain)
		if err != nil {
			continue // The node has no such chain.
		}
		chain.Table = table
		if opened, err := f.openChain(chain, bridges); err != nil {
			failed = errors.Join(failed, fmt.Errorf("accept packets of pods in the chain %s: %w", c.describing, err))
		} else if opened {
			changed = append(changed, c.describing)
		}
	}
	return changed, failed
}

// openChain adds the missing accept rules to a chain that drops by default, and reports whether it added any.
func (f *firewall) openChain(chain *nftables.Chain, bridges func() []string) (changed bool, err error) {
	rules, err := f.conn.GetRules(chain.Table, chain)
	if err != nil {
		return false, err
	}
	// No packet gets beyond the first rule that drops everything.
	end := slices.IndexFunc(rules, func(r *nftables.Rule) bool { return f.dropsEverything(chain.Table, r) })
	dropsByPolicy := chain.Policy != nil && *chain.Policy == nftables.ChainPolicyDrop
	if end < 0 && !dropsByPolicy {
		return false, nil
	}
	reached := rules
	if end >= 0 {
		reached = rules[:end]
	}
	for _, wanted := range podTrafficAcceptRules(chain, bridges()) {
		if slices.ContainsFunc(reached, func(r *nftables.Rule) bool { return commentOf(r) == commentOf(wanted) }) {
			continue
		}
		changed = true
		if end < 0 {
			f.conn.AddRule(wanted)
		} else {
			wanted.Position = rules[end].Handle
			f.conn.InsertRule(wanted)
		}
	}
	if !changed {
		return false, nil
	}
	for _, unreached := range rules[len(reached):] {
		if strings.HasPrefix(commentOf(unreached), ownRuleCommentPrefix) {
			err = errors.Join(err, f.conn.DelRule(&nftables.Rule{Table: chain.Table, Chain: chain, Handle: unreached.Handle}))
		}
	}
	return true, errors.Join(err, f.conn.Flush())
}

// commentOf returns a rule's comment. iptables-restore turns a comment into a match.
func commentOf(r *nftables.Rule) string {
	for _, e := range r.Exprs {
		if match, ok := e.(*expr.Match); ok && match.Name == "comment" {
			if comment, ok := match.Info.(*xt.Comment); ok {
				return string(*comment)
			}
		}
	}
	comment, _ := userdata.GetString(r.UserData, userdata.TypeComment)
	return comment
}

// dropsEverything reports whether a rule drops or rejects every packet, itself or by a jump to a chain that
// does nothing else, as ufw's chain ufw-reject-forward.
func (f *firewall) dropsEverything(table *nftables.Table, r *nftables.Rule) bool {
	action := unconditionalAction(r)
	if jump, ok := action.(*expr.Verdict); ok && jump.Chain != "" {
		rules, err := f.conn.GetRules(table, &nftables.Chain{Name: jump.Chain})
		rules = slices.DeleteFunc(rules, onlyLogs)
		return err == nil && len(rules) > 0 && isDrop(unconditionalAction(rules[0]))
	}
	return isDrop(action)
}

// unconditionalAction returns the last expression of a rule that applies to every packet, and otherwise nil.
func unconditionalAction(r *nftables.Rule) expr.Any {
	effective := slices.DeleteFunc(slices.Clone(r.Exprs), func(e expr.Any) bool {
		switch e := e.(type) {
		case *expr.Counter, *expr.Log:
			return true
		case *expr.Match:
			return e.Name == "comment"
		}
		return false
	})
	if len(effective) != 1 {
		return nil
	}
	return effective[0]
}

func isDrop(action expr.Any) bool {
	switch action := action.(type) {
	case *expr.Verdict:
		return action.Kind == expr.VerdictDrop
	case *expr.Target:
		return action.Name == "REJECT"
	case *expr.Reject:
		return true
	}
	return false
}

// onlyLogs reports whether a rule logs packets and decides nothing.
func onlyLogs(r *nftables.Rule) bool {
	if len(r.Exprs) == 0 {
		return true
	}
	switch last := r.Exprs[len(r.Exprs)-1].(type) {
	case *expr.Target:
		return last.Name == "LOG" || last.Name == "NFLOG"
	case *expr.Log:
		return true
	}
	return false
}

// podTrafficAcceptRules returns the rules that accept packets from and to pods. Two rules match interface names
// that begin with "veth", the node's ends of the pods' links. Each bridge gets a rule for the packets that stay
// on it, because br_netfilter passes these through the chain with the bridge as both interfaces.
func podTrafficAcceptRules(chain *nftables.Chain, bridges []string) []*nftables.Rule {
	accept := func(comment, name string, keys ...expr.MetaKey) *nftables.Rule {
		r := &nftables.Rule{Table: chain.Table, Chain: chain, UserData: userdata.AppendString(nil, userdata.TypeComment, ownRuleCommentPrefix+comment)}
		for _, key := range keys {
			r.Exprs = append(r.Exprs, &expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(name)})
		}
		r.Exprs = append(r.Exprs, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})
		return r
	}
	rules := []*nftables.Rule{accept("from pods", "veth", expr.MetaKeyIIFNAME), accept("to pods", "veth", expr.MetaKeyOIFNAME)}
	for _, bridge := range bridges {
		// The final zero byte makes the name match as a whole, and not as a prefix.
		rules = append(rules, accept("on bridge "+bridge, bridge+"\x00", expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME))
	}
	return rules
}
