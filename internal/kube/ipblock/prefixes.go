package ipblock

import (
	"iter"
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Prefixes yields the blocks that the addresses are in, in ascending order and each once.
// An IPv6 pool can have far too many of them: check the number before, or stop early.
func Prefixes(set *netipx.IPSet) iter.Seq[netip.Prefix] {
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
