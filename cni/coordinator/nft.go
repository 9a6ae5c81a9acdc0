package coordinator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// nftTableName is the name of the coordinator's nftables table, in the pod (connmark.go) and on the node
// (masquerade.go).
const nftTableName = "holdfast"

// nftConn is a connection to nftables that uses one socket for all requests.
//
// The kernel frees what a transaction deletes after an RCU grace period, and the next release of a netfilter socket
// in the namespace may wait for that. An ADD therefore deletes nothing unless it has to.
type nftConn struct {
	*nftables.Conn
	// socket is nil if the kernel lacks netfilter's netlink interface.
	socket *netlink.Conn
	// hasDeleted is set once a deletion has been queued.
	hasDeleted bool
}

// nftables returns a connection to the namespace's nftables, which the caller must close.
func (ns *netnsHandle) nftables() (*nftConn, error) {
	c := &nftConn{}
	inNamespace := nftables.WithNetNSFd(int(ns.netns.Fd()))
	var err error
	c.Conn, err = nftables.New(inNamespace, nftables.AsLasting(), nftables.WithSockOptions(func(socket *netlink.Conn) error {
		c.socket = socket
		return nil
	}))
	if isNftablesUnsupported(err) {
		// This connection fails at each request instead, so that a caller with nothing to add can succeed.
		c.Conn, err = nftables.New(inNamespace)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	return c, nil
}

func (c *nftConn) close() {
	if c.hasDeleted && c.socket != nil {
		netns.CloseInBackground(c.socket)
		return
	}
	_ = c.CloseLasting() // The kernel has answered every request.
}

// deleteTableIfPresent queues the deletion of a table.
func (c *nftConn) deleteTableIfPresent(table *nftables.Table) error {
	_, err := c.ListTableOfFamily(table.Name, table.Family)
	if isMissingInNftables(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find the table %s of nftables: %w", table.Name, err)
	}
	c.AddTable(table) // The deletion would fail if another program had removed the table meanwhile.
	c.DelTable(table)
	c.hasDeleted = true
	return nil
}

// deleteElements queues the deletion of addresses from a set.
func (c *nftConn) deleteElements(set *nftables.Set, addrs []netip.Addr) error {
	if len(addrs) == 0 {
		return nil
	}
	c.hasDeleted = true
	return c.SetDeleteElements(set, toSetElements(addrs))
}

// addElements queues the addition of addresses to a set, which may contain them already.
func (c *nftConn) addElements(set *nftables.Set, addrs []netip.Addr) error {
	if len(addrs) == 0 {
		return nil
	}
	return c.SetAddElements(set, toSetElements(addrs))
}

// hasElement reports whether a set contains an address, at a cost that does not grow with the node's pods.
func (c *nftConn) hasElement(set *nftables.Set, addr netip.Addr) (bool, error) {
	_, err := c.FindSetElements(set, toSetElements([]netip.Addr{addr}))
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// listElements returns the sorted addresses in a set, or nil if the set does not exist.
func (c *nftConn) listElements(set *nftables.Set) ([]netip.Addr, error) {
	elements, err := c.GetSetElements(set)
	if isMissingInNftables(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the pods in nftables: %w", err)
	}
	var addrs []netip.Addr
	for _, e := range elements {
		if addr, ok := netip.AddrFromSlice(e.Key); ok {
			addrs = append(addrs, addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return slices.Compact(addrs), nil // A dump repeats elements if the set is resized meanwhile.
}

// isMissingInNftables reports whether a request failed because its object, or nftables itself, does not exist.
func isMissingInNftables(err error) bool {
	return errors.Is(err, unix.ENOENT) || isNftablesUnsupported(err)
}

func isNftablesUnsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EINVAL)
}

// commit commits the queued changes as one transaction. Without changes, it sends nothing.
func (c *nftConn) commit() error {
	err := c.Flush()
	if isMissingInNftables(err) {
		return fmt.Errorf("configure nftables: %w (the node's kernel needs nf_tables, nft_ct, nft_masq and nf_conntrack: try `modprobe -a nf_tables nft_ct nft_masq` on the node)", err)
	}
	if err != nil {
		return fmt.Errorf("configure nftables: %w", err)
	}
	return nil
}

func nftTableFor(f ipFamily) *nftables.Table {
	if f == ipv4 {
		return &nftables.Table{Name: nftTableName, Family: nftables.TableFamilyIPv4}
	}
	return &nftables.Table{Name: nftTableName, Family: nftables.TableFamilyIPv6}
}
