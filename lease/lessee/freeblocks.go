package lessee

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// A node watches only the blocks in which it leases. If a pool is exhausted, addresses
// become free in the blocks of other nodes, and a search that reads one block after
// the other finds them late. So the node lists the blocks with free addresses.

const (
	// blocksPerRegion is the number of blocks in a region, the address range by which blocks are listed. It
	// is small enough for a short list, and large enough that a pool has few regions.
	blocksPerRegion = 256
	// maxListedRegionsPerPool limits the listing of blocks to a pool's first 64 regions ([lease.RegionOf]), which
	// make an IPv4 /14. Free addresses beyond them are found by reading blocks one by one.
	maxListedRegionsPerPool = 64
	// minBlockListInterval is the shortest time between two list requests for one pool.
	minBlockListInterval = 500 * time.Millisecond
)

// regionsOf returns the regions (IPv4 /20 or IPv6 /116) that overlap the set, in order, and at most
// maxListedRegionsPerPool.
func regionsOf(set *netipx.IPSet) []netip.Prefix {
	var regions []netip.Prefix
	for _, r := range set.Ranges() {
		for at := lease.BlockOf(r.From()); ; at = blockAfter(lease.RegionOf(at), blocksPerRegion) {
			region := lease.RegionOf(at)
			if !slices.Contains(regions, region) {
				regions = append(regions, region)
			}
			if len(regions) == maxListedRegionsPerPool {
				return regions
			}
			if region.Contains(r.To()) {
				break
			}
		}
	}
	return regions
}

// claimFromListedBlocks lists the blocks with free addresses, and claims addresses of the pool from them
// until this node has a free address for each waiting pod. It lists at most once per minBlockListInterval,
// and returns the number of addresses claimed.
func (c *claimer) claimFromListedBlocks(ctx context.Context, p Pool, waiting func() int) (int, error) {
	if !c.allowBlockListRequest(p.Name) {
		return 0, nil
	}
	blocks, err := c.cluster.Roomy(ctx, regionsOf(p.Ranges))
	if err != nil {
		// Without the list, a later search may still find an address.
		return 0, fmt.Errorf("pool %q: %w: list blocks with free addresses: %w", p.Name, ErrSearching, err)
	}
	total := 0
	missing := func() int { return waiting() - c.stock.count(p) }
	for _, b := range c.shuffleForNode(blocks) {
		if addrsInRanges(&b, p.Ranges)&b.Claimable()&^b.Remembered() == 0 {
			if rememberedIn(&b, p) != 0 {
				c.markBlockFull(&b, p)
			}
			continue
		}
		c.mu.Lock()
		delete(c.full, keyOfPoolAndBlock(p, b.Prefix()))
		c.mu.Unlock()
		got, _, err := c.claimInBlock(ctx, b.Prefix(), p, missing)
		total += got
		if err != nil || missing() <= 0 {
			return total, err
		}
	}
	return total, nil
}

// allowBlockListRequest rate-limits the list requests for a pool. It reports whether a request is allowed
// now, and if so records the time.
func (c *claimer) allowBlockListRequest(pool string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	if ago := now.Sub(c.listedAt[pool]); 0 <= ago && ago < minBlockListInterval {
		return false
	}
	c.listedAt[pool] = now
	return true
}

// shuffleForNode sorts blocks in an order that differs from node to node, so that nodes
// with the same list begin with different blocks.
func (c *claimer) shuffleForNode(blocks []lease.Block) []lease.Block {
	key := func(b lease.Block) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(c.node.UID + b.Name())) // A hash.Hash never returns an error.
		return h.Sum64()
	}
	return slices.SortedFunc(slices.Values(blocks), func(x, y lease.Block) int { return cmp.Compare(key(x), key(y)) })
}
