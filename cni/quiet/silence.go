package quiet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
)

// silence keeps the pod's kernel from sending on the interface. Settings turn ARP off, and a rule drops all
// IP packets: neighbour discovery, multicast reports, and answers to frames that a switch floods. Neither
// applies to the machine's own frames, which pass through a bridge.
func silence(link *netlink.LinkAttrs) error {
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
		set("ipv4", link.Name, "arp_ignore", "8"),
		set("ipv4", link.Name, "arp_notify", "0"),
		set("ipv4", "all", "arp_notify", "0"), // a pod inherits it from its node
		set("ipv4", "all", "arp_ignore", "1"), // no other interface answers for the address
		set("ipv6", link.Name, "accept_ra", "0"))
}

// announce has the interface tell its neighbours of its addresses when it comes up.
func announce(link *netlink.LinkAttrs) error {
	return errors.Join(set("ipv4", link.Name, "arp_notify", "1"), set("ipv6", link.Name, "ndisc_notify", "1"))
}

// set changes a setting of an interface, unless the kernel lacks the IP version.
func set(family, ifname, name, value string) error {
	err := os.WriteFile(filepath.Join("/proc/sys/net", family, "conf", ifname, name), []byte(value), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
