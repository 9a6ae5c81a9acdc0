package poolstatus

import (
	"net/netip"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestPoolOfTheRoutedNetworkSaysSoOnce(t *testing.T) {
	client, err := cluster.New(&rest.Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	pods := func(addrs ...string) (all []*v2beta1.SpiderEndpoint) {
		for _, addr := range addrs {
			e := &v2beta1.SpiderEndpoint{ObjectMeta: metav1.ObjectMeta{Name: "pod-" + addr, Namespace: "default"}}
			e.Status.Current.IPs = []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: addr + "/16", IPv4Pool: "own"}}
			all = append(all, e)
		}
		return all
	}
	for name, c := range map[string]struct {
		pods        []*v2beta1.SpiderEndpoint
		routed      lease.Set
		annotations map[string]string
		want        bool
	}{
		"all pods are on the routed network":     {pods("10.6.1.1", "10.6.1.2"), 0b110, map[string]string{"a": "b"}, true},
		"another network uses the pool too":      {pods("10.6.1.1", "10.6.1.2"), 0b010, nil, false},
		"no network is routed":                   {pods("10.6.1.1"), 0, nil, false},
		"only StatefulSets' pods have endpoints": {nil, 0b110, nil, true},
		"the administrator has said otherwise":   {pods("10.6.1.1"), 0b010, map[string]string{v1alpha1.RoutedAnnotation: "false"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := &reconciler{Caches: reconcile.NewCaches(t.Context(), client, 0), addressesByPool: map[string]parsedPoolAddresses{}}
			block, err := lease.NewBlock(netip.MustParsePrefix("10.6.1.0/28"))
			if err == nil {
				err = r.Blocks.GetStore().Add(&ipblock.Object{ObjectMeta: metav1.ObjectMeta{Name: block.Name()}, Block: block, Routed: c.routed})
			}
			for _, e := range c.pods {
				if err == nil {
					err = r.Endpoints.GetStore().Add(holder.NewEndpoint(e))
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			pool := &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: "own", Annotations: c.annotations},
				Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.1.1-10.6.1.9"}}}
			marked := false
			for _, o := range r.missingDefaults(pool) {
				if o.Path == "/metadata/annotations" {
					set := o.Value.(map[string]string)
					marked = set[v1alpha1.RoutedAnnotation] == "true" && set["a"] == c.annotations["a"]
				}
			}
			if marked != c.want {
				t.Errorf("the pool says that it is routed: %t, want %t", marked, c.want)
			}
		})
	}
}
