package lessee

import (
	"context"
	"slices"
	"sync"
)

// keyLock is a set of locks, one for each key. Callers that wait for the same key get
// its lock in the order in which they came. The zero keyLock is ready for use.
type keyLock[K comparable] struct {
	mu sync.Mutex
	// queues holds a queue for each key: the holder of the lock, followed by the callers that wait for it.
	queues map[K][]chan struct{}
}

// lock waits for the lock of a key, which the caller releases by a call of unlock.
// It fails with the context's error if that ends first.
func (k *keyLock[K]) lock(ctx context.Context, key K) (unlock func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	mine := make(chan struct{})
	k.mu.Lock()
	if k.queues == nil {
		k.queues = map[K][]chan struct{}{}
	}
	ahead := len(k.queues[key])
	k.queues[key] = append(k.queues[key], mine)
	k.mu.Unlock()
	if ahead > 0 {
		select {
		case <-mine:
		case <-ctx.Done():
			k.leave(key, mine)
			return nil, ctx.Err()
		}
	}
	return func() { k.leave(key, mine) }, nil
}

// leave removes a caller from the queue of a key. If that caller held the lock, the next caller gets it.
func (k *keyLock[K]) leave(key K, callerTurn chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	at := slices.Index(k.queues[key], callerTurn)
	queue := slices.Delete(k.queues[key], at, at+1)
	if len(queue) == 0 {
		delete(k.queues, key)
		return
	}
	k.queues[key] = queue
	if at == 0 {
		close(queue[0])
	}
}
