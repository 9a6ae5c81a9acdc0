package lessee

import (
	"slices"
	"sync"
)

// waitQueue holds the pod interfaces of this node that wait for an address, in order of arrival, and wakes them.
// Whoever makes an address available calls wake afterwards. So a caller misses none if it calls nextWake before it
// looks for one.
//
// Its methods take no lock but its own, so they may be called with any other held.
type waitQueue struct {
	mu      sync.Mutex
	waiters []*waiter
	woken   chan struct{}
}

// waiter is a pod's interface that waits for an address from any of the named pools.
type waiter struct {
	owner Owner
	pools []string
}

func newWaitQueue() *waitQueue { return &waitQueue{woken: make(chan struct{})} }

func (q *waitQueue) join(owner Owner, pools []string) *waiter {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := &waiter{owner: owner, pools: pools}
	q.waiters = append(q.waiters, w)
	return w
}

func (q *waitQueue) leave(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters = slices.DeleteFunc(q.waiters, func(o *waiter) bool { return o == w })
}

// countBefore returns how many wait for an address of the pool ahead of owner: all, if owner does not wait.
func (q *waitQueue) countBefore(owner Owner, pool string) (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		if w.owner == owner {
			break
		}
		if slices.Contains(w.pools, pool) {
			n++
		}
	}
	return n
}

// nextWake returns a channel that the next call of wake closes.
func (q *waitQueue) nextWake() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.woken
}

func (q *waitQueue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.woken)
	q.woken = make(chan struct{})
}
