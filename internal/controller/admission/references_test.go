package admission_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/memtest"
)

func TestPoolGetsWarningsAboutItsNodesAndNetworks(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, func(t *testing.T, c *memtest.Cluster) {
		client := apitest.Must[*cluster.Client](t)(cluster.New(c.Config(), nil))
		handler := admission.NewHandler(admission.Config{CRDs: client.Kinds(), Kube: client.Kube(), Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
		c.Put("nodes", &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker-1"}})
		c.Put("spiderippools", &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: "lan-new"}, Spec: v2beta1.IPPoolSpec{Subnet: "10.2.0.0/24"}})
		for name, pool := range map[string]string{"named": "lan-old", "only-match": "*-old", "other-match": "lan-*", "broken": "missing"} {
			network := &nadv1.NetworkAttachmentDefinition{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}
			network.Spec.Config = fmt.Sprintf(`{"ipam": {"type": "spiderpool", "default_ipv4_ippool": [%q]}}`, pool)
			c.Put("network-attachment-definitions", network)
		}
		for operation, want := range map[string]string{
			`"CREATE", "object"`:    "names worker, and the cluster has no such node",
			`"DELETE", "oldObject"`: "still named by network shop/named, shop/only-match:",
		} {
			answer := httptest.NewRecorder()
			handler.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, admission.PathValidate, strings.NewReader(`{"apiVersion": "admission.k8s.io/v1",
				"kind": "AdmissionReview", "request": {"resource": {"group": "spiderpool.spidernet.io", "resource": "spiderippools"}, "operation": `+operation+`:
				{"metadata": {"name": "lan-old"}, "spec": {"ipVersion": 4, "subnet": "10.1.0.0/24", "ips": ["10.1.0.1"], "nodeName": ["worker-1", "worker"]}}}}`)))
			if !strings.Contains(answer.Body.String(), want) {
				t.Errorf("the answer is %s, want %q", answer.Body, want)
			}
		}
	})
}
