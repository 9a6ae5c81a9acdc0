package sim

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Machines have IPAMClaims, of which some name an address from the start, and some when the machine's pod exists. A
// claim may outlive its machine. The ipam-extensions generate some of the claims, and create them again after the
// controller has deleted them.

// simClaim is one of the claims that a machine has had under the same name.
type simClaim struct {
	machine *simMachine
	uid     types.UID
}

func (h *sim) claim(m *simMachine) *ipamclaim.IPAMClaim {
	return memapi.Get[*ipamclaim.IPAMClaim](h.api, "ipamclaims", simNamespace+"/"+m.claim)
}

func (h *sim) createClaim(m *simMachine) {
	if m.claim == "" || h.claim(m) != nil {
		return
	}
	var addrs []netip.Addr
	if h.random.IntN(2) > 0 && !m.moved {
		addrs = append(addrs, h.staticOf(m))
	}
	if m.generated {
		h.generateClaim(m, addrs...)
		return
	}
	h.putClaim(simNamespace, m.claim, addrs...)
}

func (h *sim) staticOf(m *simMachine) netip.Addr { return simStatic(4 + slices.Index(h.machines, m)) }

// fillClaims writes an address into empty claims, as a restore does with a second request. The machine's pod is on
// its node by then, and has not asked for an address yet.
func (h *sim) fillClaims() {
	for _, m := range h.machines {
		claim, pods := h.claim(m), h.podsOf(m)
		if claim == nil || len(claim.Status.IPs) > 0 || m.moved || len(pods) != 1 || !h.awaitsFirstAddress(pods[0]) {
			continue
		}
		pods[0].filled = h.staticOf(m)
		h.logf("IPAMClaim %s now names %s", m.claim, pods[0].filled)
		h.count("claim filled before the ADD")
		claim = claim.DeepCopyObject().(*ipamclaim.IPAMClaim)
		claim.Status.IPs = []string{pods[0].filled.String() + "/16"}
		h.api.Put("ipamclaims", claim)
	}
}

// awaitsFirstAddress reports whether a pod is in the cache of its agent, while its machine has no address.
func (h *sim) awaitsFirstAddress(p *simPod) bool {
	if p.node == nil || p.node.agent == nil || !p.node.agent.started || p.sandbox != nil || p.adding != nil || p.target {
		return false
	}
	_, isCached := p.node.agent.pods.store.get(p.key())
	_, hasEndpoint := h.storedEndpoint(p.namespace, p.identity())
	return isCached && !hasEndpoint && !slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool { return e.Pod == p.identity() })
	})
}

// checkFilledClaim fails if a pod does not get the address that its claim has named since before the ADD.
func (h *sim) checkFilledClaim(p *simPod, ifname string, got []netip.Addr) {
	if !p.filled.IsValid() || ifname != "net1" {
		return
	}
	if claim := h.claim(p.machine); claim != nil && slices.Contains(claim.Status.Addresses(), p.filled) && !slices.Contains(got, p.filled) {
		h.failOrCount("%s got %v, and its IPAMClaim names %s", p.name, got, p.filled)
	}
}

// generateClaim creates a missing claim for the network that net1 has now, as the ipam-extensions do.
func (h *sim) generateClaim(m *simMachine, addrs ...netip.Addr) {
	network, attached := m.template["net1"]
	machine := memapi.Get[memapi.Object](h.api, simMachines, simNamespace+"/"+m.name)
	if !m.generated || !attached || machine == nil || h.claim(m) != nil {
		return
	}
	claim := h.newClaim(simNamespace, m.claim, addrs)
	claim.Spec.Network, claim.Labels = network.name, map[string]string{ipamclaim.MachineLabel: m.name}
	claim.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachine", Name: m.name, UID: machine.GetUID(), Controller: new(true)}}
	h.api.Put("ipamclaims", claim)
}

// foundAttachments makes the NetworkAttachmentDefinitions of the networks that generated claims are for.
func (h *sim) foundAttachments() {
	for _, n := range []simNetwork{simNet(), simStorage()} {
		h.api.Put("network-attachment-definitions", &nadv1.NetworkAttachmentDefinition{
			Namespace: simNamespace, Name: n.name,
			Spec: nadv1.NetworkAttachmentDefinitionSpec{Config: fmt.Sprintf(`{"name":%q}`, n.name)},
		})
	}
}

func (h *sim) putClaim(namespace, name string, addrs ...netip.Addr) {
	h.api.Put("ipamclaims", h.newClaim(namespace, name, addrs))
}

func (h *sim) newClaim(namespace, name string, addrs []netip.Addr) *ipamclaim.IPAMClaim {
	claim := &ipamclaim.IPAMClaim{Namespace: namespace, Name: name, Spec: ipamclaim.Spec{Network: simNet().name}}
	for _, addr := range addrs {
		claim.Status.IPs = append(claim.Status.IPs, addr.String()+"/16")
	}
	h.logf("IPAMClaim %s/%s names %v", namespace, name, addrs)
	return claim
}

func (h *sim) deleteClaim(m *simMachine) {
	if h.claim(m) != nil {
		h.logf("IPAMClaim %s is deleted", m.claim)
		h.api.Remove("ipamclaims", simNamespace+"/"+m.claim)
	}
	for addr, of := range h.claimed {
		if of.machine == m {
			delete(h.claimed, addr)
		}
	}
}

func (h *sim) writeClaims(n *simNode) {
	if feature := n.machines(); feature != nil {
		h.alone(n, "status of claims", func(ctx context.Context, _ *simAgent) error {
			feature.WriteDueStatuses(ctx)
			return nil
		}, nil)
	}
}

// noteClaimed notes the addresses that are a claim's for certain: they are pinned to it, and no node leases them.
func (h *sim) noteClaimed(blocks map[netip.Prefix]lease.Block) {
	for _, m := range h.machines {
		claim := h.claim(m)
		if claim == nil {
			continue
		}
		for _, addr := range claim.Status.Addresses() {
			b := blocks[lease.BlockOf(addr)]
			_, leased := b.LesseeOf(addr)
			isKept := func(e lease.Endpoint) bool { return e.Has(addr) && e.Pod != m.name }
			if pin, _ := b.PinAt(addr); !leased && pin.Holder() == ipamclaim.PinHolder(simNamespace, m.claim) && !h.isFromBefore(addr) && !slices.ContainsFunc(h.storedEndpoints(), isKept) {
				h.claimed[addr] = simClaim{m, claim.UID}
			}
		}
	}
}

// isObsolete reports whether a claim was deleted after its machine had left the network.
func (h *sim) isObsolete(c simClaim) bool {
	now := h.claim(c.machine)
	return c.machine.moved && (now == nil || now.UID != c.uid)
}

// checkClaimed fails if a pod gets the address of another machine's claim. After a refused update, an ADD
// removes the claim's pin before it sets the machine's. If a fault ends it there, only the controller sets the pin again.
func (h *sim) checkClaimed(p *simPod, addr netip.Addr) {
	if c, ok := h.claimed[addr]; ok && c.machine != p.machine && !h.isObsolete(c) && !h.allows(claimBrieflyUnpinned, h.touched.failedAdds[c.machine.name]) {
		h.failOrCount("%s got %s, which IPAMClaim %s has", p.name, addr, c.machine.claim)
	}
}
