package lessee

import (
	"context"
	"fmt"

	"github.com/holdfast-ipam/holdfast/lease"
)

// identityLocks lets the calls for one pod name or virtual machine run one at a time. The zero value is ready for use.
//
// Whoever needs both locks of a name takes that in adoptions first. The locks of [blockStore.lockTakeOvers] come after
// both, and every mutex last.
type identityLocks struct {
	calls keyLock[lease.Identity]
	// adoptions has a lock for each name whose pins Adopt writes or Tidy checks. No ADD waits for these locks.
	adoptions keyLock[lease.Identity]
}

// lock waits until no other call is in progress for the same pod name or virtual machine. The lock
// covers all of its interfaces and pods. The caller calls done to unlock.
func (k *identityLocks) lock(ctx context.Context, id lease.Identity) (done func(), err error) {
	// If the container runtime has cancelled the ADD, its DEL may have come already.
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("the request for the addresses of %s has ended: %w", id, err)
	}
	if done, err = k.calls.lock(ctx, id.WithoutInterface()); err != nil {
		return nil, fmt.Errorf("an earlier request for %s is still under way: %w", id, err)
	}
	return done, nil
}

// validateAndLock calls lock for a request that may get new addresses. If the addresses are to be
// pinned, it first rejects names that a pin cannot store. The journal entry of such a request could never be
// reconciled with its block.
func (k *identityLocks) validateAndLock(ctx context.Context, r *Request) (done func(), err error) {
	if r.Sticky {
		if err := r.Identity().Validate(); err != nil {
			return nil, err
		}
	}
	return k.lock(ctx, r.Identity())
}

// lockPins waits until no other call, Adopt included, is in progress for a pod name or virtual machine. The
// caller may then change its pins.
func (k *identityLocks) lockPins(ctx context.Context, id lease.Identity) (done func(), err error) {
	adopted, err := k.adoptions.lock(ctx, id.WithoutInterface())
	if err != nil {
		return nil, fmt.Errorf("addresses of %s are still being adopted: %w", id, err)
	}
	called, err := k.lock(ctx, id)
	if err != nil {
		adopted()
		return nil, err
	}
	return func() { called(); adopted() }, nil
}

// lockAdoption keeps out the callers of lockPins and other adoptions, but no ADD.
func (k *identityLocks) lockAdoption(ctx context.Context, id lease.Identity) (done func(), err error) {
	if done, err = k.adoptions.lock(ctx, id.WithoutInterface()); err != nil {
		return nil, fmt.Errorf("wait for other changes of the pins of %s: %w", id, err)
	}
	return done, nil
}
