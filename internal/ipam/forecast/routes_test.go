package forecast

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestDefaultRouteCompetesUnlessTheFirstInterfaceIsKnownToHaveNone(t *testing.T) {
	parse := func(name, keys string) Network {
		n, err := ParseNetwork(name, `{"type": "macvlan", "ipam": {"type": "spiderpool", `+keys+`}}`)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	pod := &corev1.Pod{Namespace: "shop", Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "lan"}}
	for name, test := range map[string]struct {
		first    v2beta1.IPPoolSpec
		competes bool
	}{
		"a gateway":              {v2beta1.IPPoolSpec{Subnet: "10.1.0.0/16", Gateway: "10.1.0.1"}, true},
		"a gateway in each part": {v2beta1.IPPoolSpec{Subnet: "10.1.0.0/16", PerNode: &v2beta1.PerNode{PrefixLength: 24}}, true},
		"no gateway":             {v2beta1.IPPoolSpec{Subnet: "10.1.0.0/16"}, false},
	} {
		f := Facts{
			Settings: DefaultSettings(),
			Networks: map[string]Network{
				"": parse("", `"default_ipv4_ippool": ["first"]`), "shop/lan": parse("shop/lan", `"default_ipv4_ippool": ["lan"], "routes": [{"dst": "0.0.0.0/0"}]`),
			},
			Pools: PoolsByName{
				"first": {ObjectMeta: metav1.ObjectMeta{Name: "first"}, Spec: test.first},
				"lan":   {ObjectMeta: metav1.ObjectMeta{Name: "lan"}, Spec: v2beta1.IPPoolSpec{Subnet: "10.2.0.0/16"}},
			},
		}
		if found := f.JudgePod(pod); len(found) > 1 || (len(found) == 1 && found[0].Reason == SecondDefaultRoute) != test.competes {
			t.Errorf("with %s: %v", name, found)
		}
	}
}
