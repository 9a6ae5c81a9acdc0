package inuse

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/agent/cluster"
	"github.com/holdfast-ipam/holdfast/agent/internal/reconcile"
	"github.com/holdfast-ipam/holdfast/agent/watch"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// definedPeriod is how often a cluster without the kind IPAMClaim is checked for it.
	definedPeriod = 20 * time.Second
	// handOver is the time for an agent to replace the pin of a claim by that of a virtual machine.
	handOver   = time.Second
	indexBlock = "block"
)

// ClaimHolder keeps the pins of IPAMClaims, block by block.
type ClaimHolder struct {
	Cluster *cluster.Client
	// Claims has the indexes of [ClaimIndexers].
	Claims watch.Informer[*ipamclaim.IPAMClaim]
	Pools  watch.Informer[*v2beta1.SpiderIPPool]

	blocks watch.Informer[*ipblock.Object]
	queue  reconcile.Queue[netip.Prefix]
}

// ClaimIndexers returns the indexes of the cache of claims.
func ClaimIndexers() cache.TypedIndexers[*ipamclaim.IPAMClaim] {
	return cache.TypedIndexers[*ipamclaim.IPAMClaim]{indexBlock: blocksOf}
}

// HoldIPAMClaims pins each address of a pool that an IPAMClaim names and that has no other pin, and removes
// the pin when the claim is gone. It runs until ctx ends, and watches nothing in a cluster without the kind.
func HoldIPAMClaims(ctx context.Context, c *cluster.Client, caches *reconcile.Caches, log *slog.Logger) {
	h := &ClaimHolder{
		Cluster: c, blocks: caches.Blocks, queue: reconcile.NewQueue[netip.Prefix]("ipamclaims"),
		Claims: reconcile.NewCache(c.Kube().IPAMClaims(metav1.NamespaceAll), &ipamclaim.IPAMClaim{}, ClaimIndexers()),
		Pools:  watch.New(c.Kinds().IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{Slim: func(p *v2beta1.SpiderIPPool) { p.Status = v2beta1.IPPoolStatus{} }}),
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.queue.Work(ctx, 1, log, h.reconcile) })
	if err := h.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	for c.Defined(ctx, ipamclaim.Definition) != nil {
		if !clock.Sleep(ctx, definedPeriod, nil) {
			return
		}
	}
	wg.Go(func() { h.Pools.RunWithContext(ctx) })
	if watch.Synced(ctx, h.Pools, h.blocks) {
		h.Claims.RunWithContext(ctx)
	}
}

func blocksOf(claim *ipamclaim.IPAMClaim) (names []string, _ error) {
	for _, addr := range claim.Status.Addresses() {
		names = append(names, lease.Name(lease.BlockOf(addr)))
	}
	return names, nil
}

func (h *ClaimHolder) watch() error {
	ofClaim := func(claim *ipamclaim.IPAMClaim) {
		if claim != nil {
			for _, addr := range claim.Status.Addresses() {
				h.queue.Add(lease.BlockOf(addr))
			}
		}
	}
	ofBlock := func(b *ipblock.Object) {
		held := slices.ContainsFunc(b.Block.Pins, func(p lease.Pin) bool { return ipamclaim.IsHolder(p.Identity) })
		if b.Err == nil && (held || len(h.Claims.By(indexBlock, b.Name)) > 0) {
			h.queue.AddAfter(b.Block.Prefix(), handOver)
		}
	}
	ofPool := func(was, is *v2beta1.SpiderIPPool) {
		if was == nil || was.Generation != is.Generation {
			for _, claim := range h.Claims.All() {
				ofClaim(claim)
			}
		}
	}
	return errors.Join(
		h.Claims.On(func(was, is *ipamclaim.IPAMClaim) { ofClaim(was); ofClaim(is) }, ofClaim),
		h.blocks.On(func(_, is *ipblock.Object) { ofBlock(is) }, ofBlock),
		h.Pools.On(ofPool, func(*v2beta1.SpiderIPPool) {}))
}

// reconcile makes no request for a block that is right by the caches.
func (h *ClaimHolder) reconcile(ctx context.Context, prefix netip.Prefix) (again bool, err error) {
	var cached lease.Block
	if b, ok := h.blocks.Get(lease.Name(prefix)); ok {
		cached = b.Block
	}
	if missing, surplus := h.compare(prefix, &cached); len(missing)+len(surplus) == 0 {
		return false, nil
	}
	return false, h.Update(ctx, prefix)
}

// Update pins the addresses of a block that claims name, and removes the pins of claims that are gone.
func (h *ClaimHolder) Update(ctx context.Context, prefix netip.Prefix) error {
	var unread error
	err := change(ctx, h.Cluster, prefix, func(b *lease.Block) (changed bool) {
		missing, surplus := h.compare(prefix, b)
		for _, p := range surplus {
			stored, err := h.Cluster.IPAMClaims(ctx, p.Identity.Namespace, metav1.SingleObject(metav1.ObjectMeta{Name: p.Identity.Pod}))
			if _, named := ipamclaim.Naming(stored, p.Addr); err == nil && !named {
				changed, err = true, b.Drop(p.Addr, p.Identity)
			}
			unread = errors.Join(unread, err)
		}
		for _, p := range missing {
			changed = b.Hold(p.Addr, p.Identity) || changed
		}
		return changed
	})
	return errors.Join(err, unread)
}

// compare returns the pins that a block lacks by the cached claims, and its pins of claims that are not cached.
func (h *ClaimHolder) compare(prefix netip.Prefix, b *lease.Block) (missing, surplus []lease.Pin) {
	named := map[lease.Pin]bool{}
	for _, claim := range h.Claims.By(indexBlock, lease.Name(prefix)) {
		for _, addr := range claim.Status.Addresses() {
			pin := lease.Pin{Addr: addr, Identity: ipamclaim.Holder(claim.Namespace, claim.Name)}
			named[pin] = true
			if _, pinned := b.PinAt(addr); prefix.Contains(addr) && !pinned && h.inPool(addr) {
				missing = append(missing, pin)
			}
		}
	}
	for _, p := range b.Pins {
		if ipamclaim.IsHolder(p.Identity) && !named[lease.Pin{Addr: p.Addr, Identity: p.Identity}] {
			surplus = append(surplus, p)
		}
	}
	return missing, surplus
}

// inPool reports whether a pool has the address. Other IPAMs have claims too.
func (h *ClaimHolder) inPool(addr netip.Addr) bool {
	return slices.ContainsFunc(h.Pools.All(), func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(addr) })
}
