package audit

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/clock"
)

// Settle takes snapshots until a snapshot has no violations, and then returns nil. After the grace period it
// returns the violations of the last snapshot. It returns at once on a violation that must never occur: see
// [Violation.Never].
func Settle(ctx context.Context, grace time.Duration, take func(context.Context) Snapshot) []Violation {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	var last []Violation
	for {
		found := Compare(take(ctx))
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
