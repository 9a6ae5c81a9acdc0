package apitest

import (
	"context"
	"fmt"
	"time"
)

// Pause waits for d, and reports whether ctx has not ended meanwhile.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// [Await] waits longer before each further look, because most looks ask the API server.
const (
	firstPause = 10 * time.Millisecond
	lastPause  = 250 * time.Millisecond
)

// Await calls look until it returns nil, for at most limit. It returns an error that wraps the last error of
// look, or ctx.Err() if ctx ends. what describes the awaited condition, and follows the word "that" in the
// message.
func Await(ctx context.Context, limit time.Duration, what string, look func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for pause := firstPause; ; pause = min(pause*3/2, lastPause) {
		err := look(limited)
		if err == nil {
			return nil
		}
		if !Pause(limited, pause) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("it did not come about within %s that %s: %w", limit, what, err)
		}
	}
}
