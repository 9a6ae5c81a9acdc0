package controller

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

func numberedNodes(t *testing.T, s *server) {
	nodes := s.kube.CoreV1().Nodes()
	add := func(name string, labels map[string]string) {
		apitest.Must[*corev1.Node](t)(nodes.Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}, metav1.CreateOptions{}))
	}
	become := func(want string) {
		t.Helper()
		apitest.Eventually(t, func() string {
			got := ""
			for _, n := range apitest.Must[*corev1.NodeList](t)(nodes.List(t.Context(), metav1.ListOptions{LabelSelector: v2beta1.LabelNodeNumber})).Items {
				got += n.Name + "=" + n.Labels[v2beta1.LabelNodeNumber] + " "
			}
			pool := apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Get(t.Context(), "rail", metav1.GetOptions{}))
			if total := pool.Status.TotalIPCount; got != want || total == nil || *total != 65536 {
				return fmt.Sprintf("the nodes are %s, want %s, and the pool says %+v", got, want, pool.Status)
			}
			return ""
		})
	}
	add("gpu-b", nil)
	add("gpu-c", nil)
	add("gpu-d", map[string]string{v2beta1.LabelNodeNumber: "1"})
	s.pool(t, "rail", v2beta1.IPPoolSpec{
		Subnet: "10.128.0.0/15", PerNode: &v2beta1.PerNode{PrefixLength: 31, GatewayIndex: new(int32)}, NodeName: []string{"gpu-a", "gpu-b", "gpu-c", "gpu-d"},
	})
	become("gpu-b=0 gpu-c=2 gpu-d=1 ")
	add("gpu-a", nil)
	become("gpu-a=3 gpu-b=0 gpu-c=2 gpu-d=1 ")
	for spec, want := range map[string]string{
		`"perNode": null`: "cannot be changed", `"perNode": {"gatewayIndex": 1}`: "cannot be changed", `"subnet": "10.0.0.0/8"`: "cannot be changed",
		`"ips": ["10.128.0.1"]`: "leave ips and gateway out", `"routes": [{"dst": "10.0.0.0/8", "gw": "10.128.0.0"}]`: "leave gw out", `"subnet": "10.128.0.0/14"`: "<nil>",
	} {
		_, err := s.kinds.IPPools().Patch(t.Context(), "rail", types.MergePatchType, []byte(`{"spec": {`+spec+`}}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", spec, err, want)
		}
	}
}
