// Package survey finds the addresses that pods have although no agent of Holdfast has
// assigned them: they come from another IPAM, from a backup, or from a time
// before the IPBlocks were deleted.
//
// Before the first address of a pool is used, a survey lists the pods and the endpoints of
// the cluster (survey.go) and finds the holder of each address (this file). The addresses
// that lie in the pool are pinned to their holders, so that no node leases them (pin.go).
// An address that an endpoint has for a StatefulSet's pod or a virtual machine is pinned to
// that identity, which keeps it from then on. Any other pin lasts as long as its pod
// (package pins of the controller).
//
// A survey sees what the API server knows. External hosts are not in it.
package survey

import (
	"context"
	"net/netip"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Survey is which pod had which address at one moment.
type Survey struct {
	// began is when the first read began. What was in use then is in the survey.
	began time.Time
	has   holder.Table
	byUID map[string]holder.Pod
}

// newSurvey finds the holder of each address. An endpoint counts if its pod exists, or if it
// belongs to an identity that keeps its addresses by the rules.
func newSurvey(began time.Time, pods []holder.Pod, endpoints []lease.Endpoint, rules identity.Rules) *Survey {
	s := &Survey{began: began, byUID: map[string]holder.Pod{}}
	for _, p := range pods {
		s.byUID[p.UID] = p
		s.has.Add(holder.OfPod(&p)...)
	}
	for _, e := range endpoints {
		_, exists := s.byUID[e.PodUID]
		e.Sticky = keepsAddresses(&e, rules)
		for _, c := range holder.OfEndpoint(&e) {
			if c.Over = !exists; exists || e.Sticky {
				s.has.Add(c)
			}
		}
	}
	return s
}

// keepsAddresses reports whether an endpoint belongs to an identity that keeps its addresses
// when its pod ends.
func keepsAddresses(e *lease.Endpoint, rules identity.Rules) bool {
	switch {
	case !e.Sticky:
		return false
	case e.EndsWith != lease.Reference{}:
		return true
	case e.OwnerKind == identity.KindMachine:
		return rules.Machines
	}
	_, _, ofStatefulSet := identity.SplitPodName(e.Pod)
	return rules.StatefulSets && e.OwnerKind == "StatefulSet" && ofStatefulSet
}

// SeveralPods is the interface in the pin of an address that several pods claim. No link has a colon in its name, so no
// pod gets the address by that pin, and it passes from one of the pods to the next (package pins).
const SeveralPods = "pods:several"

// opener reports whether the pods of a namespace may have an address.
type opener = func(ctx context.Context, namespace string, addr netip.Addr) (bool, error)

// in returns the holders of a pool's addresses. left are the allocations that the pool's
// status has from another IPAM. They count for pods that exist: such a pod may
// be starting, so that its own status does not show its address yet.
func (s *Survey) in(ctx context.Context, pool *netipx.IPSet, left map[netip.Addr]v2beta1.Allocation, isOpen opener) (map[netip.Addr]holder.Claim, error) {
	found := map[netip.Addr]holder.Claim{}
	for addr, a := range left {
		if p, exists := s.byUID[a.PodUID]; exists && pool.Contains(addr) {
			found[addr] = p.Claim(lease.EndpointAddress{Interface: cluster.FirstInterface, Addr: addr})
		}
	}
	for addr := range s.has.Holders() {
		if !pool.Contains(addr) {
			continue
		}
		c, ok, err := s.holder(ctx, addr, isOpen)
		if err != nil {
			return nil, err
		}
		if allocated, known := found[addr]; ok && (!known || !c.Hearsay || c.PodUID == allocated.PodUID) {
			found[addr] = c
		}
	}
	return found, nil
}

// holder returns the claim that has an address, ok only if there is one. An annotation counts only for an address that
// is open to its namespace. If several pods have equal evidence, the claim has the interface SeveralPods.
func (s *Survey) holder(ctx context.Context, addr netip.Addr, isOpen opener) (first holder.Claim, ok bool, err error) {
	for _, c := range s.has.Of(addr) {
		if c.Hearsay {
			open, err := isOpen(ctx, c.By.Namespace, addr)
			if err != nil {
				return first, false, err
			}
			if !open {
				continue
			}
		}
		if !ok {
			first, ok = c, true
		} else if !first.By.Lasts() && first.Hearsay == c.Hearsay && (c.Hearsay || c.Told) {
			first.By.Interface = SeveralPods
		}
	}
	return first, ok, nil
}
