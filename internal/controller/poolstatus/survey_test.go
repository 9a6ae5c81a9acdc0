package poolstatus

import (
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

func TestSurveyNeedsAListingFromAfterThePoolsAddressesWereSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reconciler{Surveyor: survey.New(nil, identity.AddressKeepingRules{}), dueSurveys: map[string]dueSurvey{}}
		pool := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/24", IPs: v2beta1.Ranges{"10.6.0.1"}}}
		for _, step := range []struct {
			name     string
			change   func()
			needsNew bool
		}{
			{"a pool that no handler has seen", func() {}, true},
			{"the same pool", func() {}, false},
			{"its defaults", func() { pool.Generation++ }, false},
			{"other addresses", func() { pool.Generation, pool.Spec.IPs = pool.Generation+1, v2beta1.Ranges{"10.6.0.2"} }, true},
			{"another pool of its name", func() { pool.UID = "other" }, true},
			{"any change after a survey", func() {
				pool.Generation++
				pool.Status.Conditions = []metav1.Condition{{Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue}}
			}, true},
		} {
			time.Sleep(time.Second)
			if step.change(); r.surveyDueSince(pool).Equal(time.Now()) != step.needsNew {
				t.Errorf("%s: that it needs a new listing is not %t", step.name, step.needsNew)
			}
		}
	})
}
