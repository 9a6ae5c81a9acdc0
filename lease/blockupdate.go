package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// Limits of one guarded update with its retries. The longest is well below the time
// that a kubelet allows for a sandbox.
const (
	updateFirstPause = 5 * time.Millisecond
	updateMaxPause   = time.Second
	updateGiveUp     = 10 * time.Second
)

// blockChange is a change that waits for the next update of its block.
type blockChange struct {
	change func(*Block) error
	// deadline is the caller's, the zero time if there is none.
	deadline time.Time
	// lead is closed when the caller has to run the next update.
	lead chan struct{}
	// done receives the result.
	done chan error
}

// updateBlock changes one block by a guarded update, together with all other changes
// that wait for the block: fifty pods that need a pin in one block cost a few updates,
// and not fifty that conflict with each other.
//
// change modifies a copy of the block. It may run several times, each time on a newer
// state. If it returns an error, updateBlock returns the same error and drops the
// change. It must depend on the block alone: an update whose answer was lost is
// settled by computing it again from a new read, and if that read still has the old
// version, the same update is sent again.
func (l *Lessee) updateBlock(ctx context.Context, prefix netip.Prefix, change func(*Block) error) error {
	a := &blockChange{change: change, lead: make(chan struct{}), done: make(chan error, 1)}
	a.deadline, _ = ctx.Deadline()
	l.mu.Lock()
	queue, running := l.updates[prefix]
	l.updates[prefix] = append(queue, a)
	l.mu.Unlock()
	if running {
		select {
		case err := <-a.done:
			return err
		case <-a.lead:
		}
	}
	// Other callers wait for this update too, so it does not end with the context of
	// the caller that runs it.
	l.runBatch(context.WithoutCancel(ctx), prefix)
	return <-a.done
}

// runBatch commits all changes that wait for the block. If others have come since, it
// makes the caller of the first one run the next update.
func (l *Lessee) runBatch(ctx context.Context, prefix netip.Prefix) {
	l.mu.Lock()
	batch := slices.Clone(l.updates[prefix])
	l.mu.Unlock()

	ctx, cancel := withPatience(ctx, batch)
	defer cancel()
	l.commit(ctx, prefix, batch)

	l.mu.Lock()
	defer l.mu.Unlock()
	rest := l.updates[prefix][len(batch):]
	if len(rest) == 0 {
		delete(l.updates, prefix)
		return
	}
	l.updates[prefix] = rest
	close(rest[0].lead)
}

// withPatience returns a context that ends at the last deadline of a batch, or when
// updateGiveUp is over.
func withPatience(ctx context.Context, batch []*blockChange) (context.Context, context.CancelFunc) {
	var last time.Time
	for _, a := range batch {
		if a.deadline.IsZero() {
			return context.WithTimeout(ctx, about(updateGiveUp))
		}
		if a.deadline.After(last) {
			last = a.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, last)
	bounded, also := context.WithTimeout(ctx, about(updateGiveUp))
	return bounded, func() { also(); cancel() }
}

// about returns a random time near d, so that requests which began together and get no
// answer from the API server are not all repeated together.
func about(d time.Duration) time.Duration {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(d), backoff.WithRandomizationFactor(0.01)).NextBackOff()
}

// commit applies the batch by one guarded update and sends each caller its result.
func (l *Lessee) commit(ctx context.Context, prefix netip.Prefix, batch []*blockChange) {
	refusals := make([]error, len(batch))
	var failed error
	err := backoff.Retry(func() (err error) {
		defer func() { failed = err }()
		base, err := l.current(ctx, prefix)
		if err != nil {
			return err
		}
		next, changed := base.Clone(), false
		for i, a := range batch {
			trial := next.Clone()
			if refusals[i] = a.change(&trial); refusals[i] == nil {
				changed = changed || !trial.Equal(&next)
				next = trial
			}
		}
		// A batch whose changes cancel each other out is sent all the same. One of them
		// may repeat a change whose answer was lost, and only a write settles that.
		if !changed {
			return nil
		}
		if err = l.putBlock(ctx, &base, next); err != nil {
			err = fmt.Errorf("update block %s: %w", next.Name(), err)
		}
		if errors.Is(err, ErrInvalid) {
			return backoff.Permanent(err)
		}
		return err
	}, backoff.WithContext(updatePauses(), ctx))
	// If the context ends during a pause, backoff returns only the context's error.
	if !errors.Is(failed, err) {
		failed = fmt.Errorf("%w: %w", failed, err)
	}
	for i, a := range batch {
		a.done <- errors.Join(refusals[i], failed)
	}
}

// putBlock is one attempt to replace the state was of a block.
func (l *Lessee) putBlock(ctx context.Context, was *Block, next Block) error {
	stored, err := l.cluster.PutBlock(ctx, next)
	if err != nil {
		l.distrust(was.prefix)
		return err
	}
	l.count(was, &next)
	l.cacheBlock(stored)
	return nil
}

func updatePauses() backoff.BackOff {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(updateFirstPause),
		backoff.WithMaxInterval(updateMaxPause),
		backoff.WithMaxElapsedTime(updateGiveUp))
}

// current returns the state of a block to change: the cached one if it is watched, or
// else that of a quorum read. A block that does not exist is returned as an empty one
// without a version.
func (l *Lessee) current(ctx context.Context, prefix netip.Prefix) (Block, error) {
	if b, ok := l.cached(prefix); ok {
		return b, nil
	}
	return l.read(ctx, prefix)
}

// cached returns the cached state of a block. It reports false if an update of the
// block has failed since, or if this node leases nothing in it, because then no watch
// keeps the cache fresh.
func (l *Lessee) cached(prefix netip.Prefix) (Block, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.blocks[prefix]
	return v.block, v.trusted && v.block.LeasedTo(l.node.UID) != 0
}

// read is the quorum read of [Lessee.current].
func (l *Lessee) read(ctx context.Context, prefix netip.Prefix) (Block, error) {
	l.mu.Lock()
	before := l.blocks[prefix].block.Version
	l.mu.Unlock()
	b, err := l.cluster.Block(ctx, Name(prefix))
	if errors.Is(err, ErrNotFound) {
		l.cacheMissing(prefix, before)
		return NewBlock(prefix)
	}
	if err != nil {
		return Block{}, fmt.Errorf("read block %s: %w", Name(prefix), err)
	}
	if err := b.Validate(); err != nil {
		return Block{}, err
	}
	l.cacheBlock(b)
	return b, nil
}
