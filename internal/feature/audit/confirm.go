package audit

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// FindPersistentViolations takes several snapshots, with a pause between them, and returns the violations
// that all of them have. A single snapshot proves nothing: in a cluster under load, records that are updated
// asynchronously disagree for a moment. FindPersistentViolations returns as soon as no violation is left.
//
// A record that is missing from a snapshot hides the violations that involve it. Therefore violations of the
// rule [RuleAllRecordsReadable] are returned if any snapshot has them.
func FindPersistentViolations(ctx context.Context, snapshots int, pause time.Duration, take func(context.Context) Snapshot) []Violation {
	unread := func(v Violation) bool { return v.Rule == RuleAllRecordsReadable }
	left := FindViolations(take(ctx))
	for range snapshots - 1 {
		if !slices.ContainsFunc(left, func(v Violation) bool { return !unread(v) }) {
			break
		}
		if !clock.Sleep(ctx, pause, nil) {
			return left
		}
		now := FindViolations(take(ctx))
		left = slices.DeleteFunc(left, func(v Violation) bool { return !unread(v) && !slices.Contains(now, v) })
		for _, v := range now {
			if unread(v) && !slices.Contains(left, v) {
				left = append(left, v)
			}
		}
	}
	return left
}
