package lessee

import (
	"encoding/binary"
	"hash/fnv"
	"iter"
	"math/bits"
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// poolBlockIterator enumerates the blocks that overlap a pool's address ranges. Each node begins at a different
// block, so that nodes seldom compete for one block while others are free.
type poolBlockIterator struct {
	ranges      []netipx.IPRange
	blockCounts []uint64
	totalBlocks uint64
	firstBlock  uint64
}

func newPoolBlockIterator(set *netipx.IPSet, seed string) *poolBlockIterator {
	w := &poolBlockIterator{ranges: set.Ranges()}
	for _, r := range w.ranges {
		n := blockCount(r)
		w.blockCounts = append(w.blockCounts, n)
		w.totalBlocks += n
	}
	if w.totalBlocks > 0 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(seed)) // A hash.Hash never returns an error.
		w.firstBlock = h.Sum64() % w.totalBlocks
	}
	return w
}

// blocksFrom iterates over all blocks with their positions. It starts at position begin and wraps around. A
// block that two ranges share may come twice.
func (w *poolBlockIterator) blocksFrom(begin uint64) iter.Seq2[uint64, netip.Prefix] {
	return func(yield func(uint64, netip.Prefix) bool) {
		for i := range w.totalBlocks {
			at := (begin + i) % w.totalBlocks
			if !yield(at, w.blockAt((w.firstBlock+at)%w.totalBlocks)) {
				return
			}
		}
	}
}

// blockAt returns the n-th block of the ranges.
func (w *poolBlockIterator) blockAt(n uint64) netip.Prefix {
	for i, r := range w.ranges {
		if n < w.blockCounts[i] {
			return blockAfter(lease.BlockOf(r.From()), n)
		}
		n -= w.blockCounts[i]
	}
	panic("unreachable: n is below the total")
}

// blockCount returns how many blocks a range touches, at most maxBlocksPerRange.
func blockCount(r netipx.IPRange) uint64 {
	fromHi, fromLo := toUint128(lease.BlockOf(r.From()).Addr())
	toHi, toLo := toUint128(lease.BlockOf(r.To()).Addr())
	lo, borrow := bits.Sub64(toLo, fromLo, 0)
	hi, _ := bits.Sub64(toHi, fromHi, borrow)
	if hi != 0 || lo/lease.Size >= maxBlocksPerRange {
		return maxBlocksPerRange
	}
	return lo/lease.Size + 1
}

// blockAfter returns the n-th block after first.
func blockAfter(first netip.Prefix, n uint64) netip.Prefix {
	hi, lo := toUint128(first.Addr())
	lo, carry := bits.Add64(lo, n*lease.Size, 0)
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], hi+carry)
	binary.BigEndian.PutUint64(b[8:], lo)
	addr := netip.AddrFrom16(b)
	if first.Addr().Is4() {
		addr = addr.Unmap()
	}
	return lease.BlockOf(addr)
}

// toUint128 returns an address as a 128-bit number. An IPv4 address is converted in its IPv4-mapped form.
func toUint128(a netip.Addr) (hi, lo uint64) {
	b := a.As16()
	return binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])
}
