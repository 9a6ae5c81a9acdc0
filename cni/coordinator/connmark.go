package coordinator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// The pod must send replies to connections from its node back to the node, whatever their source: a NodePort
// forwards connections from any address on the internet. These rules mark connections that arrive on veth0,
// and their replies:
//
//	table ip holdfast {
//		chain prerouting {
//			type filter hook prerouting priority mangle
//			iifname "veth0" ct state new ct mark set 0x1
//			iifname "veth0" ct mark 0x1 meta mark set 0x1
//		}
//		chain output {
//			type route hook output priority mangle
//			ct direction reply ct mark 0x1 meta mark set 0x1
//		}
//	}
//
// The IPv6 table is the same. A routing rule sends marked packets to replyTable. The kernel routes a reply
// once before the output chain marks it, and in a pod without a default route that lookup would drop the
// reply. The sysctls tcp_fwmark_accept and fwmark_reflect prevent this: they copy the request's mark to the
// reply before the lookup.

// ctDirectionReply is the kernel's IP_CT_DIR_REPLY.
const ctDirectionReply = 1

type replyMarkChain struct {
	*nftables.Chain
	rules []replyMarkRule
}

// replyMarkRule is an nftables rule that marks connections from the node, or their packets. The rule is recognized
// by its comment.
type replyMarkRule struct {
	comment string
	exprs   []expr.Any
}

// replyMarkChains returns the chains that are shown above.
func replyMarkChains(table *nftables.Table) []replyMarkChain {
	mark := binaryutil.NativeEndian.PutUint32(replyMark)
	vethName := make([]byte, unix.IFNAMSIZ) // The kernel compares all bytes of the name.
	copy(vethName, podVethName)

	fromNode := nftMatchEqual(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, vethName)
	isNew := nftMatchConnectionBit(expr.CtKeySTATE, expr.CtStateBitNEW)
	isReply := nftMatchEqual(&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, []byte{ctDirectionReply})
	isMarked := nftMatchEqual(&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, mark)
	loadMark := &expr.Immediate{Register: 1, Data: mark}
	markConnection := []expr.Any{loadMark, &expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}}
	markPacket := []expr.Any{loadMark, &expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}}

	return []replyMarkChain{{
		&nftables.Chain{Table: table, Name: "prerouting", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityMangle},
		[]replyMarkRule{
			{"connections from the node", slices.Concat(fromNode, isNew, markConnection)},
			{"their packets", slices.Concat(fromNode, isMarked, markPacket)},
		},
	}, {
		&nftables.Chain{Table: table, Name: "output", Type: nftables.ChainTypeRoute, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityMangle},
		[]replyMarkRule{{"answers go back to the node", slices.Concat(isReply, isMarked, markPacket)}},
	}}
}

func nftMatchEqual(load expr.Any, value []byte) []expr.Any {
	return []expr.Any{load, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
}

// nftMatchConnectionBit matches if a bit is set in the state or status of the packet's connection.
func nftMatchConnectionBit(key expr.CtKey, bit uint32) []expr.Any {
	zero := make([]byte, 4)
	return []expr.Any{
		&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(bit), Xor: zero},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: zero},
	}
}

// applyReplyMarkRules atomically replaces the pod's nftables rules that mark connections from the node and their
// replies, for each of the IP families.
func applyReplyMarkRules(pod *netnsHandle, families []ipFamily) error {
	if len(families) == 0 {
		return nil
	}
	conn, err := pod.nftables()
	if err != nil {
		return err
	}
	defer conn.close()
	for _, f := range families {
		table := nftTableFor(f)
		if err := conn.deleteTableIfPresent(table); err != nil {
			return err
		}
		conn.AddTable(table)
		for _, chain := range replyMarkChains(table) {
			conn.AddChain(chain.Chain)
			for _, r := range chain.rules {
				conn.AddRule(&nftables.Rule{Table: table, Chain: chain.Chain, Exprs: r.exprs,
					UserData: userdata.AppendString(nil, userdata.TypeComment, r.comment)})
			}
		}
	}
	return conn.commit()
}

// missingReplyMarkRules describes the nftables rules that the pod needs to mark replies to its node, but lacks.
func missingReplyMarkRules(pod *netnsHandle, families []ipFamily) ([]string, error) {
	if len(families) == 0 {
		return nil, nil
	}
	conn, err := pod.nftables()
	if err != nil {
		return nil, err
	}
	defer conn.close()
	var missing []string
	for _, f := range families {
		table := nftTableFor(f)
		for _, chain := range replyMarkChains(table) {
			rules, err := conn.GetRules(table, chain.Chain)
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return nil, fmt.Errorf("list the rules of nftables: %w", err)
			}
			for _, wanted := range chain.rules {
				if !slices.ContainsFunc(rules, func(r *nftables.Rule) bool {
					comment, _ := userdata.GetString(r.UserData, userdata.TypeComment)
					return comment == wanted.comment
				}) {
					missing = append(missing, fmt.Sprintf("nftables of IPv%d, chain %s of table %s: %s", f, chain.Name, nftTableName, wanted.comment))
				}
			}
		}
	}
	return missing, nil
}
