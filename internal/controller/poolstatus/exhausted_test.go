package poolstatus

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestFullAutomaticPoolIsExhaustedOnlyWhilePodsWait(t *testing.T) {
	caches := reconcile.NewCaches(t.Context(), apitest.Must[*cluster.Client](t)(cluster.New(&rest.Config{}, nil)), 0)
	r := &reconciler{Caches: caches, Metrics: metrics.NewCluster(false)}
	r.Metrics.StartLeading()
	pool := subnetdemand.NewPool(&subnetdemand.Workload{
		APIVersion: "apps/v1", Kind: "Deployment", Namespace: "shop", Name: "web",
	}, application.Use{Subnet: "lan", Interface: "eth0", IPVersion: 4})
	pool.Name, pool.Spec.Subnet, pool.Spec.IPs = "full", "10.6.0.0/24", []string{"10.6.0.1"}
	pool.Status.Conditions = []metav1.Condition{{Type: v2beta1.ConditionScarce, Status: metav1.ConditionTrue}}
	addrs, err := pool.Spec.Addresses()
	for _, waiting := range []int64{0, 1, 0} {
		r.waitingPods = map[string]int64{pool.Name: waiting}
		r.setCountsAndExhaustedCondition(pool, addrs, addrs, map[netip.Addr]v2beta1.Allocation{netip.MustParseAddr("10.6.0.1"): {}}, err)
		if exhausted := meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionExhausted); exhausted != (waiting > 0) {
			t.Fatalf("while %d pods wait, the conditions are %+v", waiting, pool.Status.Conditions)
		}
		if waiting > 0 {
			advice := meta.FindStatusCondition(pool.Status.Conditions, v2beta1.ConditionExhausted).Message
			if strings.Contains(advice, "spec.ips") || !strings.Contains(advice, "ippool-ip-number in the pod template of Deployment shop/web") {
				t.Errorf("the advice is %q", advice)
			}
		}
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(r.Metrics)
	families, err := registry.Gather()
	for _, f := range families {
		if f.GetName() == "holdfast_pool_automatic" {
			return
		}
	}
	t.Errorf("no metric tells the alerts that the pool is automatic (%v)", err)
}
