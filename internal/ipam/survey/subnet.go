package survey

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// One survey of a SpiderSubnet serves all its automatic pools. They get only addresses that no pod had in that
// survey, so there is nothing to pin, and a pool that grows costs no list of the cluster's pods.

// FindHoldersInSubnet returns all apparent holders of a subnet's addresses. Requests are not among them. A listing of
// the cluster's pods that began after seen is reused.
func (s *Surveyor) FindHoldersInSubnet(ctx context.Context, subnet *v2beta1.SpiderSubnet, seen time.Time) (holders []holder.Evidence, err error) {
	addrs, err := subnet.Spec.AsPool().Addresses()
	if err != nil {
		return nil, fmt.Errorf("subnet %s: %w", subnet.Name, err)
	}
	survey, err := s.listings.newerThan(ctx, seen, s.runSurvey)
	if err != nil {
		return nil, fmt.Errorf("survey the addresses in use: %w", err)
	}
	for _, addr := range survey.usedAddressesIn(addrs) {
		holders = append(holders, survey.evidence.RankedHolders(addr)...)
	}
	return slices.DeleteFunc(holders, func(e holder.Evidence) bool { return e.Unverified && survey.podsByUID[e.PodUID].AwaitsSubnet }), nil
}

// ExpectUnusedAddresses announces a write of a pool that adds only addresses which no pod uses. was is nil for a new
// pool. If was needs no survey, neither does the written pool. The caller calls withdraw if the write fails.
func (s *Surveyor) ExpectUnusedAddresses(was, is *v2beta1.SpiderIPPool) (withdraw func()) {
	if was != nil && !s.IsSurveyed(was) && !s.isExpected(was) {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expected[is.Name] = is.Spec.IPs
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.expected, is.Name)
	}
}

// isExpected reports whether the pool has the addresses that [Surveyor.ExpectUnusedAddresses] announced last.
func (s *Surveyor) isExpected(pool *v2beta1.SpiderIPPool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	ips, ok := s.expected[pool.Name]
	return ok && slices.Equal(ips, pool.Spec.IPs)
}
