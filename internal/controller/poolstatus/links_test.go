package poolstatus

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestPoolLearnsItsKindOfLinkFromTheFirstEvidence(t *testing.T) {
	client, err := cluster.New(&rest.Config{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		// links has the node's link for each pod, from 10.6.1.1 on. routed are the addresses that have routes.
		links  []string
		routed lease.Set
		// plugin and namespace describe a network that names the pool.
		plugin, namespace string
		// own and sibling are the annotations of the pool, and of another one in its subnet.
		own, sibling, nodeAddress string
		isClosed, noRoutedNetwork bool
		want                      string
	}{
		"nothing is known":                       {},
		"all pods are on the routed network":     {links: []string{"", ""}, routed: 0b110, want: "true"},
		"only StatefulSets' pods have endpoints": {routed: 0b110, want: "true"},
		"a pod's route is still to come":         {links: []string{"", ""}, routed: 0b010},
		"a pod is on a link of its node":         {links: []string{"", "ens192.7"}, routed: 0b010, want: "false"},
		"a node is in the subnet":                {routed: 0b110, nodeAddress: "10.6.0.4", want: "false"},
		"a LAN's network names it":               {routed: 0b110, plugin: "macvlan", namespace: "shop", want: "false"},
		"a routed network names it":              {plugin: "ptp", namespace: "shop"},
		"a tenant names a closed pool":           {plugin: "macvlan", namespace: "evil", isClosed: true},
		"the administrator names a closed pool":  {plugin: "macvlan", namespace: "kube-system", isClosed: true, want: "false"},
		"its subnet is a LAN":                    {sibling: "false", want: "false"},
		"its subnet is routed":                   {sibling: "true", plugin: "macvlan", namespace: "shop", want: "true"},
		"its pods contradict its subnet":         {sibling: "true", links: []string{""}},
		"the administrator has decided":          {own: "false", routed: 0b110},
		"the cluster has no routed network":      {plugin: "macvlan", namespace: "shop", noRoutedNetwork: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := &reconciler{Term: reconcile.Term{Caches: reconcile.NewCaches(t.Context(), client, 0)}, addressesByPool: map[string]parsedPoolAddresses{}}
			r.settings.Selection = forecast.Settings{RoutedNetwork: "holdfast", InstallNamespace: "kube-system"}
			if c.noRoutedNetwork {
				r.settings.Selection.RoutedNetwork = ""
			}
			r.lanPoolsOf = reconcile.Digest(r.Networks, poolsNamedForLAN)
			apitest.Check(t, r.followEvidenceOfLinks())
			newPool := func(name, ips, routed string) *v2beta1.SpiderIPPool {
				pool := &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{"a": "b"}},
					Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{ips}}}
				if routed != "" {
					pool.Annotations[v1alpha1.RoutedAnnotation] = routed
				}
				return pool
			}
			pool := newPool("own", "10.6.1.1-10.6.1.9", c.own)
			if c.isClosed {
				pool.Spec.NamespaceName = []string{"shop"}
			}
			block, err := lease.NewBlock(netip.MustParsePrefix("10.6.1.0/28"))
			block.Claim(lease.Node{Name: "a", UID: "a"}, 0b110)
			err = errors.Join(err, r.Blocks.GetStore().Add(&ipblock.Object{ObjectMeta: metav1.ObjectMeta{Name: block.Name()}, Block: block, Routed: c.routed}),
				r.Pools.GetStore().Add(newPool("sibling", "10.6.2.1", c.sibling)),
				r.Nodes.GetStore().Add(&corev1.Node{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: c.nodeAddress}}}}))
			for i, link := range c.links {
				e := &v2beta1.SpiderEndpoint{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("pod-", i), Namespace: "default"}}
				e.Status.Current.Node, e.OwnerReferences = "a", []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod"}}
				e.Status.Current.IPs = []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: fmt.Sprintf("10.6.1.%d/16", i+1), IPv4Pool: "own", Link: link}}
				err = errors.Join(err, r.Endpoints.GetStore().Add(holder.NewEndpoint(e)))
			}
			if c.plugin != "" {
				network := &nadv1.NetworkAttachmentDefinition{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "lan"}}
				network.Spec.Config = fmt.Sprintf(`{"type": %q, "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["own"]}}`, c.plugin)
				err = errors.Join(err, r.Networks.GetStore().Add(r.Networks.Decode(network)))
			}
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, o := range r.missingDefaults(pool) {
				if set, ok := o.Value.(map[string]string); ok && o.Path == "/metadata/annotations" && set["a"] == "b" {
					got = set[v1alpha1.RoutedAnnotation]
				}
			}
			if got != c.want {
				t.Errorf("the pool is annotated as routed with %q, want %q", got, c.want)
			}
		})
	}
}
