package lessee

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-ipam/holdfast/lease"
)

// These durations limit the retries of one block update. blockUpdateTimeout is well below the time that a kubelet
// allows for creating a sandbox.
const (
	blockUpdateInitialBackOff = 5 * time.Millisecond
	blockUpdateMaxBackOff     = time.Second
	blockUpdateTimeout        = 10 * time.Second
)

// blockStore makes all of this node's reads and writes of single blocks, and keeps the [blockCache] up to date.
//
//   - Every write is guarded by the version that it was computed from, and its result is cached before its caller
//     goes on. After a failed write, the next one begins with a read.
//   - One batch of changes is under way for each block that is a key of queued, and none for any other.
//   - The waiters are woken when a block in which this node leases gets an address to claim.
//
// mu guards the fields below it, and is not held during a request or a change.
type blockStore struct {
	cluster   lease.Cluster
	waiters   *waitQueue
	takeOvers keyLock[netip.Prefix]

	mu      *sync.Mutex
	cache   *blockCache
	queued  map[netip.Prefix][]*queuedBlockChange
	changes Changes
}

// queuedBlockChange is a change that waits for the next update of its block.
type queuedBlockChange struct {
	change func(*lease.Block) error
	// deadline is the deadline of the caller's context, or the zero time if it has none.
	deadline time.Time
	// runNext is closed when it is this caller's turn to run the next update.
	runNext chan struct{}
	// done receives the result.
	done chan error
}

// update applies a change to one block, by an update that is conditional on the resourceVersion. All
// changes that are queued for the block share that update. So fifty pods that need a pin in one block cost a
// few updates, and not fifty that conflict with each other.
//
// change modifies a copy of the block. It may run several times, each time on a newer state. If it returns an
// error, update returns the same error and drops the change. change must depend on the block alone: when
// the response to an update is lost, the update is computed again from a new read, and is sent again if that
// read still shows the old version.
func (s *blockStore) update(ctx context.Context, prefix netip.Prefix, change func(*lease.Block) error) error {
	a := &queuedBlockChange{change: change, runNext: make(chan struct{}), done: make(chan error, 1)}
	a.deadline, _ = ctx.Deadline()
	s.mu.Lock()
	queue, running := s.queued[prefix]
	s.queued[prefix] = append(queue, a)
	s.mu.Unlock()
	if running {
		select {
		case err := <-a.done:
			return err
		case <-a.runNext:
		}
	}

	s.mu.Lock()
	batch := slices.Clone(s.queued[prefix])
	s.mu.Unlock()
	// Other callers wait for this update too, so it does not end with the context of the caller that runs it.
	ctx, cancel := withBatchDeadline(context.WithoutCancel(ctx), batch)
	defer cancel()
	s.writeBatch(ctx, prefix, batch)

	s.mu.Lock()
	if later := s.queued[prefix][len(batch):]; len(later) > 0 {
		s.queued[prefix] = later
		close(later[0].runNext)
	} else {
		delete(s.queued, prefix)
	}
	s.mu.Unlock()
	return <-a.done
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

// writeBatch writes all changes of the batch in one conditional update, retries that update if it
// fails, and sends each caller its result.
func (s *blockStore) writeBatch(ctx context.Context, prefix netip.Prefix, batch []*queuedBlockChange) {
	refusals := make([]error, len(batch))
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(blockUpdateInitialBackOff),
		backoff.WithMaxInterval(blockUpdateMaxBackOff), backoff.WithMaxElapsedTime(blockUpdateTimeout))
	var failed error
	err := backoff.Retry(func() (err error) {
		defer func() { failed = err }()
		base, err := s.current(ctx, prefix)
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
		if err = s.put(ctx, &base, next); err != nil {
			err = fmt.Errorf("update block %s: %w", next.Name(), err)
		}
		if errors.Is(err, lease.ErrInvalid) {
			return backoff.Permanent(err)
		}
		return err
	}, backoff.WithContext(pauses, ctx))
	// If the context ends during a pause, backoff returns only the context's error.
	if !errors.Is(failed, err) {
		failed = fmt.Errorf("%w: %w", failed, err)
	}
	for i, a := range batch {
		a.done <- errors.Join(refusals[i], failed)
	}
}

// put makes one attempt to write next, and caches the result. was is the state that next was computed
// from.
func (s *blockStore) put(ctx context.Context, was *lease.Block, next lease.Block) error {
	stored, err := s.cluster.PutBlock(ctx, next)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.cache.markStale(was.Prefix())
		return err
	}
	s.changes.addLeaseDifference(s.cache.nodeUID, was, &next)
	s.remember(stored)
	return nil
}

// current returns the state on which to base an update of a block: the cached state if the block is
// watched, or else the result of a quorum read. A block that does not exist is returned empty and without a
// version.
func (s *blockStore) current(ctx context.Context, prefix netip.Prefix) (lease.Block, error) {
	if b, ok := s.cached(prefix); ok {
		return b, nil
	}
	return s.read(ctx, prefix)
}

// read fetches a block by a quorum read and caches it. A block that does not exist is returned empty and
// without a version.
func (s *blockStore) read(ctx context.Context, prefix netip.Prefix) (lease.Block, error) {
	before, _ := s.cached(prefix)
	b, err := s.cluster.Block(ctx, lease.Name(prefix))
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, lease.ErrNotFound) {
		if now, _ := s.cache.get(prefix); now.Version == before.Version { // A version that came meanwhile may be later.
			s.cache.drop(prefix)
		}
		return lease.NewBlock(prefix)
	}
	if err != nil {
		return lease.Block{}, fmt.Errorf("read block %s: %w", lease.Name(prefix), err)
	}
	if err := b.Validate(); err != nil {
		return lease.Block{}, err
	}
	s.remember(b)
	return b, nil
}

// observe caches a state that a watch has reported.
func (s *blockStore) observe(b lease.Block) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lease.Newer(b.Version, s.cache.listVersion) {
		s.remember(b)
	}
}

// remember caches a state of a block. The caller holds mu.
func (s *blockStore) remember(b lease.Block) {
	if s.cache.put(b) {
		s.waiters.wake()
	}
}

// cached is [blockCache.get] for a caller that does not hold mu.
func (s *blockStore) cached(prefix netip.Prefix) (b lease.Block, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cache.get(prefix)
}

// markStale makes the next update of a block start with a read.
func (s *blockStore) markStale(prefix netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cache.markStale(prefix)
}

// isUpdating reports whether a batch of changes is under way for a block. The caller holds mu.
func (s *blockStore) isUpdating(prefix netip.Prefix) bool { return len(s.queued[prefix]) > 0 }

// lockTakeOvers waits until no other call is taking over a pinned address of the block. The API server allows
// an agent only one take-over per update, so two take-overs must not be batched.
func (s *blockStore) lockTakeOvers(ctx context.Context, prefix netip.Prefix) (done func(), err error) {
	if done, err = s.takeOvers.lock(ctx, prefix); err != nil {
		return nil, fmt.Errorf("wait for the take-over of other addresses in block %s: %w", lease.Name(prefix), err)
	}
	return done, nil
}
