package admission_test

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const injectRDMA = "cni.spidernet.io/rdma-resource-inject"

// groups has pods created that name a group of networks. The API server asks by the chart's
// conditions.
func (s *server) groups(t *testing.T, _ *server) {
	s.askForPods(t)
	network := func(name, spec, want string, annotations ...string) {
		t.Helper()
		err := s.apply(t, "SpiderMultusConfig", name, spec, false, annotations...)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s %s: the error is %v, want %s", name, spec, err, want)
		}
	}
	network("rail-2", `{cniType: macvlan, macvlan: {master: [ens3], rdmaResourceName: example.org/two, ippools: {ipv4: [two]}}}`, "", injectRDMA, "ai")
	network("rail-1", `{cniType: macvlan, macvlan: {master: [ens2], rdmaResourceName: example.org/one, ippools: {ipv4: [one]}}}`, "", injectRDMA, "ai")
	network("rail.4", `{cniType: macvlan, macvlan: {master: [ens5], rdmaResourceName: example.org/four, ippools: {ipv4: [four]}}}`, "", injectRDMA, "dots")
	network("rail-3", `{cniType: macvlan, macvlan: {master: [ens4], ippools: {ipv4: [three]}}}`, "spec.macvlan.rdmaResourceName", injectRDMA, "ai")
	if smc := apitest.Must[*v2beta1.SpiderMultusConfig](t)(s.kinds.MultusConfigs("default").Get(t.Context(), "rail-1", metav1.GetOptions{})); smc.Labels[injectRDMA] != "ai" {
		t.Errorf("the network has the labels %v", smc.Labels)
	}
	for name, annotations := range map[string]string{"tenant": injectRDMA + ": ai", "metallb-system": injectRDMA + ": ai", "rival": ""} {
		s.create(t, s.kube, "/api/v1/namespaces", fmt.Sprintf(`{apiVersion: v1, kind: Namespace, metadata: {name: %s, annotations: {%s}}}`, name, annotations), false)
	}
	s.create(t, s.kube, "/apis/spiderpool.spidernet.io/v2beta1/namespaces/rival/spidermultusconfigs", `{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig,
		metadata: {name: trap, annotations: {`+injectRDMA+`: ai}}, spec: {cniType: ipoib, ipoib: {master: ib0, ippools: {ipv4: [trap]}}}}`, false) // for pods of its namespace
	const both = "default/rail-1,default/rail-2"
	for _, test := range []struct {
		name, namespace string
		annotations     map[string]string
		hostNetwork     bool
		// networks is the annotation that the pod gets, and refused the refusal.
		networks, refused string
	}{
		{"it names the group", "default", map[string]string{injectRDMA: "ai", "own": "stays", "k8s.v1.cni.cncf.io/networks": "old"}, false, both, ""},
		{"a network has a dot in its name", "default", map[string]string{injectRDMA: "dots"}, false, `[{"name":"rail.4","namespace":"default"}]`, ""},
		{"it names none", "default", map[string]string{"k8s.v1.cni.cncf.io/networks": "own"}, false, "own", ""},
		{"its namespace does", "tenant", nil, false, both, ""},
		{"it has the network of its node", "tenant", nil, true, "", ""},
		{"its namespace is left alone", "metallb-system", map[string]string{injectRDMA: "ai"}, false, "", ""},
		{"there is no such group", "default", map[string]string{injectRDMA: "av"}, false, "", "no SpiderMultusConfig that its pods may use has the annotation with this value"},
		{"the pod goes before its namespace", "tenant", map[string]string{"cni.spidernet.io/network-resource-inject": "av"}, false, "", `"av": the pod asks for the networks of this group`},
	} {
		pod, err := s.dryRun(t, test.namespace, test.annotations, test.hostNetwork)
		if test.refused != "" {
			if err == nil || !strings.Contains(err.Error(), test.refused) {
				t.Errorf("%s: the error is %v, want %s", test.name, err, test.refused)
			}
			continue
		}
		if err != nil || pod.Annotations["k8s.v1.cni.cncf.io/networks"] != test.networks || pod.Annotations["own"] != test.annotations["own"] {
			t.Errorf("%s: the pod has the annotations %v, %v, want the networks %s", test.name, pod.Annotations, err, test.networks)
		}
		var devices []string
		for _, c := range pod.Spec.Containers {
			for resource, n := range c.Resources.Requests { // by default, those are the limits
				devices = append(devices, c.Name+" "+string(resource)+"="+n.String())
			}
		}
		if got := strings.Join(slices.Sorted(slices.Values(devices)), " "); (test.networks == both) != (got == "first example.org/one=1 first example.org/two=1") {
			t.Errorf("%s: the containers request %q", test.name, got)
		}
	}
	s.whileAway(t, func() {
		if _, err := s.dryRun(t, "default", map[string]string{injectRDMA: "ai"}, false); err == nil {
			t.Error("a pod that names a group is created without the networks")
		}
		if _, err := s.dryRun(t, "default", nil, false); err != nil {
			t.Errorf("a pod that names none is not created: %v", err)
		}
	})
}

// dryRun returns what would become of a pod of two containers.
func (s *server) dryRun(t *testing.T, namespace string, annotations map[string]string, hostNetwork bool) (*corev1.Pod, error) {
	return s.kube.CoreV1().Pods(namespace).Create(t.Context(), &corev1.Pod{
		GenerateName: "group-", Annotations: maps.Clone(annotations),
		Spec: corev1.PodSpec{HostNetwork: hostNetwork, Containers: []corev1.Container{{Name: "first", Image: "i"}, {Name: "second", Image: "i"}}},
	}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
}

// askForPods registers the chart's webhooks for pods, at the address of this one.
func (s *server) askForPods(t *testing.T) {
	t.Helper()
	helm := apitest.Program(t, "helm")
	rendered := apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), helm, "template", "../../../charts/holdfast", "--namespace", "kube-system", "--kube-version", "1.37.0",
		"--set", "spiderpoolController.podResourceInject.enabled=true", "-s", "templates/webhook.yaml").Output())
	_, text, _ := strings.Cut(string(rendered), "kind: MutatingWebhookConfiguration")
	text, _, _ = strings.Cut(text, "\n---")
	var chart admissionregistrationv1.MutatingWebhookConfiguration
	if err := yaml.Unmarshal([]byte(text), &chart); err != nil {
		t.Fatal(err)
	}
	configurations := s.kube.AdmissionregistrationV1().MutatingWebhookConfigurations()
	registered := apitest.Must[*admissionregistrationv1.MutatingWebhookConfiguration](t)(configurations.Get(t.Context(), "holdfast", metav1.GetOptions{}))
	for _, asked := range chart.Webhooks[len(registered.Webhooks):] {
		asked.ClientConfig = registered.Webhooks[0].ClientConfig
		registered.Webhooks = append(registered.Webhooks, asked)
	}
	apitest.Must[*admissionregistrationv1.MutatingWebhookConfiguration](t)(configurations.Update(t.Context(), registered, metav1.UpdateOptions{}))
	apitest.Eventually(t, func() string {
		if _, err := s.dryRun(t, "default", map[string]string{injectRDMA: "nonsense"}, false); err == nil {
			return "the API server does not ask the webhook about pods"
		}
		return ""
	})
}
