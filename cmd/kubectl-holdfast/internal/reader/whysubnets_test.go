package reader

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

func TestWorkloadOfAFileIsYoungerThanEveryStoredOne(t *testing.T) {
	web := &subnetdemand.Workload{}
	web.CreationTimestamp = metav1.Unix(1000, 0)
	for now, want := range map[time.Time]int64{time.Unix(1000, 5e8): 1001, time.Unix(900, 0): 1001, time.Unix(2000, 0): 2000} {
		if got := nextCreationTime(now, map[application.ID]*subnetdemand.Workload{{}: web}); got.Unix() != want {
			t.Errorf("at %d it is created at %d, want %d", now.Unix(), got.Unix(), want)
		}
	}
}
