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
	"github.com/holdfast-ipam/holdfast/internal/panics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// maxParallelBlockWrites is how many blocks are written at a time.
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

// errPinnedToOtherHolder is returned if an agent would have to replace a pin, which only the controller may do.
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

// pinInBlock pins each of addrs to the pod or virtual machine that uses it. It skips the addresses that the
// pod's own node leases, because that node's agent has assigned them. It reports whether it has changed the
// block.
//
// In an agent, every leased address is skipped.
func (p *usedAddressPinner) pinInBlock(b *lease.Block, addrs []netip.Addr) (changed bool, err error) {
	for _, addr := range addrs {
		h := p.holders[addr]
		lessee, leased := b.LesseeOf(addr)
		if isAwaited(&h) {
			// The chart's policy lets no agent replace the pin of a waiting pod. The controller does that later.
			_, hasPin := b.PinAt(addr)
			isFree := !leased && !hasPin
			mayPin := isFree || !p.onNode
			pinned := mayPin && PinAwaited(b, lease.Pin{Addr: addr, Identity: h.Holder.Identity()})
			changed = changed || pinned
			continue
		}
		leaveToLessee := p.onNode || lessee.Name == h.Node
		if leased && leaveToLessee {
			continue
		}
		if leased && h.Holder.Kind == lease.HolderPodName {
			// The node that leases the address may have assigned it to another pod. So this pin must end with
			// the current pod. A pin to the pod's name would let the next pod of that name take the lease
			// over.
			h.Holder.Kind = lease.HolderPod
		}
		if old, pinned := b.PinAt(addr); pinned && p.shouldReplacePin(&h, old.Holder()) {
			if p.onNode {
				err = fmt.Errorf("%s: %w", addr, errPinnedToOtherHolder)
				continue
			}
			changed = b.Drop(addr, old.Identity) == nil || changed
		}
		changed = PinToHolder(b, &h) || changed
	}
	return changed, err
}

// shouldReplacePin reports whether an address's existing pin has to make way for h, the address's actual
// user. pinned is the holder in the existing pin. Only the pin of a single pod or of an IPAMClaim is ever
// replaced.
func (p *usedAddressPinner) shouldReplacePin(h *holder.Evidence, pinned lease.Holder) bool {
	isContested := h.Holder.Kind == lease.HolderSeveralPods
	switch pinned.Kind {
	case lease.HolderIPAMClaim:
		stopped := h.PodEnded && h.Holder.Kind != lease.HolderPodName // Only virtual machines have IPAMClaims; StatefulSets do not.
		mayOwnIPAMClaim := stopped || slices.Contains(p.pods[h.PodUID].IPAMClaims, pinned.Name)
		own := pinned.Namespace == h.Holder.Namespace && mayOwnIPAMClaim
		return !own || isContested
	case lease.HolderPod:
		reportedByOtherPod := h.InStatus && !h.Unverified && h.HolderName() != pinned.Key()
		return isContested || reportedByOtherPod
	}
	return false
}

// PinToHolder pins an address to the holder that evidence names, and reports whether it added the pin. If only a
// tenant-written annotation lists the address, the pin also records the pod's name and UID. The pin then
// stays valid even if the annotation changes.
func PinToHolder(b *lease.Block, evidence *holder.Evidence) bool {
	held := b.Hold(evidence.Addr, evidence.Holder.Identity())
	if held && evidence.Unverified {
		b.SetBearers(evidence.Addr, lease.BearersOf(lease.Bearer{Name: evidence.Holder.Name, UID: evidence.PodUID}))
	}
	return held
}

// describeHolders returns a message with the number of addresses in use and their first few holders.
func describeHolders(holders map[netip.Addr]holder.Evidence) string {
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
		texts = append(texts, fmt.Sprintf("%s by %s", addr, holders[addr].Holder.Key()))
	}
	return fmt.Sprintf("%d addresses were in use before the pool's first use: %s", len(holders), strings.Join(texts, ", "))
}
