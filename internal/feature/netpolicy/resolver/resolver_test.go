package resolver

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	os.Exit(m.Run())
}

func TestSetsFollowPodsLabelsReportsAndLeases(t *testing.T) {
	memtest.NewSuite(t, memtest.ChartRights(t)).Test(t, func(t *testing.T, c *memtest.Cluster) {
		ctx, admin := t.Context(), apitest.Must[*cluster.Client](t)(cluster.New(cluster.NewRESTConfig(c.Config(), "test"), nil))
		api := apitest.Must[*cluster.Client](t)(cluster.New(cluster.NewRESTConfig(apitest.As(t, c.Config(), apitest.ControllerAccount), "test"), nil))
		caches := reconcile.NewCaches(ctx, api, 0)
		duty := Duty(ctx, reconcile.Term{Cluster: api, Caches: caches, Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { caches.Blocks.RunWithContext(ctx) })
		running.Go(func() { apitest.Check(t, duty.Run(ctx)) })

		expect := func(when string, want ...string) {
			t.Helper()
			time.Sleep(time.Second)
			var got []string
			for _, set := range apitest.Must[*v1alpha1.AddressSetList](t)(admin.Kinds().AddressSets().List(ctx, metav1.ListOptions{})).Items {
				if s := set.Spec.Selector; s != nil {
					set.Name = s.Pods + s.Port
				}
				got = append(got, strings.ReplaceAll(fmt.Sprint(set.Name, set.Spec.Groups), "10.6.0", ""))
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Fatalf("%s, the sets are\n%q, want\n%q", when, got, want)
			}
		}
		namespace := func(name, team string) {
			c.Put("namespaces", &corev1.Namespace{Name: name, Labels: map[string]string{corev1.LabelMetadataName: name, "team": team}})
		}
		pod := func(namespace, name, node, role, status string) (uid string) {
			p := &corev1.Pod{Namespace: namespace, Name: name, UID: types.UID(name), Labels: map[string]string{"role": role}, Spec: corev1.PodSpec{
				NodeName: node, Containers: []corev1.Container{{Ports: []corev1.ContainerPort{{Name: "sql", ContainerPort: 5432}}}},
			}, Status: corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: status}}}}
			c.Put("pods", p)
			return string(apitest.Must[*corev1.Pod](t)(admin.Kube().Pods(namespace).Get(ctx, name, metav1.GetOptions{})).UID)
		}
		report := func(node string, pods ...v1alpha1.PodAddress) {
			c.Put("nodereports", &v1alpha1.NodeReport{Name: node, Spec: v1alpha1.NodeReportSpec{NodeUID: node, Addresses: []string{"10.6.0.20" + node}, Pods: pods}})
		}
		block := apitest.Must[lease.Block](t)(lease.NewBlock(netip.MustParsePrefix("10.6.0.0/28")))
		block.Claim(lease.Node{Name: "1", UID: "1"}, 1<<1)
		block.Claim(lease.Node{Name: "2", UID: "2"}, 1<<2|1<<4)
		block = apitest.Must[lease.Block](t)(admin.PutBlock(ctx, block))
		namespace("shop", "a")
		namespace("bank", "a")
		stored := &networkingv1.NetworkPolicy{Namespace: "shop", Name: "db"}
		apitest.Check(t, yaml.UnmarshalStrict([]byte(`{ingress: [{ports: [{port: sql}],
			from: [{namespaceSelector: {matchLabels: {team: a}}, podSelector: {matchLabels: {role: client}}}]}]}`), &stored.Spec))
		c.Put("networkpolicies", stored)
		db := v1alpha1.PodAddress{Address: "10.6.0.1", Namespace: "shop", PodUID: pod("shop", "db", "1", "db", "10.6.0.1")}
		web := v1alpha1.PodAddress{Address: "10.6.0.2", Namespace: "bank", PodUID: pod("bank", "web", "2", "client", "10.6.0.100")}
		report("1", db)
		report("2", web)
		expect("without an isolated pod")

		const isolated, nodes, sql = "isolated.shop[{0 [p] [.1]}]", "nodes[{0 [] [.201-.202]}]", "sql/TCP[{5432 [] [.1]}]"
		db.Ingress, db.Policies = true, []string{"p"}
		report("1", db)
		expect("with one", isolated, nodes, "role=client[{0 [] [.2 .100]}]", sql)
		namespace("bank", "b")
		expect("after a change of a namespace's label", isolated, nodes, "role=client[]", sql)
		namespace("bank", "a")
		pod("bank", "web", "2", "other", "10.6.0.100")
		expect("after a change of a pod's label", isolated, nodes, "role=client[]", sql)

		pod("bank", "web", "2", "client", "10.6.0.2")
		report("2")
		expect("while only the status has a leased address", isolated, nodes, "role=client[]", sql)
		report("1", db, web, v1alpha1.PodAddress{Address: "10.6.0.9", Namespace: "bank", Ingress: true})
		expect("while a node reports addresses that it does not lease", isolated, nodes, "role=client[]", sql)
		report("2", web)
		expect("after the right node's report", isolated, nodes, "role=client[{0 [] [.2]}]", sql)
		apitest.Check(t, admin.Kinds().AddressSets().Delete(ctx, "nodes", metav1.DeleteOptions{}))
		expect("after the deletion of a set", isolated, nodes, "role=client[{0 [] [.2]}]", sql)

		block.RemoveFromLease("1", 1<<1)
		apitest.Must[lease.Block](t)(admin.PutBlock(ctx, block))
		expect("after the end of the lease")
	})
}
