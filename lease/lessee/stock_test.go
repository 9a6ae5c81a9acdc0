package lessee

import (
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// stockOf returns the stock of a node that leases some addresses of 10.0.0.0/28, and a pool of that block.
func stockOf(t *testing.T, leased lease.Set) (*stock, Pool) {
	t.Helper()
	prefix := netip.MustParsePrefix("10.0.0.0/28")
	var all netipx.IPSetBuilder
	all.AddPrefix(prefix)
	ranges, err := all.IPSet()
	if err != nil {
		t.Fatal(err)
	}
	s := &stock{
		waiters: newWaitQueue(), mu: &sync.Mutex{},
		journal:  &journal{entries: map[netip.Addr]Entry{}, dirty: map[netip.Addr]bool{}},
		cache:    &blockCache{nodeUID: "here", blocks: map[netip.Prefix]cachedBlock{}},
		reserved: map[netip.Addr]bool{}, freedAt: map[netip.Addr]time.Time{},
	}
	b := lease.EmptyBlockOf(prefix.Addr())
	b.Version, b.Leases = "1", []lease.Lease{{Node: lease.Node{UID: "here"}, Addrs: leased}}
	s.cache.put(b)
	return s, Pool{Name: "pool", Ranges: ranges}
}

func tenDot(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, last}) }

func TestStockHasOnlyAddressesThatNothingKeeps(t *testing.T) {
	s, _ := stockOf(t, 0b11110)
	b, _ := s.cache.get(lease.BlockOf(tenDot(1)))
	b.Version, b.Pins = "2", []lease.Pin{{Addr: tenDot(1)}}
	s.cache.put(b)
	s.journal.set(Entry{Addr: tenDot(2), State: Cooling})
	s.reserve(tenDot(3))
	if free := slices.Collect(s.free()); !slices.Equal(free, []netip.Addr{tenDot(4)}) {
		t.Errorf("%v are free, want the leased address without pin, entry and reservation", free)
	}
	for last := range byte(5) {
		if got := s.reserveIfFree(tenDot(last)); got != (last == 4) {
			t.Errorf("%s is reserved as a free address: %t", tenDot(last), got)
		}
	}
}

func TestStockHandsOutEachAddressOnceAndTheLongestFreeFirst(t *testing.T) {
	s, pool := stockOf(t, 0b11110)
	s.restock(tenDot(1), time.Unix(20, 0))
	s.restock(tenDot(2), time.Unix(10, 0))
	var picked []netip.Addr
	for range 5 {
		if addr, ok := s.pick(Owner{}, pool); ok {
			picked = append(picked, addr)
		}
	}
	if want := []netip.Addr{tenDot(3), tenDot(4), tenDot(2), tenDot(1)}; !slices.Equal(picked, want) {
		t.Errorf("picked %v, want %v", picked, want)
	}
}

func TestDroppedBlockRemembersItsVersionOnlyIfItWasLeased(t *testing.T) {
	for leased, wantBack := range map[lease.Set]bool{0b10: false, 0: true} {
		s, _ := stockOf(t, leased)
		old, _ := s.cache.get(lease.BlockOf(tenDot(1)))
		s.cache.drop(old.Prefix())
		old.Leases = []lease.Lease{{Node: lease.Node{UID: "here"}, Addrs: 0b10}}
		s.cache.put(old)
		if back := s.cache.isLeased(tenDot(1)); back != wantBack {
			t.Errorf("after a lease of %04b, the dropped version is cached again: %t", leased, back)
		}
	}
}
