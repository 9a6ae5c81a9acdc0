package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Collector removes the pins that no identity needs any more, the endpoints that refer
// to them, and empty blocks. It also restores deleted endpoints. It keeps no state. Each
// method judges one object by quorum reads and changes it by guarded updates. After an
// error, also one that leaves the outcome of an update open, the caller calls again, and
// the call reads and judges anew.
type Collector struct {
	// Cluster is the shared state.
	Cluster lease.Cluster
	// StatefulSet returns what a StatefulSet says of its pods, by a quorum read, or
	// [lease.ErrNotFound].
	StatefulSet func(ctx context.Context, namespace, name string) (Set, error)
	// Machine looks a virtual machine up by quorum reads, with withPods its pods first. If it is nil,
	// the addresses of virtual machines are kept.
	Machine func(ctx context.Context, namespace, name string, withPods bool) (Machine, error)
	// IPAMClaims returns the identity of a claim of the namespace that names an address. If it is nil, there is none.
	IPAMClaims func(ctx context.Context, namespace string, addr netip.Addr) (holder lease.Identity, ok bool, err error)
	// Owner returns the pods of an owner with which endpoints end, by a quorum read. If it is nil,
	// such an owner has every pod.
	Owner func(ctx context.Context, namespace string, owner lease.Reference) (identity.Members, error)
	// Interfaces returns the interfaces that the pod with a UID asks for, by a quorum read, or nothing if they are
	// not known. If it is nil, every pod may ask for each.
	Interfaces func(ctx context.Context, namespace, pod, uid string) ([]string, error)
	// HasPins reports whether a cache shows pins of the identity with a name. If it is nil, there are none.
	HasPins func(namespace, name string) bool
	// Stateless is set if StatefulSets own no addresses: then a pin lasts as long as
	// its pod.
	Stateless bool
	// Surveyed reports whether the addresses are known which pods had before the first use
	// of a pool, true for a pool that does not exist. Until then, a missing pin says nothing
	// about an address of the pool. If it is nil, all pools are surveyed.
	Surveyed func(ctx context.Context, pool string) (bool, error)
}

// Result is the result of [Collector.Block].
type Result struct {
	// Removed are the pins that are certainly gone.
	Removed []lease.Pin
	// Waiting are the pins that go when their pod has ended.
	Waiting []lease.Pin
	// Deleted is set if the block was empty and was deleted.
	Deleted bool
}

// Block removes the unneeded pins of a block in two guarded updates. The first marks
// them as releasing. Then pod, StatefulSet and endpoint are looked up again, and the
// second update removes the pin. A lessee that confirms a pin reads the block while the
// pod exists. If it reads before the mark, the second look-up finds the pod. If it reads
// after, it takes the mark off, and the removal fails.
//
// A pin that cannot be judged because of an error is kept, and the error is returned
// beside the result for the others.
//
// Only marked pins and those for which suspect returns true are looked up; nil suspects
// every pin. Those that do not last ([lease.Identity.Lasts]) are left to package pins. A
// block without leases and pins is deleted. It is no error if the block does not exist.
func (c *Collector) Block(ctx context.Context, name string, suspect func(lease.Pin) bool) (Result, error) {
	b, err := c.Cluster.Block(ctx, name)
	if errors.Is(err, lease.ErrNotFound) {
		return Result{}, nil
	}
	if err != nil {
		return Result{}, fmt.Errorf("read block %s: %w", name, err)
	}
	if b.Empty() {
		if err := c.Cluster.DeleteBlock(ctx, b); err != nil {
			return Result{}, fmt.Errorf("delete empty block %s: %w", name, err)
		}
		return Result{Deleted: true}, nil
	}
	pins := slices.DeleteFunc(slices.Clone(b.Pins), func(p lease.Pin) bool {
		return !p.Identity.Lasts() || !p.Releasing && suspect != nil && !suspect(p)
	})
	if len(pins) == 0 {
		return Result{}, nil
	}
	verdicts, unknown := c.judgePins(ctx, &b, pins)
	fresh, err := c.mark(ctx, &b, pins, verdicts)
	if err != nil {
		return Result{}, errors.Join(err, unknown)
	}
	if fresh {
		again, err := c.judgePins(ctx, &b, marked(&b, pins))
		maps.Copy(verdicts, again)
		unknown = errors.Join(unknown, err)
	}
	done, err := c.removeMarked(ctx, &b, pins, verdicts)
	return done, errors.Join(err, unknown)
}

// mark is the first update. It reports whether it marked a pin; then b is the block as
// stored.
func (c *Collector) mark(ctx context.Context, b *lease.Block, pins []lease.Pin, verdicts map[lease.Pin]verdict) (bool, error) {
	fresh := false
	for _, p := range pins {
		if p.Releasing || verdicts[p] != release {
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

// marked returns the pins that are marked in b, as they were before the mark: the
// verdicts are keyed by them.
func marked(b *lease.Block, pins []lease.Pin) []lease.Pin {
	return slices.DeleteFunc(slices.Clone(pins), func(p lease.Pin) bool {
		now, ok := b.PinAt(p.Addr)
		return !ok || now.Identity != p.Identity || !now.Releasing
	})
}

// removeMarked is the second update: each marked pin is removed, or loses its mark. The
// verdicts must be from reads after b was stored with its marks. The update also ends an
// earlier one whose answer was lost.
func (c *Collector) removeMarked(ctx context.Context, b *lease.Block, pins []lease.Pin, verdicts map[lease.Pin]verdict) (Result, error) {
	var done Result
	changed := false
	for _, p := range pins {
		if verdicts[p] == wait {
			done.Waiting = append(done.Waiting, p)
		}
	}
	for _, p := range marked(b, pins) {
		step := b.Unmark
		if verdicts[p] == release {
			step = b.Unpin
			done.Removed = append(done.Removed, p)
		}
		if err := step(p.Addr, p.Identity); err != nil {
			return Result{}, err
		}
		changed = true
	}
	if !changed {
		return done, nil
	}
	if err := c.holdClaimed(ctx, b, done.Removed); err != nil {
		return Result{}, err
	}
	if _, err := c.Cluster.PutBlock(ctx, *b); err != nil {
		return Result{}, fmt.Errorf("remove released pins of block %s: %w", b.Name(), err)
	}
	return done, nil
}

// judgePins judges pins of b by quorum reads. If the state of an owner cannot be read,
// its pins are kept: unknown means taken.
func (c *Collector) judgePins(ctx context.Context, b *lease.Block, pins []lease.Pin) (map[lease.Pin]verdict, error) {
	found := c.lookUp(ctx, pins)
	verdicts := make(map[lease.Pin]verdict, len(pins))
	var errs []error
	for _, l := range found {
		errs = append(errs, l.err)
	}
	for _, p := range pins {
		verdicts[p] = keep
		i := slices.IndexFunc(found, func(l *lookup) bool { return l.owner == ownerOf(p) })
		if found[i].err == nil {
			lessee, _ := b.LesseeOf(p.Addr)
			verdicts[p] = judge(p, lessee.Name, found[i].ownerState)
		}
	}
	return verdicts, errors.Join(errs...)
}
