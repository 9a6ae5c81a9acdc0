package poolstatus

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/gaissmai/bart"
)

// subnets finds pools by their subnets. The cost of a search depends on the pools that it
// finds and not on the number of pools.
type subnets struct {
	mu     sync.Mutex
	pools  bart.Table[[]string]
	byPool map[string]netip.Prefix
}

func newSubnets() *subnets { return &subnets{byPool: map[string]netip.Prefix{}} }

// put sets the subnet of a pool. The zero Prefix removes it.
func (s *subnets) put(pool string, subnet netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.byPool[pool]
	if was == subnet {
		return
	}
	s.drop(pool, was)
	if !subnet.IsValid() {
		return
	}
	s.byPool[pool] = subnet
	s.pools.Modify(subnet, func(names []string, _ bool) ([]string, bool) {
		return append(names, pool), false
	})
}

// drop removes a pool from its subnet. The caller holds s.mu.
func (s *subnets) drop(pool string, subnet netip.Prefix) {
	delete(s.byPool, pool)
	s.pools.Modify(subnet, func(names []string, _ bool) ([]string, bool) {
		names = slices.DeleteFunc(names, func(name string) bool { return name == pool })
		return names, len(names) == 0
	})
}

// overlapping returns the pools whose subnets overlap a prefix, ordered by name.
func (s *subnets) overlapping(prefix netip.Prefix) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []string
	for _, names := range s.pools.Subnets(prefix) {
		found = append(found, names...)
	}
	for subnet, names := range s.pools.Supernets(prefix) {
		if subnet != prefix.Masked() { // Subnets has that one
			found = append(found, names...)
		}
	}
	slices.Sort(found)
	return found
}
