// Package ipamclaims pins the addresses that IPAMClaims list, and deletes the IPAMClaims of networks that their virtual
// machines have left (obsolete.go).
package ipamclaims

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// blockReconcileDelay is how long the controller waits before it reconciles a changed IPBlock. In that time
	// an agent can move an address's pin from an IPAMClaim to its virtual machine.
	blockReconcileDelay = time.Second
	indexByBlockName    = "block"
)

// Pinner pins the addresses that IPAMClaims list, and unpins them when the IPAMClaims are deleted. It
// reconciles one block at a time.
type Pinner struct {
	Cluster    *cluster.Client
	IPAMClaims watch.Informer[*ipamclaim.IPAMClaim]
	// machinesKeepAddresses is set if virtual machines keep their addresses without IPAMClaims. Only then are
	// obsolete IPAMClaims deleted.
	machinesKeepAddresses bool

	pools  watch.Informer[*v2beta1.SpiderIPPool]
	blocks watch.Informer[*ipblock.Object]
	queue  reconcile.Queue[netip.Prefix]
	events *reconcile.LastingEvents
}

// NewPinner returns a Pinner for one term.
func NewPinner(t reconcile.Term, machinesKeepAddresses bool) *Pinner {
	return &Pinner{
		Cluster: t.Cluster, pools: t.Pools, blocks: t.Blocks, events: reconcile.NewLastingEvents(t.Events), machinesKeepAddresses: machinesKeepAddresses,
		IPAMClaims: reconcile.NewSlimCache(ipamClaimSource{t.Cluster}, &ipamclaim.IPAMClaim{}, (*ipamclaim.IPAMClaim).Slim,
			cache.TypedIndexers[*ipamclaim.IPAMClaim]{indexByBlockName: ipamClaimBlockNames}),
	}
}

// Duty pins each unpinned address that an IPAMClaim lists, if the IPAMClaim's namespace may use the pool, and
// removes the pin when the IPAMClaim is gone. It watches IPAMClaims as soon as their CRD is installed.
func (h *Pinner) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	h.queue = reconcile.NewQueue[netip.Prefix](ctx, "ipamclaims")
	watchClaims := func(ctx context.Context) {
		if (ipamClaimSource{h.Cluster}).waitUntilServed(ctx) {
			h.IPAMClaims.RunWithContext(ctx)
		}
	}
	return reconcile.Duty{
		Feeds: []reconcile.Loop{watchClaims},
		Needs: []watch.Cache{h.pools, h.blocks}, // The CRD may never come, and a quorum read precedes each removal.
		Begin: h.addEventHandlers,
		Work: h.queue.Workers(1, t.Log, func(ctx context.Context, prefix netip.Prefix) (bool, error) {
			again, err := h.Reconcile(ctx, prefix)
			deleted, failed := h.deleteObsoleteIPAMClaims(ctx, prefix)
			for _, name := range deleted {
				t.Log.Info("deleted an IPAMClaim whose virtual machine has left its network", "block", lease.Name(prefix), "ipamclaim", name)
			}
			return again, errors.Join(err, failed)
		}),
	}
}

func ipamClaimBlockNames(ipamClaim *ipamclaim.IPAMClaim) (names []string, _ error) {
	for _, addr := range ipamClaim.Status.Addresses() {
		names = append(names, lease.Name(lease.BlockOf(addr)))
	}
	return names, nil
}

func (h *Pinner) addEventHandlers() error {
	onIPAMClaim := func(ipamClaim *ipamclaim.IPAMClaim) {
		if ipamClaim != nil {
			for _, addr := range ipamClaim.Status.Addresses() {
				h.queue.Add(lease.BlockOf(addr))
			}
		}
	}
	onBlock := func(b *ipblock.Object) {
		held := slices.ContainsFunc(b.Block.Pins, func(p lease.Pin) bool { return p.Holder().Kind == lease.HolderIPAMClaim })
		if b.Err == nil && (held || len(h.IPAMClaims.By(indexByBlockName, b.Name)) > 0) {
			h.queue.AddAfter(b.Block.Prefix(), blockReconcileDelay)
		}
	}
	onPool := func(was, is *v2beta1.SpiderIPPool) {
		if was == nil || was.Generation != is.Generation || !maps.Equal(was.Labels, is.Labels) {
			for _, ipamClaim := range h.IPAMClaims.All() {
				onIPAMClaim(ipamClaim)
			}
		}
	}
	return errors.Join(
		h.IPAMClaims.On(func(was, is *ipamclaim.IPAMClaim) { onIPAMClaim(was); onIPAMClaim(is) }, onIPAMClaim),
		h.blocks.On(func(_, is *ipblock.Object) { onBlock(is) }, onBlock),
		h.pools.On(onPool, nil))
}

// FindByAddress returns the IPAMClaim in the namespace whose status lists the address. It asks the
// API server only while the informer has not synced.
func (h *Pinner) FindByAddress(ctx context.Context, namespace string, addr netip.Addr) (holder lease.Holder, ok bool, err error) {
	var ipamClaims []ipamclaim.IPAMClaim
	if !h.IPAMClaims.HasSynced() {
		ipamClaims, err = h.Cluster.IPAMClaims(ctx, namespace, metav1.ListOptions{})
	}
	if err != nil {
		return holder, false, fmt.Errorf("list the IPAMClaims of namespace %s: %w", namespace, err)
	}
	for _, ipamClaim := range h.IPAMClaims.By(indexByBlockName, lease.Name(lease.BlockOf(addr))) {
		if ipamClaim.Namespace == namespace {
			ipamClaims = append(ipamClaims, *ipamClaim)
		}
	}
	holder, ok = ipamclaim.FindHolderOfAddress(ipamClaims, addr)
	return holder, ok, nil
}

// Reconcile pins the addresses of a block that IPAMClaims list, and removes the pins of IPAMClaims that are gone. It makes
// no request if the cached block already matches the cached IPAMClaims.
func (h *Pinner) Reconcile(ctx context.Context, prefix netip.Prefix) (again bool, err error) {
	var cached lease.Block
	if b, ok := h.blocks.Get(lease.Name(prefix)); ok {
		cached = b.Block
	}
	d, err := h.diffPins(ctx, prefix, &cached)
	if err != nil {
		return false, err
	}
	if h.events.Set(prefix.String(), d.refusals...); len(d.missing)+len(d.gone)+len(d.forbidden) == 0 {
		return false, nil
	}
	var unread error
	err = cluster.UpdateBlock(ctx, h.Cluster, prefix, func(b *lease.Block) (changed bool) {
		d, err := h.diffPins(ctx, prefix, b)
		unread = err
		for _, p := range d.forbidden {
			changed = b.Drop(p.Addr, p.Identity) == nil || changed
		}
		for _, p := range d.gone {
			stored, err := h.Cluster.IPAMClaims(ctx, p.Identity.Namespace, metav1.SingleObject(metav1.ObjectMeta{Name: p.Identity.Pod}))
			if _, named := ipamclaim.FindHolderOfAddress(stored, p.Addr); err == nil && !named {
				changed, err = true, b.Drop(p.Addr, p.Identity)
			}
			unread = errors.Join(unread, err)
		}
		for _, p := range d.missing {
			changed = b.Grant(lease.PinRequest{Addr: p.Addr, Holder: p.Holder(), Rank: lease.RankWanted}) || changed
		}
		return changed
	})
	return false, errors.Join(err, unread)
}

// pinDiff lists how the pins of a block differ from the cached IPAMClaims. missing lists the pins to add.
// gone lists the pins without a cached IPAMClaim. forbidden lists the pins in pools that the IPAMClaim's
// namespace may not use. refusals has an event for each address that an IPAMClaim names in vain.
type pinDiff struct {
	missing, gone, forbidden []lease.Pin
	refusals                 []reconcile.LastingEvent
}

func (d *pinDiff) refuse(c *ipamclaim.IPAMClaim, addr netip.Addr, reason string) {
	about := corev1.ObjectReference{APIVersion: ipamclaim.GroupVersion().String(), Kind: "IPAMClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID}
	d.refusals = append(d.refusals, reconcile.Warning(about, "AddressNotKept",
		fmt.Sprintf("%s is not kept for this IPAMClaim, and its pod cannot start with it: %s. Name another address in status.ips, or none", addr, reason)))
}

// mayServe reports whether the holder of a pin may be a user of the IPAMClaim. Only a generated one names its user.
func mayServe(c *ipamclaim.IPAMClaim, h lease.Holder) bool {
	isUser := h.Namespace == c.Namespace && (h.OutlivesPod() || h.Kind == lease.HolderPod)
	if owner := c.OwningMachine(); isUser && owner != nil && h.OutlivesPod() {
		return h.Kind == lease.HolderMachine && h.Name == owner.Name
	}
	return isUser
}

func (h *Pinner) diffPins(ctx context.Context, prefix netip.Prefix, b *lease.Block) (d pinDiff, err error) {
	access := holder.NamespaceAccessChecker{Cluster: h.Cluster, Pools: append([]*v2beta1.SpiderIPPool{}, h.pools.All()...)}
	named := map[lease.Pin]bool{}
	for _, ipamClaim := range h.IPAMClaims.By(indexByBlockName, lease.Name(prefix)) {
		for _, addr := range ipamClaim.Status.Addresses() {
			want := lease.Pin{Addr: addr, Identity: ipamclaim.PinHolder(ipamClaim.Namespace, ipamClaim.Name).Identity()}
			named[want] = true
			pin, pinned := b.PinAt(addr)
			// Other IPAMs use IPAMClaims too.
			inPool := func(p *v2beta1.SpiderIPPool) bool { return p.Spec.Has(addr) }
			if !prefix.Contains(addr) || !slices.ContainsFunc(access.Pools, inPool) {
				continue
			}
			isOwn := pin.Identity == want.Identity
			if pinned && !isOwn && mayServe(ipamClaim, pin.Holder()) {
				continue
			}
			open, err := access.NamespaceMayUse(ctx, ipamClaim.Namespace, addr)
			namer, isNamed := b.NamedByOther(addr, want.Holder())
			switch {
			case err != nil:
				return pinDiff{}, err
			case !open:
				if d.refuse(ipamClaim, addr, "its pool is closed to this namespace"); isOwn {
					d.forbidden = append(d.forbidden, want)
				}
			case !pinned && isNamed:
				d.refuse(ipamClaim, addr, namer.String()+" names it")
			case !pinned:
				d.missing = append(d.missing, want)
			case !isOwn:
				d.refuse(ipamClaim, addr, pin.Holder().String()+" has it")
			}
		}
	}
	for _, p := range b.Pins {
		if p.Holder().Kind == lease.HolderIPAMClaim && !named[lease.Pin{Addr: p.Addr, Identity: p.Identity}] {
			d.gone = append(d.gone, p)
		}
	}
	return d, nil
}
