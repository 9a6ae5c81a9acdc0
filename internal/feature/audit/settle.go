package audit

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// WaitUntilConsistent takes snapshots until one has no violations, and then returns nil. When timeout has
// passed, it returns the violations of the last snapshot. It does not wait if a snapshot has a violation that
// must never occur, such as two pods with one address: see [Violation.Never].
func WaitUntilConsistent(ctx context.Context, timeout time.Duration, takeSnapshot func(context.Context) Snapshot) []Violation {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last []Violation
	for {
		found := FindViolations(takeSnapshot(ctx))
		if ctx.Err() != nil && last != nil {
			return last // A snapshot taken after the deadline is incomplete.
		}
		last = found
		never := slices.DeleteFunc(slices.Clone(found), func(v Violation) bool { return !v.Never })
		if len(found) == 0 || len(never) > 0 {
			return found
		}
		if !clock.Sleep(ctx, 500*time.Millisecond, nil) {
			return last
		}
	}
}
