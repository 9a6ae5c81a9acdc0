package ipblock

import (
	"iter"
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// BlocksOverlapping iterates over the blocks that contain addresses of the set, in ascending order and without
// duplicates. An IPv6 pool can span far too many blocks: check its size first, or stop early.
func BlocksOverlapping(set *netipx.IPSet) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		var last netip.Prefix
		for _, r := range set.Ranges() {
			for addr := r.From(); addr.IsValid() && !r.To().Less(addr); {
				p := lease.BlockOf(addr)
				if p != last && !yield(p) {
					return
				}
				last = p
				addr = netipx.PrefixLastIP(p).Next()
			}
		}
	}
}
