package selection_test

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestAddressCountsInThePoolThatHasItNow(t *testing.T) {
	type pools = []*v2beta1.SpiderIPPool
	with := func(name, ips string) *v2beta1.SpiderIPPool {
		return &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{ips}}}
	}
	a, b, shrunk, deleted := with("a", "10.6.0.1"), with("b", "10.6.0.1"), with("shrunk", "10.6.0.2"), with("deleted", "10.6.0.1")
	deleted.DeletionTimestamp = new(metav1.Now())
	for name, test := range map[string]struct {
		recorded *v2beta1.SpiderIPPool
		others   pools
		want     *v2beta1.SpiderIPPool
	}{
		"two pools have it":                {b, pools{a, b}, b},
		"its pool was split":               {shrunk, pools{shrunk, b, a}, a},
		"its pool is being deleted":        {deleted, pools{deleted, b}, b},
		"that pool has no successor":       {deleted, pools{deleted, shrunk}, deleted},
		"its pool is gone":                 {nil, pools{shrunk, deleted, b}, b},
		"no pool has it":                   {shrunk, pools{shrunk}, shrunk},
		"only a pool on its way out has":   {shrunk, pools{shrunk, deleted}, shrunk},
		"its pool is gone, and none other": {nil, pools{shrunk}, nil},
	} {
		if got := selection.PoolNow(netip.MustParseAddr("10.6.0.1"), test.recorded, func() pools { return test.others }); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
