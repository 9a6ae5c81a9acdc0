package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Collector removes the pins that their pod name or virtual machine no longer needs. It also removes the
// SpiderEndpoints of these pins and empty IPBlocks, and restores deleted SpiderEndpoints.
//
// A Collector keeps no state. Each method decides by quorum reads, and writes an object only if its
// resourceVersion is unchanged. After any error the caller retries, even if the outcome of an update is
// unknown. The retry reads and decides again.
type Collector struct {
	// Cluster reads and writes the blocks and endpoints in the API server.
	Cluster lease.Cluster
	// StatefulSet returns the pod ordinals that a StatefulSet wants, and its policy for retaining addresses.
	// The function makes a quorum read. It returns [lease.ErrNotFound] if the StatefulSet does not exist.
	StatefulSet func(ctx context.Context, namespace, name string) (keep.StatefulSet, error)
	// Kinds lists the kinds of owner other than the name of a pod.
	Kinds []OwnerKind
	// Owner returns the pods that the owner of a SpiderEndpoint has or will create. The function fetches the
	// owner by a quorum read. If Owner is nil, no pod counts as dropped by its owner.
	Owner func(ctx context.Context, namespace string, owner lease.Reference) (identity.WantedPods, error)
	// Pod returns the facts about a pod by a quorum read, or [lease.ErrNotFound]. If Pod is nil, only the facts of
	// [lease.Cluster.PodAt] are known.
	Pod func(ctx context.Context, namespace, name string) (*keep.Pod, error)
	// HasPins reports whether the cached IPBlocks pin any address to the named pod or virtual machine. A nil
	// function means that they pin none.
	HasPins func(namespace, name string) bool
	// Stateless is set if the pods of StatefulSets do not keep their addresses: their pins are then removed
	// when the pods end.
	Stateless bool
	// Surveyed reports whether a pool has been surveyed. A survey pins the addresses that pods had before the
	// pool's first use. Until then, an address without a pin may still be in use. A pool that does not exist
	// counts as surveyed. If the function is nil, every pool counts as surveyed.
	Surveyed func(ctx context.Context, pool string) (bool, error)
}

// BlockCleanupResult lists what [Collector.RemoveUnneededPins] has done to a block.
type BlockCleanupResult struct {
	// Removed lists the pins whose removal the API server has confirmed.
	Removed []lease.Pin
	// Waiting lists the pins that can be removed once their pod has ended.
	Waiting []lease.Pin
	// Deleted is set if the block was empty and was deleted.
	Deleted bool
}

// RemoveUnneededPins removes the unneeded pins of an IPBlock in two updates, each conditional on the
// resourceVersion. The first update marks the pins as releasing. Then the pod, its StatefulSet and its
// SpiderEndpoint are looked up again. The second update removes the pins.
//
// This is safe because the node that leases an address confirms the pin by reading the block while the pod
// exists. If the node reads before the mark, the second lookup finds the pod. If the node reads after the
// mark, it clears the mark, and the removal fails.
//
// A pin whose lookup fails is kept. The error is returned together with the result for the other pins.
//
// Only marked pins and the pins for which suspect returns true are looked up; a nil suspect selects every
// pin. Pins that do not outlive their pod ([lease.Holder.OutlivesPod]) are left to package pins. The block
// remembers the holder of a removed pin if its name may return. A block that records nothing is deleted. A missing block is not an error.
func (c *Collector) RemoveUnneededPins(ctx context.Context, name string, suspect func(lease.Pin) bool) (BlockCleanupResult, error) {
	b, err := c.Cluster.Block(ctx, name)
	if errors.Is(err, lease.ErrNotFound) {
		return BlockCleanupResult{}, nil
	}
	if err != nil {
		return BlockCleanupResult{}, fmt.Errorf("read block %s: %w", name, err)
	}
	if b.Empty() {
		if err := c.Cluster.DeleteBlock(ctx, b); err != nil {
			return BlockCleanupResult{}, fmt.Errorf("delete empty block %s: %w", name, err)
		}
		return BlockCleanupResult{Deleted: true}, nil
	}
	pins := slices.DeleteFunc(slices.Clone(b.Pins), func(p lease.Pin) bool {
		return !p.Holder().OutlivesPod() || (!p.Releasing && suspect != nil && !suspect(p))
	})
	if len(pins) == 0 {
		return BlockCleanupResult{}, nil
	}
	verdicts, unknown := c.decidePinRemovals(ctx, &b, pins)
	fresh, err := c.markPinsReleasing(ctx, &b, pins, verdicts)
	if err != nil {
		return BlockCleanupResult{}, errors.Join(err, unknown)
	}
	if fresh {
		again, err := c.decidePinRemovals(ctx, &b, pinsMarkedReleasing(&b, pins))
		maps.Copy(verdicts, again)
		unknown = errors.Join(unknown, err)
	}
	done, err := c.removeMarkedPins(ctx, &b, pins, verdicts)
	return done, errors.Join(err, unknown)
}

// markPinsReleasing is the first step of removing pins. It sets Releasing on each pin whose verdict is to remove
// it, and writes the block. It reports whether it marked any pin. If so, it replaces b with the stored block.
func (c *Collector) markPinsReleasing(ctx context.Context, b *lease.Block, pins []lease.Pin, verdicts map[lease.Pin]pinVerdict) (bool, error) {
	fresh := false
	for _, p := range pins {
		if p.Releasing || verdicts[p].Verdict != keep.Released {
			continue
		}
		if err := b.MarkReleasing(p.Addr, p.Identity); err != nil {
			return false, err
		}
		fresh = true
	}
	if !fresh {
		return false, nil
	}
	stored, err := c.Cluster.PutBlock(ctx, *b)
	if err != nil {
		return false, fmt.Errorf("mark pins of block %s as releasing: %w", b.Name(), err)
	}
	*b = stored
	return true, nil
}

// pinsMarkedReleasing returns the elements of pins that b marks as releasing. The elements keep their old value of
// Releasing, because they are the keys of the map of verdicts.
func pinsMarkedReleasing(b *lease.Block, pins []lease.Pin) []lease.Pin {
	return slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool {
		now, ok := b.PinAt(p.Addr)
		return !ok || now.Identity != p.Identity || !now.Releasing
	})
}

// removeMarkedPins is the second step of removing pins. It removes each pin that is marked as releasing and is
// still unneeded, unmarks the other pins, and writes the block. The verdicts must come from reads made after
// the marks were stored. The write also keeps an earlier update, whose response was lost, from taking effect
// later.
func (c *Collector) removeMarkedPins(ctx context.Context, b *lease.Block, pins []lease.Pin, verdicts map[lease.Pin]pinVerdict) (BlockCleanupResult, error) {
	var done BlockCleanupResult
	for _, p := range pins {
		if verdicts[p].Verdict == keep.UntilPodEnds {
			done.Waiting = append(done.Waiting, p)
		}
	}
	marked := pinsMarkedReleasing(b, pins)
	if len(marked) == 0 {
		return done, nil
	}
	for _, p := range marked {
		step := b.Unmark
		if verdicts[p].Verdict == keep.Released {
			step = b.Unpin
			done.Removed = append(done.Removed, p)
		}
		if err := step(p.Addr, p.Identity); err != nil {
			return BlockCleanupResult{}, err
		}
		if verdicts[p] == (pinVerdict{keep.Released, true}) {
			b.Remember(p, time.Now())
		}
	}
	if err := c.pinToHeirs(ctx, b, done.Removed); err != nil {
		return BlockCleanupResult{}, err
	}
	if _, err := c.Cluster.PutBlock(ctx, *b); err != nil {
		return BlockCleanupResult{}, fmt.Errorf("remove released pins of block %s: %w", b.Name(), err)
	}
	return done, nil
}

type pinVerdict struct {
	keep.Verdict
	// mayReturn is set if the name is no longer wanted. One that is wanted has given the address up.
	mayReturn bool
}

// decidePinRemovals decides by quorum reads whether to keep or remove each of the given pins of b. A pin is
// kept if its pod or virtual machine cannot be looked up, because the address may be in use.
func (c *Collector) decidePinRemovals(ctx context.Context, b *lease.Block, pins []lease.Pin) (map[lease.Pin]pinVerdict, error) {
	verdicts := make(map[lease.Pin]pinVerdict, len(pins))
	for _, p := range pins {
		verdicts[p] = pinVerdict{Verdict: keep.Wanted}
	}
	var errs []error
	for _, l := range c.lookUpPinOwners(ctx, pins) {
		errs = append(errs, l.err)
		for _, p := range pins {
			if ownerOf(p) == l.owner && l.err == nil {
				lessee, _ := b.LesseeOf(p.Addr)
				verdicts[p] = pinVerdict{keep.Decide(p, lessee.Name, l.Facts), !l.IsWanted(p.Identity.Pod)}
			}
		}
	}
	return verdicts, errors.Join(errs...)
}
