package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// writers is how many blocks are written at a time.
const writers = 8

// pinner pins addresses to their holders, so that no node leases them.
type pinner struct {
	holders map[netip.Addr]holder.Claim
	// pods are those of the survey, by UID.
	pods map[string]holder.Pod
	// onNode is set for an agent, which may neither pin an address that a node leases nor remove a pin.
	onNode bool
}

// errPinnedElsewhere is the error of an agent that would have to replace a pin.
var errPinnedElsewhere = errors.New("an address in use is kept for an IPAMClaim or another pod, and only the controller can change that")

func (p *pinner) pin(ctx context.Context, c lease.Cluster) error {
	byBlock := map[netip.Prefix][]netip.Addr{}
	for _, addr := range slices.SortedFunc(maps.Keys(p.holders), netip.Addr.Compare) {
		byBlock[lease.BlockOf(addr)] = append(byBlock[lease.BlockOf(addr)], addr)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(writers)
	for _, prefix := range slices.SortedFunc(maps.Keys(byBlock), netip.Prefix.Compare) {
		group.Go(func() error {
			var left error
			err := cluster.UpdateBlock(ctx, c, prefix, func(b *lease.Block) (changed bool) {
				changed, left = p.hold(b, byBlock[prefix])
				return changed
			})
			return errors.Join(err, left)
		})
	}
	return group.Wait()
}

// hold pins addresses of a block to their holders, except those that an agent has assigned
// to them. It reports whether it has changed the block.
func (p *pinner) hold(b *lease.Block, addrs []netip.Addr) (changed bool, err error) {
	for _, addr := range addrs {
		h := p.holders[addr]
		lessee, leased := b.LesseeOf(addr)
		if leased && (p.onNode || lessee.Name == h.Node) {
			continue
		}
		if leased && h.By.Kind == "" {
			// Another pod may have the address. With the pin of an identity, the next pod of
			// the name would take its lease over.
			h.By.Kind = lease.KindPod
		}
		if old, pinned := b.PinAt(addr); pinned && p.outranks(&h, old.Identity) {
			if p.onNode {
				err = fmt.Errorf("%s: %w", addr, errPinnedElsewhere)
				continue
			}
			changed = b.Drop(addr, old.Identity) == nil || changed
		}
		changed = Pin(b, &h) || changed
	}
	return changed, err
}

// outranks reports whether a pod that has an address goes before the pin of a pod or a claim that only waits for it.
func (p *pinner) outranks(h *holder.Claim, pinned lease.Identity) bool {
	switch {
	case pinned.Kind != lease.KindPod || pinned.Interface == SeveralPods:
		return false
	case ipamclaim.IsHolder(pinned):
		stopped := h.Over && h.By.Kind != "" // a StatefulSet has no claims
		own := pinned.Namespace == h.By.Namespace && (stopped || slices.Contains(p.pods[h.PodUID].IPAMClaims, pinned.Pod))
		return !own || h.By.Interface == SeveralPods
	}
	return h.By.Interface == SeveralPods || h.Told && !h.Hearsay && h.Name() != pinned.Namespace+"/"+pinned.Pod
}

// Pin pins the address of a claim. If only the annotation of its pod tells of it, the pin records the pod, and does
// not depend on the annotation from then on.
func Pin(b *lease.Block, c *holder.Claim) bool {
	held := b.Hold(c.Addr, c.By)
	if held && c.Hearsay {
		b.SetBearers(c.Addr, lease.BearersOf(lease.Bearer{Name: c.By.Pod, UID: c.PodUID}))
	}
	return held
}

// describe names the first holders of addresses.
func describe(holders map[netip.Addr]holder.Claim) string {
	const shown = 3
	if len(holders) == 0 {
		return "no pod had an address of this pool before its first use"
	}
	var texts []string
	for _, addr := range slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare) {
		if len(texts) == shown {
			texts = append(texts, "and others")
			break
		}
		id := holders[addr].By
		texts = append(texts, fmt.Sprintf("%s by %s/%s", addr, id.Namespace, id.Pod))
	}
	return fmt.Sprintf("%d addresses were in use before the pool's first use: %s", len(holders), strings.Join(texts, ", "))
}
