package agent

import (
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestSlimPoolHasTheSameReserveAsInFull(t *testing.T) {
	d := newAddressDemand(nil, surveyed, time.Now)
	for _, status := range []metav1.ConditionStatus{metav1.ConditionTrue, metav1.ConditionFalse, ""} {
		for _, since := range []time.Duration{0, 2 * noSparesAfterExhaustionDuration} {
			allocated := int64(64)
			pool := &v2beta1.SpiderIPPool{
				Spec:   v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.1.0-10.6.1.255"}},
				Status: v2beta1.IPPoolStatus{AllocatedIPCount: &allocated},
			}
			if status != "" {
				meta.SetStatusCondition(&pool.Status.Conditions, metav1.Condition{
					Type: v2beta1.ConditionScarce, Status: status, LastTransitionTime: metav1.NewTime(time.Now().Add(-since)),
				})
			}
			ranges, err := pool.Spec.Addresses()
			if err != nil {
				t.Fatal(err)
			}
			reserve, size := d.shouldHoldSpareAddresses(pool), addressesToLeaseAtOnce(pool, ranges)
			if SlimPool(pool); d.shouldHoldSpareAddresses(pool) != reserve || addressesToLeaseAtOnce(pool, ranges) != size {
				t.Errorf("Scarce is %q since %s: in full it keeps a reserve %t with claims of %d, slim %t with %d",
					status, since, reserve, size, d.shouldHoldSpareAddresses(pool), addressesToLeaseAtOnce(pool, ranges))
			}
		}
	}
}
