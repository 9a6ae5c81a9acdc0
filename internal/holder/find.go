package holder

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Records are the objects that a caller has read.
type Records struct {
	Blocks    []*ipblock.Object
	Endpoints []*Endpoint
	Pods      []Pod
	// PodsListed is set if Pods has every live pod that an endpoint may name. An endpoint's pod has ended if
	// it is not among them.
	PodsListed bool
	// EndpointOf returns the endpoint of a pin's holder, or nil. That endpoint only decides whether the pin
	// counts, and is no evidence by itself. The function may be nil.
	EndpointOf func(lease.Holder) *Endpoint
}

// Find returns the evidence for each address that the records show to be in use, as far as the policy counts it.
func Find(r Records, p Policy) *Table {
	var t Table
	for _, b := range r.Blocks {
		p.addBlock(&t, b, r.EndpointOf)
	}
	live := make(map[string]bool, len(r.Pods))
	for i := range r.Pods {
		live[r.Pods[i].UID] = true
		for _, e := range OfPod(&r.Pods[i]) {
			t.add(e)
		}
	}
	for _, e := range r.Endpoints {
		p.addEndpoint(&t, e, r.PodsListed && !live[e.Record.PodUID])
	}
	return &t
}

func (p *Policy) addBlock(t *Table, b *ipblock.Object, endpointOf func(lease.Holder) *Endpoint) {
	if b.Err != nil && p.invalidBlocks {
		p.addInvalidBlock(t, b.Name)
	}
	for _, pin := range b.Block.Pins {
		e := fromPin(pin)
		if !p.scope.contains(e.Addr) || !slices.Contains(p.pins, e.Holder.Kind) {
			continue
		}
		var endpoint *Endpoint
		if endpointOf != nil {
			endpoint = endpointOf(e.Holder)
		}
		if p.countsPin(&e, endpoint) {
			t.add(e)
		}
	}
}

// addInvalidBlock gives all addresses of a block to an unknown holder. A block with an invalid name has none.
func (p *Policy) addInvalidBlock(t *Table, name string) {
	prefix, _ := lease.ParseName(name)
	for addr := prefix.Addr(); prefix.Contains(addr); addr = addr.Next() {
		if p.scope.contains(addr) {
			t.add(Evidence{Addr: addr, Unknown: "IPBlock " + name + " is invalid", Pinned: true})
		}
	}
}

// countsPin applies the rules that depend on the endpoint of a pin's holder, which may be nil.
func (p *Policy) countsPin(pin *Evidence, endpoint *Endpoint) bool {
	if p.yieldsToOtherPools && p.scope.inOtherPool(pin.Addr) {
		return false
	}
	if endpoint == nil {
		return true
	}
	if p.endpointsReplacePins {
		return !endpoint.Has(pin.Holder.Interface, pin.Addr)
	}
	fromOtherPool := func(e Evidence) bool { return e.Addr == pin.Addr && p.scope.isOtherPool(e.Pool) }
	return !p.scope.inOtherPool(pin.Addr) || !slices.ContainsFunc(endpoint.Evidence, fromOtherPool)
}

func (p *Policy) addEndpoint(t *Table, endpoint *Endpoint, podEnded bool) {
	keeps := endpoint.Record.Sticky
	if p.identities != nil {
		keeps = keepsAddresses(&endpoint.Record, *p.identities)
	}
	if podEnded && !keeps && !p.endedPods {
		return
	}
	for _, e := range endpoint.Evidence {
		e.PodEnded = podEnded
		if !keeps {
			e.Holder.Kind, e.Holder.ObjectKind = lease.HolderPod, ""
		}
		overruled := p.pinsReplaceEndpoints && t.isPinned(e.Addr)
		if !overruled && p.countsEndpointAddress(&e) {
			t.add(e)
		}
	}
}

func (t *Table) isPinned(addr netip.Addr) bool {
	best, _ := t.Holder(addr)
	return best.Pinned
}

// countsEndpointAddress reports whether an address of an endpoint counts for the policy's pool. An address
// from a pool that no longer exists does, because that pool may have been recreated under a new name.
func (p *Policy) countsEndpointAddress(e *Evidence) bool {
	if p.wholePool && e.Pool == p.scope.Pool {
		return true
	}
	if !p.scope.contains(e.Addr) || p.scope.isOtherPool(e.Pool) {
		return false
	}
	return !p.yieldsToOtherPools || !p.scope.inOtherPool(e.Addr)
}

// keepsAddresses reports whether the rules let an endpoint's identity keep its addresses when its pod ends.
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
