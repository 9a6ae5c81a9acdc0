package quiet

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// silenceInterface keeps the pod's kernel from sending on the interface. Sysctls turn ARP off, and an
// nftables rule drops all IP packets: neighbour discovery, multicast reports, and answers to frames that a
// switch floods. Neither affects the virtual machine's own frames, which pass through a bridge.
func silenceInterface(link *netlink.LinkAttrs) error {
	conn, err := nftables.New()
	if err != nil {
		return fmt.Errorf("connect to nftables: %w", err)
	}
	table := conn.AddTable(&nftables.Table{Name: "holdfast-quiet", Family: nftables.TableFamilyINet})
	chain := conn.AddChain(&nftables.Chain{
		Name: link.Name, Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityFilter,
	})
	conn.FlushChain(chain)
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyOIF, Register: 1},
		&expr.Cmp{Register: 1, Data: binary.NativeEndian.AppendUint32(nil, uint32(link.Index))},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}})
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("configure nftables: %w (the node's kernel needs nf_tables)", err)
	}
	return errors.Join(
		sysctl.SetIfPresent(sysctl.OfInterface("ipv4", link.Name, "arp_ignore"), "8"),
		sysctl.SetIfPresent(sysctl.OfInterface("ipv4", link.Name, "arp_notify"), "0"),
		sysctl.SetIfPresent(sysctl.OfInterface("ipv4", "all", "arp_notify"), "0"), // A pod inherits this value from its node.
		sysctl.SetIfPresent(sysctl.OfInterface("ipv4", "all", "arp_ignore"), "1"), // No other interface may answer for the address.
		sysctl.SetIfPresent(sysctl.OfInterface("ipv6", link.Name, "accept_ra"), "0"))
}
