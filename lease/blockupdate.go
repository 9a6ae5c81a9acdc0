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

// These durations limit the retries of one block update. blockUpdateTimeout is well below the time that a kubelet
// allows for creating a sandbox.
const (
	blockUpdateInitialBackOff = 5 * time.Millisecond
	blockUpdateMaxBackOff     = time.Second
	blockUpdateTimeout        = 10 * time.Second
)

// queuedBlockChange is a change that waits for the next update of its block.
type queuedBlockChange struct {
	change func(*Block) error
	// deadline is the deadline of the caller's context, or the zero time if it has none.
	deadline time.Time
	// runNext is closed when it is this caller's turn to run the next update.
	runNext chan struct{}
	// done receives the result.
	done chan error
}

// updateBlock applies a change to one block, by an update that is conditional on the resourceVersion. All
// changes that are queued for the block share that update. So fifty pods that need a pin in one block cost a
// few updates, and not fifty that conflict with each other.
//
// change modifies a copy of the block. It may run several times, each time on a newer state. If it returns an
// error, updateBlock returns the same error and drops the change. change must depend on the block alone: when
// the response to an update is lost, the update is computed again from a new read, and is sent again if that
// read still shows the old version.
func (l *Lessee) updateBlock(ctx context.Context, prefix netip.Prefix, change func(*Block) error) error {
	a := &queuedBlockChange{change: change, runNext: make(chan struct{}), done: make(chan error, 1)}
	a.deadline, _ = ctx.Deadline()
	l.mu.Lock()
	queue, running := l.pendingChanges[prefix]
	l.pendingChanges[prefix] = append(queue, a)
	l.mu.Unlock()
	if running {
		select {
		case err := <-a.done:
			return err
		case <-a.runNext:
		}
	}
	// Other callers wait for this update too, so it does not end with the context of
	// the caller that runs it.
	l.commitQueuedBlockChanges(context.WithoutCancel(ctx), prefix)
	return <-a.done
}

// commitQueuedBlockChanges commits all changes that are queued for the block. If more changes have been
// queued in the meantime, it wakes the caller of the first of them to run the next update.
func (l *Lessee) commitQueuedBlockChanges(ctx context.Context, prefix netip.Prefix) {
	l.mu.Lock()
	batch := slices.Clone(l.pendingChanges[prefix])
	l.mu.Unlock()

	ctx, cancel := withBatchDeadline(ctx, batch)
	defer cancel()
	l.writeBlockChanges(ctx, prefix, batch)

	l.mu.Lock()
	defer l.mu.Unlock()
	remaining := l.pendingChanges[prefix][len(batch):]
	if len(remaining) == 0 {
		delete(l.pendingChanges, prefix)
		return
	}
	l.pendingChanges[prefix] = remaining
	close(remaining[0].runNext)
}

// withBatchDeadline returns a context that ends at the latest deadline of the batch's callers, or after
// blockUpdateTimeout if that is earlier.
func withBatchDeadline(ctx context.Context, batch []*queuedBlockChange) (context.Context, context.CancelFunc) {
	var last time.Time
	for _, a := range batch {
		if a.deadline.IsZero() {
			return context.WithTimeout(ctx, withJitter(blockUpdateTimeout))
		}
		if a.deadline.After(last) {
			last = a.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, last)
	bounded, also := context.WithTimeout(ctx, withJitter(blockUpdateTimeout))
	return bounded, func() { also(); cancel() }
}

// withJitter returns a random duration near d, so that requests which began together and get no response from
// the API server are not all retried together.
func withJitter(d time.Duration) time.Duration {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(d), backoff.WithRandomizationFactor(0.01)).NextBackOff()
}

// writeBlockChanges writes all changes of the batch in one conditional update, retries that update if it
// fails, and sends each caller its result.
func (l *Lessee) writeBlockChanges(ctx context.Context, prefix netip.Prefix, batch []*queuedBlockChange) {
	refusals := make([]error, len(batch))
	var failed error
	err := backoff.Retry(func() (err error) {
		defer func() { failed = err }()
		base, err := l.currentBlock(ctx, prefix)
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
		// A batch whose changes cancel each other out is still sent. One change may be the retry of an update
		// whose response was lost. Only a new write keeps that earlier update from taking effect later.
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
	}, backoff.WithContext(newBlockUpdateBackOff(), ctx))
	// If the context ends during a pause, backoff returns only the context's error.
	if !errors.Is(failed, err) {
		failed = fmt.Errorf("%w: %w", failed, err)
	}
	for i, a := range batch {
		a.done <- errors.Join(refusals[i], failed)
	}
}

// putBlock makes one attempt to write next, and caches the result. was is the state that next was computed
// from.
func (l *Lessee) putBlock(ctx context.Context, was *Block, next Block) error {
	stored, err := l.cluster.PutBlock(ctx, next)
	if err != nil {
		l.markCacheStale(was.prefix)
		return err
	}
	l.countLeaseChanges(was, &next)
	l.cacheBlock(stored)
	return nil
}

func newBlockUpdateBackOff() backoff.BackOff {
	return backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(blockUpdateInitialBackOff),
		backoff.WithMaxInterval(blockUpdateMaxBackOff),
		backoff.WithMaxElapsedTime(blockUpdateTimeout))
}

// currentBlock returns the state on which to base an update of a block: the cached state if the block is
// watched, or else the result of a quorum read. A block that does not exist is returned empty and without a
// version.
func (l *Lessee) currentBlock(ctx context.Context, prefix netip.Prefix) (Block, error) {
	if b, ok := l.freshCachedBlock(prefix); ok {
		return b, nil
	}
	return l.readBlock(ctx, prefix)
}

// freshCachedBlock returns the cached state of a block, and whether that state can be relied on. It cannot
// after a failed update of the block. Nor can it if this node leases nothing in the block, because the node
// does not watch such blocks.
func (l *Lessee) freshCachedBlock(prefix netip.Prefix) (Block, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.blocks[prefix]
	return v.block, v.trusted && v.block.LeasedTo(l.node.UID) != 0
}

// readBlock fetches a block by a quorum read and caches it. A block that does not exist is returned empty and
// without a version.
func (l *Lessee) readBlock(ctx context.Context, prefix netip.Prefix) (Block, error) {
	l.mu.Lock()
	before := l.blocks[prefix].block.Version
	l.mu.Unlock()
	b, err := l.cluster.Block(ctx, Name(prefix))
	if errors.Is(err, ErrNotFound) {
		l.uncacheMissingBlock(prefix, before)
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
