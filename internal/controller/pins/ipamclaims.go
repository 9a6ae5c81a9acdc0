package pins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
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

// NewClaimHolder returns the holder of a controller's term. [ClaimHolder.Run] fills its caches.
func NewClaimHolder(c *cluster.Client, caches *reconcile.Caches) *ClaimHolder {
	return &ClaimHolder{
		Cluster: c, blocks: caches.Blocks, queue: reconcile.NewQueue[netip.Prefix]("ipamclaims"),
		Claims: reconcile.NewCache(c.Kube().IPAMClaims(metav1.NamespaceAll), &ipamclaim.IPAMClaim{}, ClaimIndexers()),
		Pools:  watch.New(c.Kinds().IPPools(), &v2beta1.SpiderIPPool{}, watch.Options[*v2beta1.SpiderIPPool]{Slim: func(p *v2beta1.SpiderIPPool) { p.Status = v2beta1.IPPoolStatus{} }}),
	}
}

// Run pins each address that an IPAMClaim names and that has no other pin, if its pool is open to the claim's namespace,
// and removes the pin when the claim is gone. It runs until ctx ends, and watches nothing in a cluster without the kind.
func (h *ClaimHolder) Run(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.queue.Work(ctx, 1, log, h.reconcile) })
	if err := h.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	for h.Cluster.Defined(ctx, ipamclaim.Definition) != nil {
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

// Naming returns the identity of a claim of the namespace that names an address. It lists the claims only while its cache
// is not filled.
func (h *ClaimHolder) Naming(ctx context.Context, namespace string, addr netip.Addr) (holder lease.Identity, ok bool, err error) {
	var of []ipamclaim.IPAMClaim
	if !h.Claims.HasSynced() {
		of, err = h.Cluster.IPAMClaims(ctx, namespace, metav1.ListOptions{})
	}
	if err != nil && !apierrors.IsForbidden(err) { // manifests of earlier releases give no right to claims
		return holder, false, fmt.Errorf("list the IPAMClaims of namespace %s: %w", namespace, err)
	}
	for _, claim := range h.Claims.By(indexBlock, lease.Name(lease.BlockOf(addr))) {
		if claim.Namespace == namespace {
			of = append(of, *claim)
		}
	}
	holder, ok = ipamclaim.Naming(of, addr)
	return holder, ok, nil
}

// reconcile reads no block that is right by the caches.
func (h *ClaimHolder) reconcile(ctx context.Context, prefix netip.Prefix) (again bool, err error) {
	var cached lease.Block
	if b, ok := h.blocks.Get(lease.Name(prefix)); ok {
		cached = b.Block
	}
	if d, err := h.compare(ctx, prefix, &cached); err != nil || len(d.missing)+len(d.gone)+len(d.closed) == 0 {
		return false, err
	}
	return false, h.Update(ctx, prefix)
}

// Update pins the addresses of a block that claims name, and removes the pins of claims that are gone.
func (h *ClaimHolder) Update(ctx context.Context, prefix netip.Prefix) error {
	var unread error
	err := cluster.UpdateBlock(ctx, h.Cluster, prefix, func(b *lease.Block) (changed bool) {
		d, err := h.compare(ctx, prefix, b)
		unread = err
		for _, p := range d.closed {
			changed = b.Drop(p.Addr, p.Identity) == nil || changed
		}
		for _, p := range d.gone {
			stored, err := h.Cluster.IPAMClaims(ctx, p.Identity.Namespace, metav1.SingleObject(metav1.ObjectMeta{Name: p.Identity.Pod}))
			if _, named := ipamclaim.Naming(stored, p.Addr); err == nil && !named {
				changed, err = true, b.Drop(p.Addr, p.Identity)
			}
			unread = errors.Join(unread, err)
		}
		for _, p := range d.missing {
			changed = b.Hold(p.Addr, p.Identity) || changed
		}
		return changed
	})
	return errors.Join(err, unread)
}

// difference has the pins that a block lacks by the cached claims, its pins of claims that are not cached, and those in
// pools that are closed to the claim's namespace.
type difference struct{ missing, gone, closed []lease.Pin }

func (h *ClaimHolder) compare(ctx context.Context, prefix netip.Prefix, b *lease.Block) (d difference, err error) {
	access := holder.Access{Cluster: h.Cluster, Pools: append([]*v2beta1.SpiderIPPool{}, h.Pools.All()...)}
	named := map[lease.Pin]bool{}
	for _, claim := range h.Claims.By(indexBlock, lease.Name(prefix)) {
		for _, addr := range claim.Status.Addresses() {
			want := lease.Pin{Addr: addr, Identity: ipamclaim.Holder(claim.Namespace, claim.Name)}
			named[want] = true
			pin, pinned := b.PinAt(addr)
			inPool := func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(addr) } // other IPAMs have claims too
			if !prefix.Contains(addr) || pinned && pin.Identity != want.Identity || !slices.ContainsFunc(access.Pools, inPool) {
				continue
			}
			open, err := access.IsOpen(ctx, claim.Namespace, addr)
			switch {
			case err != nil:
				return difference{}, err
			case open && !pinned:
				d.missing = append(d.missing, want)
			case !open && pinned:
				d.closed = append(d.closed, want)
			}
		}
	}
	for _, p := range b.Pins {
		if ipamclaim.IsHolder(p.Identity) && !named[lease.Pin{Addr: p.Addr, Identity: p.Identity}] {
			d.gone = append(d.gone, p)
		}
	}
	return d, nil
}
