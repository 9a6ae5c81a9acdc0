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

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

const maxParallelBlockWrites = 8

// usedAddressPinner pins each address that is already in use to its pod or virtual machine, so that no node
// leases the address.
type usedAddressPinner struct {
	holders map[netip.Addr]holder.Evidence
	// pods holds the surveyed pods by UID.
	pods map[string]holder.Pod
	// onNode is set in a node's agent, which may neither pin a leased address nor remove a pin.
	onNode bool
}

var errPinnedToOtherHolder = errors.New("an address in use is kept for an IPAMClaim or another pod, and only the controller can change that")

func (p *usedAddressPinner) pinAllUsedAddresses(ctx context.Context, c lease.Cluster) error {
	byBlock := map[netip.Prefix][]netip.Addr{}
	for _, addr := range slices.SortedFunc(maps.Keys(p.holders), netip.Addr.Compare) {
		byBlock[lease.BlockOf(addr)] = append(byBlock[lease.BlockOf(addr)], addr)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelBlockWrites)
	for _, prefix := range slices.SortedFunc(maps.Keys(byBlock), netip.Prefix.Compare) {
		group.Go(panics.AsError(ctx, "survey a block", prefix, func() error {
			var pinErr error
			err := cluster.UpdateBlock(ctx, c, prefix, func(b *lease.Block) (changed bool) {
				changed, pinErr = p.pinInBlock(b, byBlock[prefix])
				return changed
			})
			return errors.Join(err, pinErr)
		}))
	}
	return group.Wait()
}

// pinInBlock pins each of addrs to its holder. It skips the addresses that the pod's own node leases, because that
// node's agent has assigned them.
func (p *usedAddressPinner) pinInBlock(b *lease.Block, addrs []netip.Addr) (changed bool, err error) {
	for _, addr := range addrs {
		h := p.holders[addr]
		lessee, leased := b.LesseeOf(addr)
		r := RequestOfEvidence(&h)
		old, pinned := b.PinAt(addr)
		isLeftToLessee := p.onNode || lessee.Name == h.Node
		switch {
		case leased && isLeftToLessee, p.isOwnIPAMClaim(&h, old.Holder()):
		case !pinned || !p.onNode:
			changed = b.Grant(r) || changed
		case r.Outranks(old.Holder()):
			err = fmt.Errorf("%s: %w", addr, errPinnedToOtherHolder)
		}
	}
	return changed, err
}

// isOwnIPAMClaim reports whether the holder of a pin is an IPAMClaim that may keep the address for its only user h.
func (p *usedAddressPinner) isOwnIPAMClaim(h *holder.Evidence, pinned lease.Holder) bool {
	stopped := h.PodEnded && h.Holder.Kind != lease.HolderPodName // Only virtual machines have IPAMClaims; StatefulSets do not.
	mayOwn := stopped || slices.Contains(p.pods[h.PodUID].IPAMClaims, pinned.Name)
	return pinned.Kind == lease.HolderIPAMClaim && pinned.Namespace == h.Holder.Namespace && mayOwn && h.Holder.Kind != lease.HolderSeveralPods
}

// RequestOfEvidence returns the request to pin an address to the holder that appears to have it.
func RequestOfEvidence(e *holder.Evidence) lease.PinRequest {
	r := lease.PinRequest{Addr: e.Addr, Holder: e.Holder, Rank: lease.RankUsed}
	isAwaited := e.Holder.OutlivesPod() && e.PodUID == "" && e.Node == "" // It comes from [addAwaitedAddresses].
	switch {
	case e.Holder.Kind == lease.HolderSeveralPods, e.InStatus && !e.Unverified:
		r.Rank = lease.RankReported
	case isAwaited, e.Unverified && !e.InStatus: // The annotation of a pod that does not run may be from a backup.
		r.Rank = lease.RankWanted
	}
	if e.Unverified {
		r.PodUID = e.PodUID
	}
	return r
}

func describeHolders(holders map[netip.Addr]holder.Evidence) string {
	const shown, when = 3, " when it was created or last changed" // Each change is surveyed, and finds the pool's own pods too.
	if len(holders) == 0 {
		return "no pod had an address of this pool" + when
	}
	var texts []string
	for _, addr := range slices.SortedFunc(maps.Keys(holders), netip.Addr.Compare)[:min(len(holders), shown)] {
		texts = append(texts, fmt.Sprintf("%s by %s", addr, holders[addr].Holder.Key()))
	}
	if len(holders) > shown {
		texts = append(texts, "and others")
	}
	return fmt.Sprintf("pods had %d of this pool's addresses%s: %s", len(holders), when, strings.Join(texts, ", "))
}
