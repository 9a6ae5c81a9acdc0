package holder

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ClusterObjects holds the IPBlocks, SpiderEndpoints and pods in which [Find] looks for the holders of addresses.
type ClusterObjects struct {
	Blocks    []*ipblock.Object
	Endpoints []*Endpoint
	Pods      []Pod
	// PodsListed is set if Pods contains every live pod that Endpoints may name. A pod that is missing from
	// Pods then counts as ended.
	PodsListed bool
	// EndpointOf returns the SpiderEndpoint of the pod or virtual machine that an address is pinned to, or
	// nil. That endpoint only decides whether the pin is ignored. Its own addresses are not added to the
	// result. The function may be nil.
	EndpointOf func(lease.Holder) *Endpoint
}

// WithBlocks returns endpoints together with the blocks of the addresses that they record or request. block looks one up by name.
func WithBlocks(block func(name string) (*ipblock.Object, bool), endpoints ...*Endpoint) ClusterObjects {
	r, seen := ClusterObjects{Endpoints: endpoints}, map[netip.Prefix]bool{}
	for _, e := range endpoints {
		for _, a := range e.Record.Addresses {
			if prefix := lease.BlockOf(a.Addr); !seen[prefix] {
				if b, ok := block(lease.Name(prefix)); ok {
					r.Blocks = append(r.Blocks, b)
				}
				seen[prefix] = true
			}
		}
	}
	return r
}

// Find returns who has each address, according to the blocks, endpoints and pods in r. The policy selects
// which of these objects are believed.
func Find(r ClusterObjects, p EvidencePolicy) *EvidenceByAddress {
	var t EvidenceByAddress
	blocks := map[netip.Prefix]*lease.Block{}
	for _, b := range r.Blocks {
		if p.addBlock(&t, b, r.EndpointOf); p.confirmedOnly {
			blocks[b.Block.Prefix()] = &b.Block
		}
	}
	live := make(map[string]bool, len(r.Pods))
	for i := range r.Pods {
		live[r.Pods[i].UID] = true
		for _, e := range EvidenceFromPod(&r.Pods[i]) {
			t.addOfNextPod(e)
		}
	}
	for _, e := range r.Endpoints {
		p.addEndpoint(&t, e, blocks, r.PodsListed && !live[e.Record.PodUID])
	}
	return &t
}

func (p *EvidencePolicy) addBlock(t *EvidenceByAddress, b *ipblock.Object, endpointOf func(lease.Holder) *Endpoint) {
	if b.Err != nil && p.invalidBlocks {
		p.addInvalidBlock(t, b.Name)
	}
	for _, pin := range b.Block.Pins {
		e := evidenceFromPin(pin)
		if !p.scope.contains(e.Addr) || !slices.Contains(p.pins, e.Holder.Kind) {
			continue
		}
		if _, leased := b.Block.LesseeOf(e.Addr); leased && e.Holder.Kind == lease.HolderPod && p.endpointsReplacePins {
			e.Pinned, e.PodEnded = false, true // The pod may only wait for the address, so one that uses it comes first.
		}
		var endpoint *Endpoint
		if endpointOf != nil {
			endpoint = endpointOf(e.Holder)
		}
		if p.acceptsPin(&e, endpoint) {
			t.add(e)
		}
	}
}

// addInvalidBlock records each address of an undecodable IPBlock as in use by an unknown holder. The
// addresses follow from the block's name, so nothing is recorded if the name is invalid too.
func (p *EvidencePolicy) addInvalidBlock(t *EvidenceByAddress, name string) {
	prefix, _ := lease.ParseName(name)
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if p.scope.contains(addr) {
			t.add(Evidence{Addr: addr, Unknown: "IPBlock " + name + " is invalid", Pinned: true})
		}
	}
}

// acceptsPin reports whether the policy accepts a pin as proof that its address is in use. endpoint is the
// SpiderEndpoint of the pin's pod or virtual machine, or nil.
func (p *EvidencePolicy) acceptsPin(pin *Evidence, endpoint *Endpoint) bool {
	if p.yieldsToOtherPools && p.scope.inOtherPool(pin.Addr) {
		return false
	}
	if endpoint == nil {
		return true
	}
	if p.endpointsReplacePins {
		return !endpoint.HasAddress(pin.Holder.Interface, pin.Addr)
	}
	fromOtherPool := func(e Evidence) bool { return e.Addr == pin.Addr && p.scope.isOtherPool(e.Pool) }
	return !p.scope.inOtherPool(pin.Addr) || !slices.ContainsFunc(endpoint.Evidence, fromOtherPool)
}

func (p *EvidencePolicy) addEndpoint(t *EvidenceByAddress, endpoint *Endpoint, blocks map[netip.Prefix]*lease.Block, podEnded bool) {
	keeps := endpoint.Record.Sticky
	if p.identities != nil {
		keeps = addressesOutlivePod(&endpoint.Record, *p.identities)
	}
	if podEnded && !keeps && !p.endedPods {
		return
	}
	for _, e := range endpoint.Evidence {
		if p.confirmedOnly {
			if b := blocks[lease.BlockOf(e.Addr)]; b == nil || !e.IsConfirmedBy(b) {
				continue
			}
		}
		e.PodEnded = podEnded
		if !keeps {
			e.Holder.Kind, e.Holder.ObjectKind = lease.HolderPod, ""
		}
		overruled := p.pinsReplaceEndpoints && t.isPinned(e.Addr)
		if !overruled && p.acceptsEndpointAddress(&e) {
			t.add(e)
		}
	}
}

func (t *EvidenceByAddress) isPinned(addr netip.Addr) bool {
	best, _ := t.Holder(addr)
	return best.Pinned
}

// acceptsEndpointAddress reports whether an address in a SpiderEndpoint counts as in use in the policy's pool.
// An address from a deleted pool counts, because that pool may have been recreated under a new name.
func (p *EvidencePolicy) acceptsEndpointAddress(e *Evidence) bool {
	if p.wholePool && e.Pool == p.scope.Pool {
		return true
	}
	if !p.scope.contains(e.Addr) || p.scope.isOtherPool(e.Pool) {
		return false
	}
	return !p.yieldsToOtherPools || !p.scope.inOtherPool(e.Addr)
}

// addressesOutlivePod reports whether the rules let the addresses in a SpiderEndpoint outlive the endpoint's pod.
func addressesOutlivePod(e *lease.Endpoint, rules identity.AddressKeepingRules) bool {
	switch {
	case !e.Sticky:
		return false
	case e.EndsWith != lease.Reference{}:
		return true
	case e.OwnerKind == identity.KindMachine:
		return rules.Machines
	}
	_, _, ofStatefulSet := identity.SplitStatefulSetPodName(e.Pod)
	ownedOrOrphaned := e.OwnerKind == "StatefulSet" || e.OwnerKind == identity.OwnerKindOfBarePod
	return rules.StatefulSets && ownedOrOrphaned && ofStatefulSet
}
