package coordinator

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// nftTableName is the name of the coordinator's nftables table, in the pod (connmark.go) and on the node
// (masquerade.go).
const nftTableName = "holdfast"

// nftables returns a connection to the namespace's nftables.
func (ns *netnsHandle) nftables() (*nftables.Conn, error) {
	conn, err := nftables.New(nftables.WithNetNSFd(int(ns.netns.Fd())))
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	return conn, nil
}

// isNftablesUnsupported reports whether the kernel lacks nftables or a part of it.
func isNftablesUnsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EINVAL)
}

// commitNftables commits the changes that are queued on conn, as one transaction.
func commitNftables(conn *nftables.Conn) error {
	err := conn.Flush()
	if isNftablesUnsupported(err) || errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("configure nftables: %w (the node's kernel needs nf_tables, nft_ct, nft_masq and nf_conntrack: try `modprobe -a nf_tables nft_ct nft_masq` on the node)", err)
	}
	if err != nil {
		return fmt.Errorf("configure nftables: %w", err)
	}
	return nil
}

// nftTableFor returns the coordinator's nftables table for an IP family.
func nftTableFor(f ipFamily) *nftables.Table {
	if f == ipv4 {
		return &nftables.Table{Name: nftTableName, Family: nftables.TableFamilyIPv4}
	}
	return &nftables.Table{Name: nftTableName, Family: nftables.TableFamilyIPv6}
}
