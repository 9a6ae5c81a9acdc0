// Package clock provides an interruptible sleep for loops that run until a context ends.
package clock

import (
	"context"
	"time"
)

// Sleep returns after the pause, or earlier when wake is signalled or ctx ends. It returns false if ctx has
// ended.
func Sleep(ctx context.Context, pause time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-wake:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Wake interrupts the current or the next [Sleep] on the channel, and never blocks. The channel needs a
// buffer of one.
func Wake(sleeper chan<- struct{}) {
	select {
	case sleeper <- struct{}{}:
	default:
	}
}
