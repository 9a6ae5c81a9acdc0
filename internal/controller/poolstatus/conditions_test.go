package poolstatus

import (
	"net/netip"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestPoolSaysWhichOfItsAddressesNoPodGets(t *testing.T) {
	pool := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/24", IPs: v2beta1.Ranges{"10.6.0.250-10.6.0.255"}}}
	setUsableCondition(pool, []v2beta1.Unusable{{Addr: netip.MustParseAddr("10.6.0.252"), Why: "address of node a on ens192"}}, nil)
	c := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionUsable)
	if c == nil || !strings.Contains(c.Message, "no pod gets 10.6.0.255 (broadcast address) or 10.6.0.252 (address of node a on ens192)") {
		t.Errorf("the pool says %+v", pool.Status.Conditions)
	}
}
