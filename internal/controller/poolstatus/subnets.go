package poolstatus

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/gaissmai/bart"
)

// subnetIndex finds pools by subnet. The cost of a search depends on the number of matches, not on the total
// number of pools.
type subnetIndex struct {
	mu     sync.Mutex
	pools  bart.Table[[]string]
	byPool map[string]netip.Prefix
}

func newSubnetIndex() *subnetIndex { return &subnetIndex{byPool: map[string]netip.Prefix{}} }

// setSubnet records the subnet of a pool. The zero Prefix removes the pool from the index.
func (s *subnetIndex) setSubnet(pool string, subnet netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.byPool[pool]
	if was == subnet {
		return
	}
	s.removePool(pool, was)
	if !subnet.IsValid() {
		return
	}
	s.byPool[pool] = subnet
	s.pools.Modify(subnet, func(names []string, _ bool) ([]string, bool) {
		return append(names, pool), false
	})
}

// removePool removes a pool from the index, where it is listed under the subnet. The caller holds s.mu.
func (s *subnetIndex) removePool(pool string, subnet netip.Prefix) {
	delete(s.byPool, pool)
	s.pools.Modify(subnet, func(names []string, _ bool) ([]string, bool) {
		names = slices.DeleteFunc(names, func(name string) bool { return name == pool })
		return names, len(names) == 0
	})
}

// overlappingPools returns the pools whose subnets overlap a prefix, ordered by name.
func (s *subnetIndex) overlappingPools(prefix netip.Prefix) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []string
	for _, names := range s.pools.Subnets(prefix) {
		found = append(found, names...)
	}
	for subnet, names := range s.pools.Supernets(prefix) {
		if subnet != prefix.Masked() { // The loop above has found the exact match.
			found = append(found, names...)
		}
	}
	slices.Sort(found)
	return found
}
