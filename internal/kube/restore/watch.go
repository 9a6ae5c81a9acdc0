package restore

import (
	"context"
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// WatchElectionLease watches the leader election's Lease, and passes each version to [History.ObserveLease]
// until ctx ends. It is for agents that take no part in the election.
func (h *History) WatchElectionLease(ctx context.Context) error {
	informer := watch.New(h.leases, &coordinationv1.Lease{}, watch.Options[*coordinationv1.Lease]{
		Narrow: func(o *metav1.ListOptions) { o.FieldSelector = "metadata.name=" + ElectionLeaseName },
	})
	if err := informer.On(func(_, is *coordinationv1.Lease) { h.ObserveLease(is) }, nil); err != nil {
		return fmt.Errorf("watch the Lease %s: %w", ElectionLeaseName, err)
	}
	informer.RunWithContext(ctx)
	return nil
}
