package gc

import (
	"context"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
)

// StatefulSetLookup returns the duty's function for [Collector.StatefulSet].
func StatefulSetLookup(t reconcile.Term) func(ctx context.Context, namespace, name string) (keep.StatefulSet, error) {
	return (&reconciler{Term: t}).fetchStatefulSet
}
