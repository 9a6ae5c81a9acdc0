package checker

import (
	"context"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/audit"
)

// GatherObjects collects only the records of the API server: pods,
// StatefulSets, endpoints, pools and blocks. The caller adds nodes and
// settings, because it knows where sandboxes and journals are.
func GatherObjects(ctx context.Context, c *cluster.Cluster) audit.Snapshot {
	g := gatherer{cluster: c}
	g.pods(ctx)
	g.statefulSets(ctx)
	g.endpoints(ctx)
	g.pools(ctx)
	g.blocks(ctx)
	return g.snapshot
}
