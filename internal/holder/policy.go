package holder

import (
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Policy says which records count as evidence. This file has all policies, and policy_test.go shows how their
// answers differ.
type Policy struct {
	scope Scope
	// pins lists the kinds of holders whose pins count.
	pins []lease.HolderKind
	// invalidBlocks makes every address of an invalid block count as in use.
	invalidBlocks bool
	// pinsReplaceEndpoints ignores all endpoints for an address whose pin counts. endpointsReplacePins
	// ignores a pin if its holder's endpoint lists the address.
	pinsReplaceEndpoints, endpointsReplacePins bool
	// wholePool counts every address that an endpoint has from the scope's pool, even if the pool has lost it.
	wholePool bool
	// yieldsToOtherPools counts an address that another pool also contains only if an endpoint names this pool.
	yieldsToOtherPools bool
	// endedPods counts the endpoint of a pod that has ended, even if the addresses have ended with the pod.
	endedPods bool
	// identities, if set, decides which endpoints keep their addresses, in place of the endpoints themselves.
	identities *identity.Rules
}

// Scope limits a policy to some addresses of one pool. The zero Scope covers all addresses of all pools.
type Scope struct {
	Pool      string
	Addresses *netipx.IPSet
	// IsOtherPool reports whether a name belongs to an existing pool other than Pool.
	IsOtherPool func(name string) bool
	// InOtherPool reports whether another pool also contains an address.
	InOtherPool func(netip.Addr) bool
}

func (s *Scope) contains(addr netip.Addr) bool {
	return s.Addresses == nil || s.Addresses.Contains(addr)
}

func (s *Scope) isOtherPool(name string) bool { return s.IsOtherPool != nil && s.IsOtherPool(name) }

func (s *Scope) inOtherPool(addr netip.Addr) bool { return s.InOtherPool != nil && s.InOtherPool(addr) }

func identityKinds() []lease.HolderKind {
	return []lease.HolderKind{lease.HolderPodName, lease.HolderMachine, lease.HolderOtherObject}
}

// ForAddressCheck is the webhook's policy for addresses that a pod requests or a pool loses. The pin of a
// single pod does not count, because only an endpoint shows that such a pod has got the address.
func ForAddressCheck(s Scope) Policy {
	pins := append(identityKinds(), lease.HolderExternalHost, lease.HolderNode)
	return Policy{scope: s, pins: pins, invalidBlocks: true, pinsReplaceEndpoints: true}
}

// ForDeletionWarning is the webhook's policy for a pool that is being deleted. It finds pods and virtual
// machines, also with addresses that the pool has lost since.
func ForDeletionWarning(s Scope) Policy {
	p := ForAddressCheck(s)
	p.pinsReplaceEndpoints, p.wholePool = false, true
	return p
}

// ForPoolStatus is the policy for status.allocatedIPs. A pin counts only if the endpoint lacks its address:
// either a pod is about to get the address, or the pin is about to be removed.
func ForPoolStatus(s Scope) Policy {
	pins := append(identityKinds(), lease.HolderPod, lease.HolderSeveralPods, lease.HolderIPAMClaim)
	return Policy{scope: s, pins: pins, endpointsReplacePins: true, wholePool: true}
}

// ForPoolFinalizer is the policy by which a deleted pool stays. It leaves shared addresses to the other pool,
// so that a pool that overlaps by mistake can be deleted.
func ForPoolFinalizer(s Scope) Policy {
	p := ForPoolStatus(s)
	p.yieldsToOtherPools = true
	return p
}

// ForSurvey is the policy before a pool's first use. The endpoints may come from another IPAM, so this
// cluster's rules decide which of them keep their addresses without a pod.
func ForSurvey(rules identity.Rules) Policy { return Policy{identities: &rules} }

// ForHandover is the policy for the records that Spiderpool gets when it replaces Holdfast. Every endpoint
// counts, because Spiderpool releases the addresses of ended pods itself.
func ForHandover() Policy { return Policy{endedPods: true} }

// ForPods is the policy for the question which addresses some pods may still use. The fencer and the removal
// of single pods' pins ask it, and so does kubectl holdfast where it has neither a journal nor a pin.
func ForPods() Policy { return Policy{} }
