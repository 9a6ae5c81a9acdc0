package lessee

import (
	"cmp"
	"iter"
	"net/netip"
	"sync"
	"time"
)

// stock knows which of this node's addresses are free, and hands each to one call at a time.
//
//   - An address is free if it is leased to this node, and is not pinned, named, remembered for a former holder,
//     in the journal or reserved. That is computed from cache and journal each time, so it cannot disagree with them.
//   - A call reserves an address that it is about to assign, and unreserves it when it has done so or has failed.
//     Meanwhile no other call picks it, and it does not become free.
//
// mu guards the fields below it.
type stock struct {
	waiters *waitQueue

	mu       *sync.Mutex
	journal  *journal
	cache    *blockCache
	reserved map[netip.Addr]bool
	freedAt  map[netip.Addr]time.Time
}

// free iterates over the free addresses. The caller holds mu.
func (s *stock) free() iter.Seq[netip.Addr] {
	return func(yield func(netip.Addr) bool) {
		for b, leased := range s.cache.leasedBlocks() {
			for o := range (leased &^ b.Pinned() &^ b.Named() &^ b.Remembered()).Offsets() {
				if addr := b.Addr(o); s.isUnused(addr) && !yield(addr) {
					return
				}
			}
		}
	}
}

// isUnused reports whether an address is neither in the journal nor reserved. The caller holds mu.
func (s *stock) isUnused(addr netip.Addr) bool {
	_, journaled := s.journal.entries[addr]
	return !journaled && !s.reserved[addr]
}

// isReserved reports whether a call is about to assign an address. The caller holds mu.
func (s *stock) isReserved(addr netip.Addr) bool { return s.reserved[addr] }

// reserve reserves an address that the caller has chosen from the journal. The caller holds mu.
func (s *stock) reserve(addr netip.Addr) { s.reserved[addr] = true }

// restock drops the entry of an address whose cool-down has ended, and wakes the waiters. The caller holds mu.
func (s *stock) restock(addr netip.Addr, now time.Time) {
	s.journal.drop(addr)
	s.freedAt[addr] = now
	s.waiters.wake()
}

// forget drops the entry of an address that was yielded. The caller holds mu.
func (s *stock) forget(addr netip.Addr) {
	s.journal.drop(addr)
	delete(s.freedAt, addr)
}

// count returns the number of free addresses of a pool.
func (s *stock) count(p Pool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for addr := range s.free() {
		if p.Ranges.Contains(addr) {
			n++
		}
	}
	return n
}

// pick reserves and returns the pool's address that has been free for the longest time. Addresses that were never
// used come first, and the lower address wins a tie. pick returns false if all free addresses are needed for pods
// that are ahead of owner in the wait queue.
func (s *stock) pick(owner Owner, p Pool) (best netip.Addr, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for addr := range s.free() {
		if !p.Ranges.Contains(addr) {
			continue
		}
		if n++; n == 1 || cmp.Or(s.freedAt[addr].Compare(s.freedAt[best]), addr.Compare(best)) < 0 {
			best = addr
		}
	}
	if n <= s.waiters.countBefore(owner, p.Name) {
		return netip.Addr{}, false
	}
	s.reserve(best)
	return best, true
}

// reserveIfFree reserves an address if it is free, and reports whether it was.
func (s *stock) reserveIfFree(addr netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for free := range s.free() {
		if free == addr {
			s.reserve(addr)
			return true
		}
	}
	return false
}

// reserveIfUnused reserves an address, whether it is leased or not. It returns false if the address is already
// reserved or has a journal entry. In the latter case it also returns that entry.
func (s *stock) reserveIfUnused(addr netip.Addr) (e Entry, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isUnused(addr) {
		return s.journal.entries[addr], false
	}
	s.reserve(addr)
	return Entry{}, true
}

// tryReserve reserves an address, whatever its entry is. It returns false if another call has reserved it.
func (s *stock) tryReserve(addr netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reserved[addr] {
		return false
	}
	s.reserve(addr)
	return true
}

func (s *stock) unreserve(addr netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.reserved, addr)
}

func (s *stock) unreserveAll(entries []Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		delete(s.reserved, e.Addr)
	}
}
