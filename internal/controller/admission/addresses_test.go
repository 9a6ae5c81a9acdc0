package admission_test

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// addresses applies workloads that ask for static addresses. The API server asks by the chart's
// conditions.
func (s *server) addresses(t *testing.T, _ *server) {
	s.askForAddresses(t)
	s.lease(t, "10.77.0.1", 0b111<<1|1<<10, lease.Pin{Addr: at("10.77.0.1"), Identity: lease.Identity{Namespace: "default", Pod: "kv-0", Interface: "eth0"}},
		lease.Pin{Addr: at("10.77.0.11"), Identity: lease.Identity{Namespace: "node", Pod: "worker-1", Interface: "ens192", Kind: lease.KindNode}})
	s.pod(t, "default", "kv-0")
	s.endpoint(t, "gateway-77", "worker-1", "p", "10.77.0.2")
	workload := func(kind, name, addresses string) string {
		annotated := fmt.Sprintf(`annotations: {holdfast.dev/addresses: '{"eth0": [%s]}'}`, addresses)
		if list, isPlain := strings.CutPrefix(addresses, "in a and b: "); isPlain {
			annotated = fmt.Sprintf(`annotations: {holdfast.dev/addresses: '%s', k8s.v1.cni.cncf.io/networks: 'a,b'}`, list)
		}
		const spec = `spec: {containers: [{name: c, image: i}]}`
		if kind == "Pod" {
			return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, %s}, %s}`, name, annotated, spec)
		}
		return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s}, spec: {replicas: 2, serviceName: s, selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}, %s}, %s}}}`, name, annotated, spec)
	}
	for _, test := range []struct{ kind, name, addresses, want string }{
		{"StatefulSet", "kv", `"10.77.0.1", "10.77.0.3"`, ""},
		{"StatefulSet", "old", `"10.77.0.1"`, "10.77.0.1 is taken by pod default/kv-0"},
		{"StatefulSet", "old", `"10.77.0.1"`, "run: kubectl holdfast renumber 10.77.0.1 -n default"},
		{"StatefulSet", "web", `"10.77.0.3", "10.77.0.2"`, `spec.template.metadata.annotations[holdfast.dev/addresses]: Forbidden: 10.77.0.2 is taken by pod default/gateway-77`},
		{"StatefulSet", "web", `"ten"`, `"ten" is no address: want one like 10.6.0.11`},
		{"Pod", "gateway-78", `"10.77.0.2"`, "10.77.0.2 is taken by pod default/gateway-77"},
		{"Pod", "gateway-78", `"10.77.0.11"`, "10.77.0.11 is taken by node worker-1"},
		{"Pod", "gateway-78", `"10.77.0.9"`, ""},
		{"Pod", "gateway-78", "in a and b: 10.78.0.1, 10.77.0.2", "10.77.0.2 is taken"},
		{"StatefulSet", "web", "in a and b: 10.78.0.1, 10.78.0.2, 10.77.0.3, 10.77.0.2", "10.77.0.2 is taken"},
		{"StatefulSet", "web", "in a and b: 10.78.0.1, 10.78.0.2, 10.78.0.3, 10.77.0.3, 10.77.0.4, 10.77.0.2", ""},
		{"Pod", "gateway-78", "in a and b: 10.78.0.01", "leading zeros"},
	} {
		path := "/apis/apps/v1/namespaces/default/statefulsets"
		if test.kind == "Pod" {
			path = "/api/v1/namespaces/default/pods"
		}
		err := s.kube.CoreV1().RESTClient().Post().AbsPath(path).Param("dryRun", metav1.DryRunAll).
			SetHeader("Content-Type", "application/yaml").Body([]byte(workload(test.kind, test.name, test.addresses))).Do(t.Context()).Error()
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s %s with %s: %v\nwant %s", test.kind, test.name, test.addresses, err, test.want)
		}
	}
	s.retention(t)
	// What a StatefulSet has asked for all along does not stop an update of something else.
	path := "/apis/apps/v1/namespaces/default/statefulsets"
	create := s.kube.CoreV1().RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/yaml")
	if err := create.Body([]byte(workload("StatefulSet", "later", `"10.77.0.10"`))).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	s.endpoint(t, "first-77", "worker-1", "p", "10.77.0.10")
	patch := func(text string) error {
		return s.kube.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(path, "later").Body([]byte(text)).Do(t.Context()).Error()
	}
	if err := patch(`{"spec": {"template": {"metadata": {"annotations": {"restarted": "now"}}}}}`); err != nil {
		t.Errorf("an update of another annotation: %v", err)
	}
	if err := patch(`{"spec": {"template": {"metadata": {"annotations": {"holdfast.dev/addresses": "{\"eth0\": [\"10.77.0.2\"]}"}}}}}`); err == nil {
		t.Error("an update may ask for an address that is taken")
	}
	if err := patch(`{"spec": {"replicas": 1, "template": {"metadata": {"annotations": {"holdfast.dev/addresses": "{\"eth0\": [\"10.77.0.9\", \"10.77.0.2\"]}"}}}}}`); err != nil {
		t.Errorf("a taken address beyond the window: %v", err)
	}
	for _, wider := range []string{`{"spec": {"replicas": 2}}`, `{"spec": {"ordinals": {"start": 1}}}`} {
		if err := patch(wider); err == nil || !strings.Contains(err.Error(), "10.77.0.2 is taken") {
			t.Errorf("%s asks for an address that is taken: %v", wider, err)
		}
	}
}

// askForAddresses registers the chart's webhook for workloads, at the address of this one.
func (s *server) askForAddresses(t *testing.T) {
	t.Helper()
	helm := apitest.Program(t, "helm")
	rendered := apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), helm, "template", "../../../charts/holdfast", "--kube-version", "1.37.0", "-s", "templates/webhook.yaml").Output())
	_, text, _ := strings.Cut(string(rendered), "kind: ValidatingWebhookConfiguration")
	var chart admissionregistrationv1.ValidatingWebhookConfiguration
	if err := yaml.Unmarshal([]byte(text), &chart); err != nil {
		t.Fatal(err)
	}
	configurations := s.kube.AdmissionregistrationV1().ValidatingWebhookConfigurations()
	registered := apitest.Must[*admissionregistrationv1.ValidatingWebhookConfiguration](t)(configurations.Get(t.Context(), "holdfast", metav1.GetOptions{}))
	asked := chart.Webhooks[len(chart.Webhooks)-1]
	asked.ClientConfig = registered.Webhooks[0].ClientConfig
	registered.Webhooks = append(registered.Webhooks, asked)
	apitest.Must[*admissionregistrationv1.ValidatingWebhookConfiguration](t)(configurations.Update(t.Context(), registered, metav1.UpdateOptions{}))
	apitest.Eventually(t, func() string {
		err := s.kube.CoreV1().RESTClient().Post().AbsPath("/api/v1/namespaces/default/pods").Param("dryRun", metav1.DryRunAll).
			SetHeader("Content-Type", "application/yaml").
			Body([]byte(`{apiVersion: v1, kind: Pod, metadata: {name: probe, annotations: {holdfast.dev/addresses: x}}, spec: {containers: [{name: c, image: i}]}}`)).Do(t.Context()).Error()
		if err == nil {
			return "the API server does not ask the webhook about pods"
		}
		return ""
	})
}

func at(text string) netip.Addr { return netip.MustParseAddr(text) }
