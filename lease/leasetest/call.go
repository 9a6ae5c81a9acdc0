package leasetest

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// beginCall records a call, applies the delayed writes that are due before it, and returns the fault to
// inject into the call.
func (c *Cluster) beginCall(ctx context.Context, method, object string) (Call, Fault, error) {
	c.mu.Lock()
	call := Call{N: len(c.calls) + 1, Method: method, Object: object}
	c.calls = append(c.calls, call)
	c.applyLateWrites(func(w lateWrite) bool { return w.due != 0 && w.due < call.N })
	c.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return call, Fault{}, fmt.Errorf("%s %s: %w", method, object, err)
	}
	if c.fault == nil {
		return call, Fault{}, nil
	}
	return call, c.fault(call), nil
}

func (c *Cluster) read(ctx context.Context, method, object string, get func() bool) error {
	call, fault, err := c.beginCall(ctx, method, object)
	if err != nil {
		return err
	}
	if fault.Kind != None && fault.Kind != Conflict {
		return errLost(call)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !get() {
		return fmt.Errorf("%s %s: %w", method, object, lease.ErrNotFound)
	}
	return nil
}

// write applies a change under the lock: at once, later or never, depending on the injected fault.
func (c *Cluster) write(ctx context.Context, method, object string, change func() error) error {
	call, fault, err := c.beginCall(ctx, method, object)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch fault.Kind {
	case Conflict:
		c.bumpVersion(call)
		return fmt.Errorf("%w: a writer was faster", lease.ErrConflict)
	case Refused:
		return fmt.Errorf("%w: too many requests", lease.ErrRefused)
	case Invalid:
		return fmt.Errorf("%w: the schema does not allow it", lease.ErrInvalid)
	case Lost:
		return errLost(call)
	case AnswerLost:
		_ = change() // The write takes effect, and only its response is lost.
		return errLost(call)
	case Late:
		due := 0
		if fault.After > 0 {
			due = call.N + fault.After
		}
		c.late = append(c.late, lateWrite{due: due, land: change})
		return errLost(call)
	}
	return change()
}

// applyLateWrites applies the delayed writes that are due, in the order in which they were made. A write
// takes effect only if its object's version has not changed. The caller holds the lock.
func (c *Cluster) applyLateWrites(due func(lateWrite) bool) (landed int) {
	c.late = slices.DeleteFunc(c.late, func(w lateWrite) bool {
		if !due(w) {
			return false
		}
		if w.land() == nil {
			landed++
		}
		return true
	})
	return landed
}

// Land delivers all delayed writes ([Late]) now, and returns how many took effect. A write is lost if its
// object's version has changed.
func (c *Cluster) Land() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.applyLateWrites(func(lateWrite) bool { return true })
}

// Late returns the number of delayed writes that have not been delivered yet.
func (c *Cluster) Late() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.late)
}

// Calls returns all calls made so far, those that failed included.
func (c *Cluster) Calls() []Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.calls)
}
