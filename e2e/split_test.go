//go:build e2e

//scenario:covers internal/controller/admission/handover.go internal/controller/poolstatus/follow.go internal/ipam/selection/poolnow.go

package e2e

import (
	"context"
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestPoolIsSplitAndRenamedUnderRunningPods(t *testing.T) {
	s := begin(t, "split")
	whole := s.wholePool("whole", "10.6.193.1-10.6.193.8")
	s.statefulSet("db", 2, template("db", whole, annotated(selection.AddressesAnnotation, "10.6.193.1, 10.6.193.5")))
	pods := s.ready("db", 2)
	countsIn := func(pod, pool string) {
		s.counts(grace, pool, 1)
		s.await(grace, fmt.Sprintf("the endpoint of %s names pool %s", pod, pool), func(ctx context.Context) error {
			e, err := s.cluster.CRDs.Endpoints(s.namespace).Get(ctx, pod, metav1.GetOptions{})
			if err == nil && e.Status.Current.IPs[0].IPv4Pool != pool {
				err = fmt.Errorf("it has %+v", e.Status.Current.IPs)
			}
			return err
		})
	}

	upper := s.wholePool("upper", "10.6.193.5-10.6.193.8")
	s.must(s.kubectl("", "patch", "spiderippool", whole, "--type=merge", "--patch", `{"spec": {"ips": ["10.6.193.1-10.6.193.4"]}}`))
	countsIn("db-0", whole)
	countsIn("db-1", upper)

	lower := s.wholePool("lower", "10.6.193.1-10.6.193.4")
	s.must(s.kubectl("", "delete", "spiderippool", whole, "--timeout=30s"))
	countsIn("db-0", lower)
	s.undisturbed(pods, s.ready("db", 2))

	s.deletePods(pods...)
	s.keeps(pods, s.ready("db", 2, pods...))
}
