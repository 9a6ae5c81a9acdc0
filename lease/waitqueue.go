package lease

import "slices"

// addressWaitQueue holds the pods of this node that wait for an address.
type addressWaitQueue struct {
	waiters []*waitingPodInterface // The waiters are in order of arrival.
	// freed is closed when an address may have become free.
	freed chan struct{}
}

// waitingPodInterface is a pod's interface that waits for an address from any of the named pools.
type waitingPodInterface struct {
	owner Owner
	pools []string
}

// Await appends a pod's interface to the wait queue of the pools, after [Lessee.Acquire] found no address for
// it. Until leave is called, the interface gets a free address of these pools before later pods do. When the
// node leases more addresses, it also takes one for this interface. Call leave as soon as the interface has
// an address or has given up.
func (l *Lessee) Await(owner Owner, pools []string) (leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &waitingPodInterface{owner: owner, pools: pools}
	l.queue.waiters = append(l.queue.waiters, w)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.queue.waiters = slices.DeleteFunc(l.queue.waiters, func(o *waitingPodInterface) bool { return o == w })
		for range l.freeAddrs() {
			l.notifyFreed() // A free address may have been kept for this owner.
			break
		}
	}
}

// countWaitersBefore returns how many pod interfaces wait for an address of the pool ahead of owner. The
// caller holds l.mu.
func (l *Lessee) countWaitersBefore(owner Owner, pool string) int {
	n := 0
	for _, w := range l.queue.waiters {
		if w.owner == owner {
			break
		}
		if slices.Contains(w.pools, pool) {
			n++
		}
	}
	return n
}

// countWaiters returns how many pod interfaces wait for an address of the pool. The caller holds l.mu.
func (l *Lessee) countWaiters(pool string) int { return l.countWaitersBefore(Owner{}, pool) }

// Freed returns a channel that is closed when an address may have become free for a pod of this node: an
// address has cooled down here, was claimed, or was yielded by another node in a block that this node
// watches. Call Freed before [Lessee.Acquire] and wait for the channel after it, so that no address is
// missed.
func (l *Lessee) Freed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queue.freed
}

// notifyFreed closes the channel of [Lessee.Freed]. The caller holds l.mu.
func (l *Lessee) notifyFreed() {
	close(l.queue.freed)
	l.queue.freed = make(chan struct{})
}
