package routing

import (
	"net/netip"
	"slices"
	"unique"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Table has the blocks with routed addresses, as one of the nodes sees them.
type Table struct {
	self   string
	blocks map[netip.Prefix]block
	// pools are the addresses that may have routes.
	pools *netipx.IPSet
	// taken counts, by address, the shares of nodes that have it.
	taken map[netip.Addr]int
}

// block has the parts of a block that its routes depend on.
type block struct {
	routed lease.Set
	shares []share
}

// share has the addresses of a block that one node leases.
type share struct {
	lessee unique.Handle[Lessee]
	addrs  lease.Set
}

// Lessee is a node with the address by which others reach it, or the zero Addr.
type Lessee struct {
	lease.Node
	Via netip.Addr
}

// NewTable returns the empty table of a node.
func NewTable(nodeUID string) *Table {
	return &Table{self: nodeUID, blocks: map[netip.Prefix]block{}, pools: &netipx.IPSet{}, taken: map[netip.Addr]int{}}
}

// newBlock returns these parts of a block. via returns the address of a lessee. An agent of the first
// release removes it from the block, so a lessee without one keeps that which it had.
func newBlock(b *lease.Block, routed lease.Set, via func(nodeUID string) netip.Addr, was block) block {
	is := block{routed: routed}
	for _, l := range b.Leases {
		if l.Addrs&routed == 0 {
			continue
		}
		lessee := Lessee{l.Node, via(l.Node.UID)}
		for _, s := range was.shares {
			if before := s.lessee.Value(); before.Node == l.Node && !lessee.Via.IsValid() {
				lessee = before
			}
		}
		is.shares = append(is.shares, share{unique.Make(lessee), l.Addrs & routed})
	}
	is.shares = slices.Clip(is.shares)
	return is
}

func (b block) equal(other block) bool {
	return b.routed == other.routed && slices.Equal(b.shares, other.shares)
}

// put stores a block, or removes it if it has no shares.
func (t *Table) put(prefix netip.Prefix, is block) {
	for _, s := range t.blocks[prefix].shares {
		via := s.lessee.Value().Via
		if t.taken[via]--; t.taken[via] == 0 {
			delete(t.taken, via)
		}
	}
	for _, s := range is.shares {
		t.taken[s.lessee.Value().Via]++
	}
	t.blocks[prefix] = is
	if len(is.shares) == 0 {
		delete(t.blocks, prefix)
	}
}

// concerned returns the blocks whose routes may change with a block: itself, and the blocks with the
// addresses of its lessees.
func (t *Table) concerned(prefix netip.Prefix, was, is block) []netip.Prefix {
	found := []netip.Prefix{prefix}
	for _, s := range slices.Concat(was.shares, is.shares) {
		if around := lease.BlockOf(s.lessee.Value().Via); len(t.blocks[around].shares) > 0 {
			found = append(found, around)
		}
	}
	return found
}

// Routes returns the routes of a block, the shorter destinations first. The addresses of the
// table's own node lead nowhere: the longer route to a pod, which its plugin makes, leads to the
// pod. An address whose lessee has no address has no route of its own.
func (t *Table) Routes(prefix netip.Prefix) []nodenet.Route {
	b := t.blocks[prefix]
	var routes []nodenet.Route
	for _, s := range cover(prefix, t.allowed(prefix, b.routed), b.shares) {
		lessee := b.shares[s.share].lessee.Value()
		switch {
		case lessee.UID == t.self:
			routes = append(routes, nodenet.Route{Destination: s.prefix})
		case lessee.Via.IsValid():
			routes = append(routes, nodenet.Route{Destination: s.prefix, Via: lessee.Via})
		}
	}
	return routes
}

// allowed returns the addresses of a set that may have routes: they are in a pool, and no node
// has them.
func (t *Table) allowed(prefix netip.Prefix, set lease.Set) lease.Set {
	whole := t.pools.ContainsPrefix(prefix)
	for o := range set.Offsets() {
		addr := addrAt(prefix, o)
		if t.taken[addr] > 0 || !whole && !t.pools.Contains(addr) {
			set &^= 1 << o
		}
	}
	return set
}

// Others returns the names of the other nodes that lease routed addresses, by the address that others
// reach them by.
func (t *Table) Others() map[netip.Addr]string {
	others := map[netip.Addr]string{}
	for _, b := range t.blocks {
		for _, s := range b.shares {
			if lessee := s.lessee.Value(); lessee.UID != t.self && lessee.Via.IsValid() {
				others[lessee.Via] = lessee.Name
			}
		}
	}
	return others
}
