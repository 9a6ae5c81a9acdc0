package poolstatus

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// TestEachAddressOfAPoolHasOneState compares the count with a look at every address of random pools
// and blocks.
func TestEachAddressOfAPoolHasOneState(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	base := netip.MustParseAddr("10.6.0.0")
	for range 2000 {
		var all, usable netipx.IPSetBuilder
		pods, own := map[netip.Addr]v2beta1.Allocation{}, map[netip.Addr]bool{}
		leased := map[netip.Addr]bool{}
		var blocks []*ipblock.Object
		want := metrics.PoolAddressCounts{}
		addr := base
		for range 4 {
			prefix := lease.BlockOf(addr)
			block, err := lease.NewBlock(prefix)
			if err != nil {
				t.Fatal(err)
			}
			o := &ipblock.Object{Block: block}
			o.Name = block.Name()
			if random.IntN(8) == 0 {
				o.Block, o.Err = lease.Block{}, errors.New("invalid")
			}
			var lent lease.Set
			for ; prefix.Contains(addr); addr = addr.Next() {
				inPool, reserved := random.IntN(4) > 0, random.IntN(5) == 0
				leased[addr] = random.IntN(2) == 0 || o.Err != nil
				if leased[addr] && o.Err == nil {
					lent |= 1 << lease.Offset(addr)
				}
				if random.IntN(4) == 0 {
					pods[addr] = v2beta1.Allocation{}
				} else if random.IntN(6) == 0 && o.Err == nil {
					own[addr] = true
					o.Block.Pins = append(o.Block.Pins, lease.Pin{Addr: addr, Identity: lease.Identity{Kind: lease.KindNode}})
				}
				if !inPool {
					continue
				}
				all.Add(addr)
				if !reserved {
					usable.Add(addr)
				}
				_, used := pods[addr]
				switch {
				case used:
					want.Assigned++
				case own[addr]:
				case reserved:
					want.Reserved++
				case leased[addr]:
					want.Held++
				default:
					want.Free++
				}
			}
			if o.Err == nil {
				o.Block.Leases = []lease.Lease{{Node: lease.Node{UID: "n"}, Addrs: lent}}
			}
			blocks = append(blocks, o)
		}
		if diff := cmp.Diff(want, countUsage(nil, setOf(t, &all), setOf(t, &usable), pods, blocks)); diff != "" {
			t.Fatalf("the pool's use (-want +got):\n%s", diff)
		}
	}
}

func setOf(t *testing.T, b *netipx.IPSetBuilder) *netipx.IPSet {
	t.Helper()
	set, err := b.IPSet()
	if err != nil {
		t.Fatal(err)
	}
	return set
}
