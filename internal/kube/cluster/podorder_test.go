package cluster

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPodsAreOrderedByCreationAndThenByVersion(t *testing.T) {
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	of := func(created time.Time, version string) PodOrder {
		return OrderOfPod(&corev1.Pod{CreationTimestamp: metav1.NewTime(created), ResourceVersion: version})
	}
	ascending := []PodOrder{of(noon.In(time.FixedZone("east", 3600)), "99"), of(noon, "100"), of(noon.Add(time.Second), "7")}
	for i, x := range ascending {
		for j, y := range ascending {
			if got := x.Before(y); got != (i < j) {
				t.Errorf("%s before %s: %t", x, y, got)
			}
		}
		for _, unknown := range []PodOrder{"", "soon/1", of(time.Time{}, "1")} {
			if x.Before(unknown) || unknown.Before(x) {
				t.Errorf("%s and %q have an order", x, unknown)
			}
		}
	}
}
