package admission_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

func TestPoolGetsWarningsAboutItsNodesAndNetworks(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, func(t *testing.T, c *memtest.Cluster) {
		client := apitest.Must[*cluster.Client](t)(cluster.New(c.Config(), nil))
		handler := admission.NewHandler(admission.Config{CRDs: client.Kinds(), Kube: client.Kube(), Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
		c.Put("nodes", &corev1.Node{Name: "worker-1"})
		c.Put("spiderippools", &v2beta1.SpiderIPPool{Name: "lan-new", Spec: v2beta1.IPPoolSpec{Subnet: "10.2.0.0/24"}})
		for name, pool := range map[string]string{"named": "lan-old", "only-match": "*-old", "other-match": "lan-*", "broken": "missing"} {
			network := &nadv1.NetworkAttachmentDefinition{Namespace: "shop", Name: name}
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

func TestMissingPoolAndUnknownHostnameAreWarnings(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, func(t *testing.T, c *memtest.Cluster) {
		config, lists := c.Config(), 0
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return apitest.Transport(func(r *http.Request) (*http.Response, error) {
				if strings.HasSuffix(r.URL.Path, "/spiderippools") {
					lists++
				}
				return next.RoundTrip(r)
			})
		})
		client := apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
		handler := admission.NewHandler(admission.Config{
			CRDs: client.Kinds(), Kube: client.Kube(), Metadata: apitest.Must[metadata.Interface](t)(metadata.NewForConfig(config)),
			Render: func(smc *v2beta1.SpiderMultusConfig) error { _, err := multus.Render(smc); return err },
			Log:    slog.New(slog.NewTextHandler(t.Output(), nil)),
		})
		c.Put("nodes", &corev1.Node{Name: "worker-1.example", Labels: map[string]string{corev1.LabelHostname: "worker-1"}})
		c.Put("spiderippools", &v2beta1.SpiderIPPool{Name: "lan", Spec: v2beta1.IPPoolSpec{Subnet: "10.2.0.0/24"}})
		const networks, definitions, pool = "spidermultusconfigs", "network-attachment-definitions", `subnet: 10.1.0.0/24, ips: [10.1.0.1], nodeAffinity: `
		const byHand = `'{"cniVersion": "0.3.1", "name": "a", "type": "macvlan", "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["lna"]}}'`
		for _, test := range []struct {
			resource, spec, want string
			lists                int
		}{
			{networks, `cniType: macvlan, macvlan: {master: [eth0], ippools: {ipv4: [lan]}}`, "", 0},
			{networks, `cniType: macvlan, macvlan: {master: [eth0], ippools: {ipv4: [lan, lna]}}`, "spec.macvlan.ippools.ipv4 names lna, and there is no such pool", 0},
			{networks, `cniType: ib-sriov, ibsriov: {resourceName: a/b, ippools: {ipv6: [six]}}`, "spec.ibsriov.ippools.ipv6 names six,", 0},
			{networks, `cniType: ipvlan, ipvlan: {master: [eth0], ippools: {ipv4: ["l*", "x*"]}}`, "spec.ipvlan.ippools.ipv4 names x*,", 1},
			{networks, `cniType: macvlan, disableIPAM: true, macvlan: {master: [eth0], ippools: {ipv4: [lna]}}`, "", 0},
			{networks, `cniType: macvlan, ipam: {enabled: false}, macvlan: {master: [eth0], ippools: {ipv4: [lna]}}`, "", 0},
			{networks, `cniType: custom, customCNI: ` + byHand, "default_ipv4_ippool in spec.customCNI names lna,", 0},
			{definitions, `config: ` + byHand, "default_ipv4_ippool in spec.config names lna,", 0},
			{definitions, `config: ` + strings.Replace(byHand, "spiderpool", "host-local", 1), "", 0},
			{definitions, `config: "{_ippool"`, "its configuration is invalid", 0},
			{"spiderippools", pool + `{matchLabels: {kubernetes.io/hostname: worker-1, rack: none}}`, "", 1},
			{"spiderippools", pool + `{matchLabels: {kubernetes.io/hostname: worker}}`, "names worker, and no node has that label", 1},
			{"spiderippools", pool + `{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-1, worker-2]}]}`, "names worker-2, and", 1},
		} {
			lists = 0
			answer := httptest.NewRecorder()
			handler.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, admission.PathValidate, strings.NewReader(asJSON(t, fmt.Sprintf(
				`{apiVersion: admission.k8s.io/v1, kind: AdmissionReview, request: {resource: {group: spiderpool.spidernet.io, resource: %s}, operation: CREATE, `+
					`object: {metadata: {name: a, namespace: default}, spec: {%s}}}}`, test.resource, test.spec)))))
			got := answer.Body.String()
			if !strings.Contains(got, `"allowed":true`) || !strings.Contains(got, test.want) || strings.Contains(got, "warnings") != (test.want != "") || lists != test.lists {
				t.Errorf("%s: after %d lists of pools the answer is %s, want %d and %q", test.spec, lists, got, test.lists, test.want)
			}
		}
	})
}

func TestChartSendsOnlyHandWrittenNetworksThatNamePools(t *testing.T) {
	s := start(t)
	render := func(file string) []byte {
		return apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), apitest.Program(t, "helm"), "template", "../../../charts/holdfast", "--kube-version=1.37.0", "-s", "templates/"+file).Output())
	}
	apitest.InstallKind(t, s.apiConfig, render("network-attachment-definition-crd.yaml"))
	_, text, _ := strings.Cut(string(render("webhook.yaml")), "kind: ValidatingWebhookConfiguration")
	var chart admissionregistrationv1.ValidatingWebhookConfiguration
	if err := yaml.Unmarshal([]byte(text), &chart); err != nil {
		t.Fatal(err)
	}
	configurations := s.kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	registered := apitest.Must[*admissionregistrationv1.ValidatingWebhookConfiguration](t)(configurations.Get(t.Context(), "holdfast", metav1.GetOptions{}))
	for i := range chart.Webhooks {
		chart.Webhooks[i].ClientConfig = registered.Webhooks[0].ClientConfig
	}
	registered.Webhooks = chart.Webhooks
	apitest.Must[*admissionregistrationv1.ValidatingWebhookConfiguration](t)(configurations.Update(t.Context(), registered, metav1.UpdateOptions{}))
	network := annotated("NetworkAttachmentDefinition", "", "").with("''", `'{"ipam": {"type": "spiderpool", "default_ipv4_ippool": ["lna"]}}'`)
	apitest.Eventually(t, func() string {
		if got := s.warningsOf(t, network); !strings.Contains(strings.Join(got, ""), "names lna, and there is no such pool") {
			return fmt.Sprintf("the warnings are %q", got)
		}
		return ""
	})
	s.expectWarnings(t, warningCase{network.with("name: a,", "name: a, ownerReferences: [{apiVersion: v1, kind: A, name: a, uid: a}],"), ""})
}
