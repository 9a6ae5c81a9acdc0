package restore

import (
	"context"
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// NewElectionLeaseInformer returns an informer that caches only the leader election's Lease.
func NewElectionLeaseInformer(leases *kube.Leases) watch.Informer[*coordinationv1.Lease] {
	return watch.New(leases, &coordinationv1.Lease{}, watch.Options[*coordinationv1.Lease]{
		Narrow: func(o *metav1.ListOptions) { o.FieldSelector = "metadata.name=" + ElectionLeaseName },
	})
}

// WatchElectionLease watches the leader election's Lease, and passes each version to [History.ObserveLease]
// until ctx ends. It is for agents that take no part in the election.
func (h *History) WatchElectionLease(ctx context.Context) error {
	informer := NewElectionLeaseInformer(h.leases)
	err := informer.On(func(_, is *coordinationv1.Lease) { h.ObserveLease(is) }, func(*coordinationv1.Lease) {})
	if err != nil {
		return fmt.Errorf("watch the Lease %s: %w", ElectionLeaseName, err)
	}
	informer.RunWithContext(ctx)
	return nil
}
