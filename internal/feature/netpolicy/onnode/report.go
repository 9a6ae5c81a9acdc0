package onnode

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

const (
	// reportPause is the least time between two writes of the report, so that a burst of pods shares its writes.
	reportPause   = 200 * time.Millisecond
	reportTimeout = 10 * time.Second
	// reportRetryPause is the pause after a failed write.
	reportRetryPause = 2 * time.Second
)

// keepReport keeps the node's NodeReport as the last decision wants it, until ctx ends.
func (f *Feature) keepReport(ctx context.Context) error {
	for pause := time.Hour; clock.Sleep(ctx, pause, f.reportChanged); {
		pause = time.Hour
		wanted := f.wantedReport.Load()
		if wanted == nil {
			continue // Nothing is decided yet.
		}
		hasWritten, err := f.writeReport(ctx, wanted.spec)
		if err != nil {
			pause = reportRetryPause
		}
		if err != nil && ctx.Err() == nil && !apierrors.IsConflict(err) && !apierrors.IsAlreadyExists(err) && !apierrors.IsNotFound(err) {
			f.Log.Warn("write the NodeReport", "outcome", "retry", "err", err)
			clock.Sleep(ctx, reportRetryPause, nil)
		} else if hasWritten {
			clock.Sleep(ctx, reportPause, nil)
		}
	}
	return nil
}

// writeReport makes the API server have a report with this spec, or none if it is nil.
func (f *Feature) writeReport(ctx context.Context, spec *v1alpha1.NodeReportSpec) (hasWritten bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	client := f.Kinds.NodeReports()
	stored, exists := f.storedReport.Get(f.Node.Name)
	switch {
	case spec == nil && !exists, spec != nil && exists && equality.Semantic.DeepEqual(&stored.Spec, spec):
		return false, nil
	case spec == nil:
		return true, client.Delete(ctx, f.Node.Name, metav1.DeleteOptions{})
	}
	report := &v1alpha1.NodeReport{
		Name: f.Node.Name, Spec: *spec,
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: f.Node.Name, UID: types.UID(f.Node.UID)}},
	}
	if exists {
		report.ResourceVersion, report.Labels, report.Annotations = stored.ResourceVersion, stored.Labels, stored.Annotations
		_, err = client.Update(ctx, report, metav1.UpdateOptions{})
	} else {
		_, err = client.Create(ctx, report, metav1.CreateOptions{})
	}
	return true, err
}
