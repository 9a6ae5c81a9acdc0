// Package survey finds the addresses that pods use although no Holdfast agent has assigned them. Such
// addresses come from another IPAM, from a backup, or from the time before the IPBlocks were deleted.
//
// Before the first address of a pool is used, a survey lists the pods and endpoints of the cluster
// (survey.go) and finds the holder of each address (this file). The addresses in the pool are pinned to their
// holders, so that no node leases them (pin.go). If an endpoint lists an address for a StatefulSet's pod or a
// virtual machine, the address is pinned to that identity, which keeps it from then on. Every other pin is
// removed when its pod ends (package pins of the controller). An endpoint from an export or a backup gets
// the addresses that no pod uses (awaited.go). [lease.Block.Grant] writes all these pins, and those of IPAMClaims.
//
// The survey also names the conflicts that it finds, until they end (conflicts.go).
//
// A survey sees only what the API server knows, so it does not find external hosts.
package survey

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AddressUsageSnapshot is a snapshot of which pod uses which address.
type AddressUsageSnapshot struct {
	// startTime is when the first list request started. The survey covers every address in use at that time.
	startTime time.Time
	evidence  *holder.EvidenceByAddress
	// used has the addresses of evidence, in ascending order.
	used      []netip.Addr
	podsByUID map[string]holder.Pod
	users     *AddressUsers
	// awaited holds the addresses of the endpoints that await their first pod.
	awaited []Request
}

// newAddressUsageSnapshot works out from pods and SpiderEndpoints who uses each address. An endpoint is
// ignored if its pod is gone, unless the rules let its addresses outlive the pod.
func newAddressUsageSnapshot(began time.Time, pods []holder.Pod, endpoints []lease.Endpoint, rules identity.AddressKeepingRules) *AddressUsageSnapshot {
	s := &AddressUsageSnapshot{startTime: began, podsByUID: map[string]holder.Pod{}}
	for _, p := range pods {
		s.podsByUID[p.UID] = p
	}
	records := holder.ClusterObjects{Pods: pods, PodsListed: true}
	for _, e := range endpoints {
		records.Endpoints = append(records.Endpoints, holder.EndpointFromRecord(e))
		s.awaited = append(s.awaited, RequestsOfEndpoint(&e)...)
	}
	s.evidence, s.users = holder.Find(records, holder.PolicyForFirstPoolUse(rules)), FindUsers(pods, records.Endpoints)
	for addr := range s.evidence.Holders() {
		s.used = append(s.used, addr)
	}
	return s
}

type namespaceMayUseFunc = func(ctx context.Context, namespace string, addr netip.Addr) (bool, error)

// holdersInPool returns who uses each occupied address of a pool. foreign holds the allocations that another
// IPAM has left in the pool's status. Such an allocation is believed if its pod exists. The pod may be
// starting, so its own status may not show the address yet.
func (s *AddressUsageSnapshot) holdersInPool(ctx context.Context, pool *netipx.IPSet, foreign map[netip.Addr]v2beta1.Allocation,
	isOpen namespaceMayUseFunc) (map[netip.Addr]holder.Evidence, error) {
	found := map[netip.Addr]holder.Evidence{}
	for addr, a := range foreign {
		if p, exists := s.podsByUID[a.PodUID]; exists && pool.Contains(addr) {
			found[addr] = p.WeakestEvidenceFor(lease.EndpointAddress{Interface: cluster.FirstInterface, Addr: addr})
		}
	}
	for _, addr := range s.usedAddressesIn(pool) {
		evidence, ok, err := s.findHolder(ctx, addr, isOpen)
		if err != nil {
			return nil, err
		}
		allocated, known := found[addr]
		allocationWins := known && evidence.Unverified && evidence.PodUID != allocated.PodUID
		if ok && !allocationWins {
			found[addr] = evidence
		}
	}
	return found, nil
}

// usedAddressesIn returns the addresses of a set that have evidence, in ascending order. It looks at no other address.
func (s *AddressUsageSnapshot) usedAddressesIn(set *netipx.IPSet) (addrs []netip.Addr) {
	for _, r := range set.Ranges() {
		i, _ := slices.BinarySearchFunc(s.used, r.From(), netip.Addr.Compare)
		for ; i < len(s.used) && r.Contains(s.used[i]); i++ {
			addrs = append(addrs, s.used[i])
		}
	}
	return addrs
}

// findHolder returns the most credible user of an address; ok is false if there is none. A pod's annotation,
// which a tenant can write, is believed only if the pod's namespace may use the address. If several pods are
// equally credible, the result has the kind [lease.HolderSeveralPods].
func (s *AddressUsageSnapshot) findHolder(ctx context.Context, addr netip.Addr, isOpen namespaceMayUseFunc) (best holder.Evidence, ok bool, err error) {
	for _, evidence := range s.evidence.RankedHolders(addr) {
		if evidence.Unverified {
			open, err := isOpen(ctx, evidence.Holder.Namespace, addr)
			if err != nil {
				return best, false, err
			}
			if !open {
				continue
			}
		}
		reported := evidence.Unverified || evidence.InStatus // The pod's annotation or status lists the address.
		if !ok {
			best, ok = evidence, true
		} else if !best.Holder.OutlivesPod() && best.Unverified == evidence.Unverified && reported {
			best.Holder.Kind, best.Holder.Interface = lease.HolderSeveralPods, ""
		}
	}
	return best, ok, nil
}
