package manager

import (
	"context"
	"errors"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

// The duty readiness cannot begin if its metrics are taken.
func TestLeaderWhoseDutyCannotBeginMakesWayAndFails(t *testing.T) {
	suite := memtest.NewSuite(t, memtest.ChartRights(t))
	for name, want := range map[string]error{"WithAllDuties": nil, "WithoutOne": reconcile.ErrEnded} {
		suite.Run(t, name, func(t *testing.T, cluster *memtest.Cluster) {
			c := newController(t, cluster.Config(), "first")
			if want != nil {
				c.Metrics.MustRegister(metrics.NewComponents(func() metrics.Readiness { return metrics.Readiness{} }))
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if err := c.Lead(ctx); !errors.Is(err, want) {
				t.Errorf("the controller ends with %v, want %v", err, want)
			}
			if holder := memapi.Get[*coordinationv1.Lease](cluster.Server, "leases", "kube-system/"+restore.ElectionLeaseName).Spec.HolderIdentity; *holder != "" {
				t.Errorf("%s still holds the Lease", *holder)
			}
		})
	}
}
