package node

import (
	"context"
	"math"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/pins"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Machines have IPAMClaims, of which most name an address from the start. A claim may outlive its machine.

func (h *sim) claim(m *simMachine) *ipamclaim.IPAMClaim {
	return simGet[*ipamclaim.IPAMClaim](h.api, "ipamclaims", simNamespace+"/"+m.claim)
}

func (h *sim) createClaim(m *simMachine) {
	if m.claim == "" || h.claim(m) != nil {
		return
	}
	var addrs []netip.Addr
	if h.random.IntN(4) > 0 {
		addrs = append(addrs, simStatic(4+slices.Index(h.machines, m)))
	}
	h.putClaim(simNamespace, m.claim, addrs...)
}

func (h *sim) putClaim(namespace, name string, addrs ...netip.Addr) {
	claim := &ipamclaim.IPAMClaim{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: ipamclaim.Spec{Network: simNet().name}}
	for _, addr := range addrs {
		claim.Status.IPs = append(claim.Status.IPs, addr.String()+"/16")
	}
	h.logf("IPAMClaim %s/%s names %v", namespace, name, addrs)
	h.api.put("ipamclaims", claim)
}

func (h *sim) deleteClaim(m *simMachine) {
	if h.claim(m) != nil {
		h.logf("IPAMClaim %s is deleted", m.claim)
		h.api.remove("ipamclaims", simNamespace+"/"+m.claim)
	}
	for addr, of := range h.claimed {
		if of == m {
			delete(h.claimed, addr)
		}
	}
}

// watchClaims gives a controller its caches of claims and pools.
func (h *sim) watchClaims(e *simElected) {
	claims := newSimCache("ipamclaims", func(*ipamclaim.IPAMClaim) bool { return true })
	claims.indexers = pins.IPAMClaimIndexers()
	pools := newSimCache("spiderippools", func(*v2beta1.SpiderIPPool) bool { return true })
	e.holder = &pins.IPAMClaimPinner{Cluster: e.cluster, IPAMClaims: claims.informer(), Pools: pools.informer()}
	e.watchers = []simWatcher{claims, pools}
	for _, w := range e.watchers {
		w.begin(h.api, h.api.now())
	}
}

// claimedBlocks returns the blocks with addresses or pins of claims.
func (h *sim) claimedBlocks() (in []netip.Prefix) {
	for _, claim := range simAll[*ipamclaim.IPAMClaim](h.api, "ipamclaims") {
		for _, addr := range claim.Status.Addresses() {
			in = append(in, lease.BlockOf(addr))
		}
	}
	for _, b := range h.storedBlocks() {
		if slices.ContainsFunc(b.Pins, func(p lease.Pin) bool { return p.Holder().Kind == lease.HolderIPAMClaim }) {
			in = append(in, b.Prefix())
		}
	}
	slices.SortFunc(in, netip.Prefix.Compare)
	return slices.Compact(in)
}

// holdClaims is a controller that brings the pins of claims up to date.
func (h *sim) holdClaims(e *simElected) {
	in := h.claimedBlocks()
	if e.process.paused || e.busy["claims"] || len(in) == 0 || h.away.Load() {
		return
	}
	for _, w := range e.watchers {
		w.hear(h.api, math.MaxInt)
	}
	e.busy["claims"] = true
	h.begin(e.process, "hold the addresses of claims", func(ctx context.Context) error {
		for _, prefix := range in {
			if err := e.holder.SyncBlockPins(ctx, prefix); err != nil {
				return err
			}
		}
		return nil
	}, func(error) { e.busy["claims"] = false })
}

func (h *sim) writeClaims(n *simNode) {
	if n.agent != nil && n.agent.started {
		h.alone(n, "status of claims", func(ctx context.Context, a *Agent) error { a.writeDueIPAMClaimStatuses(ctx); return nil }, nil)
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
				h.claimed[addr] = m
			}
		}
	}
}

// checkClaimed fails if a pod gets the address of another machine's claim. A fault may end an ADD that has removed
// the claim's pin, and only the controller sets it again.
func (h *sim) checkClaimed(p *simPod, addr netip.Addr) {
	if m := h.claimed[addr]; m != nil && m != p.machine && h.rate == 0 {
		h.fail("%s got %s, which IPAMClaim %s has", p.name, addr, m.claim)
	}
}
