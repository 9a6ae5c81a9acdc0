package lessee

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// blockCache is what this node knows of the blocks. It makes no request: [blockStore] fills it.
//
// The state of a block in which this node has leased never goes back to an earlier version. So it is at least as
// new as this node's last write, however much a watch lags.
//
// It has no lock: the caller of each method holds the mutex that also guards the [journal].
type blockCache struct {
	nodeUID string
	blocks  map[netip.Prefix]cachedBlock
	// listVersion is the resourceVersion at which [Lessee.Start] was told all leases of this node. A lagging watch
	// may report a lease that had already ended then. Only this version shows that, because the list did not contain
	// that block.
	listVersion string
}

// cachedBlock is the latest state of a block that this node has seen.
type cachedBlock struct {
	block lease.Block
	// trusted is false after an update of the block has failed. The next update then starts with a read.
	trusted bool
	// everLeased is set if this node has ever leased an address of the block. The block's version then stays
	// cached after the lease ends, because a lagging watch may still report the lease, and only a later
	// version shows that the report is stale.
	everLeased bool
}

// put stores a block's state, unless a later state is already cached. It reports whether an address has become
// claimable in a known block in which this node leases.
func (c *blockCache) put(b lease.Block) (hasMoreRoom bool) {
	v, ok := c.blocks[b.Prefix()]
	needsRefresh := !v.trusted && b.Version == v.block.Version
	if ok && !lease.Newer(b.Version, v.block.Version) && !needsRefresh {
		return false
	}
	isLeased := b.LeasedTo(c.nodeUID) != 0
	c.blocks[b.Prefix()] = cachedBlock{block: b, trusted: true, everLeased: v.everLeased || isLeased}
	return ok && isLeased && b.Claimable()&^v.block.Claimable() != 0
}

// drop forgets the state of a block. If this node has ever leased in the block, it keeps the version, so that
// older states are still ignored.
func (c *blockCache) drop(prefix netip.Prefix) {
	v := c.blocks[prefix]
	if !v.everLeased {
		delete(c.blocks, prefix)
		return
	}
	empty := lease.EmptyBlockOf(prefix.Addr())
	empty.Version = v.block.Version
	c.blocks[prefix] = cachedBlock{block: empty, trusted: true, everLeased: true}
}

// dropUnleased drops the blocks in which this node leases nothing, except those that are still needed.
func (c *blockCache) dropUnleased(isNeeded func(netip.Prefix) bool) {
	for prefix, v := range c.blocks {
		if !isNeeded(prefix) && v.block.LeasedTo(c.nodeUID) == 0 {
			c.drop(prefix)
		}
	}
}

// markStale makes a block not fresh until it is put again.
func (c *blockCache) markStale(prefix netip.Prefix) {
	if v, ok := c.blocks[prefix]; ok {
		v.trusted = false
		c.blocks[prefix] = v
	}
}

// get returns the state of a block, and whether an update can be based on it. It cannot after a failed update of
// the block. Nor can it if this node leases nothing in the block, because the node does not watch such blocks.
func (c *blockCache) get(prefix netip.Prefix) (b lease.Block, fresh bool) {
	v := c.blocks[prefix]
	return v.block, v.trusted && v.block.LeasedTo(c.nodeUID) != 0
}

// isLeased reports whether this node leases addr.
func (c *blockCache) isLeased(addr netip.Addr) bool {
	v, ok := c.blocks[lease.BlockOf(addr)]
	return ok && v.block.IsLeasedTo(c.nodeUID, addr)
}

func (c *blockCache) pinAt(addr netip.Addr) (lease.Pin, bool) {
	v := c.blocks[lease.BlockOf(addr)]
	return v.block.PinAt(addr)
}

// leasedBlocks iterates over the blocks in which this node leases addresses, each with these addresses.
func (c *blockCache) leasedBlocks() iter.Seq2[lease.Block, lease.Set] {
	return func(yield func(lease.Block, lease.Set) bool) {
		for _, v := range c.blocks {
			if leased := v.block.LeasedTo(c.nodeUID); leased != 0 && !yield(v.block, leased) {
				return
			}
		}
	}
}

// leasedPins iterates over the pins of the addresses that this node leases.
func (c *blockCache) leasedPins() iter.Seq[lease.Pin] {
	return func(yield func(lease.Pin) bool) {
		for b, leased := range c.leasedBlocks() {
			for _, p := range b.Pins {
				if leased.Has(lease.Offset(p.Addr)) && !yield(p) {
					return
				}
			}
		}
	}
}

// pinsOfKind returns the leased pins of one kind, in the order of the addresses.
func (c *blockCache) pinsOfKind(kind lease.HolderKind) (pins []lease.Pin) {
	for p := range c.leasedPins() {
		if p.Holder().Kind == kind {
			pins = append(pins, p)
		}
	}
	slices.SortFunc(pins, func(x, y lease.Pin) int { return x.Addr.Compare(y.Addr) })
	return pins
}
